"""The folders of users, in which carnax-deploy runs."""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import packages
from commands import INFRA, ROOT
from manifest import Worker
from programs import ON_MACHINES, THIS_ARCHITECTURE

from cloud import Cloud

RUN_SECONDS = 1800
WORKER = """
from carnax import Carnax, Record

carnax = Carnax()
handler = carnax.queue("billing").handler(lambda job: carnax.topic("receipts").append(Record(job.value), ack=[job]))
"""


class Checkouts:
    def __init__(self, cloud: Cloud) -> None:
        self.cloud, self.folder = cloud, cloud.folder
        self.on_boot: Callable[[str], None] = lambda _: None
        self.settings: dict[str, str] = {}

    def install(self, release: str, old_servers: Path, programs: Path) -> None:
        """Makes the folders `old`, with the command of the release, and `new` and `broken`, in the layout of an archive."""
        old, new, broken = self.folder / "old", self.folder / "new", self.folder / "broken"
        if not old.exists():
            old.mkdir()
            archive = subprocess.check_output(["git", "archive", release, "infra", "Cargo.toml"], cwd=ROOT)
            subprocess.run(["tar", "-x"], input=archive, cwd=old, check=True)
            new.mkdir()
            for folder, servers in ((old, old_servers), (new, programs)):
                for name in ON_MACHINES:
                    subprocess.run(["strip", "-o", folder / name, servers / name], check=True)
                # A debug build is too large for a package. Releases are not kept with their function, and the current one can use the previous nodes.
                function = servers / "carnax-lambda" if (servers / "carnax-lambda").exists() else programs / "carnax-lambda"
                script = folder / "bootstrap"
                script.write_text(f"#!/bin/sh\n# {folder.name}\nexec {shlex.quote(str(function))}\n")
                script.chmod(0o755)
                packages.write_zip(folder / "carnax-lambda.zip", {"bootstrap": script})
            (new / "VERSION").write_text(subprocess.check_output([new / "carnax", "--version"], text=True).split()[1])
            (self.folder / "worker.py").write_text(WORKER)
            packages.worker_variables("billing", Worker("billing", str(self.folder / "worker.py")), THIS_ARCHITECTURE, self.folder)
            shutil.copytree(new, broken)
            # Without arguments, this program exits at once.
            shutil.copy(new / "carnax", broken / "carnax-metadata-node")
        for folder in (new, broken):
            shutil.rmtree(folder / "infra", ignore_errors=True)
            shutil.copytree(INFRA, folder / "infra", symlinks=True, ignore=shutil.ignore_patterns(".terraform"))
            for part in ("docs/tutorials", "sdk/python"):
                shutil.copytree(ROOT / part, folder / part, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".*", "__pycache__"))

    def unpack(self, programs: Path) -> None:
        """Makes only the folder `new`, from the archive of a release."""
        new = self.folder / "new"
        shutil.rmtree(new, ignore_errors=True)
        if (programs / "VERSION").exists():
            shutil.copytree(programs, new, symlinks=True)
            return

        release = self.folder / "release"
        settings = {"PROGRAMS": str(programs), "CLIENTS": "skip", "COMPRESSION": "fast"}
        subprocess.run([INFRA / "package/release.sh", release], env=os.environ | settings, check=True)
        new.mkdir()
        subprocess.run(["tar", "--strip-components=1", "-xzf", *release.glob("*.tar.gz")], cwd=new, check=True)

    def write(self, file: str, name: str, declarations: str = "", bucket: str | None = None) -> None:
        """The private names of the nodes do not resolve here, so the functions and the output get their addresses on loopback."""
        path, nodes = self.folder / file, self.cloud.nodes[name]
        root = path.parent / f".carnax/aws-{name}/environments/aws"
        root.mkdir(parents=True, exist_ok=True)
        (root / "loopback_override.tf").write_text(f'output "metadata_addresses" {{ value = {json.dumps(nodes)} }}\n')
        path.write_text(f"""
            name = "{name}"
            {declarations}
            [aws]
            region = "us-east-1"
            bucket = "{bucket or name}-log"
            operator_access = false
            public_url = {json.dumps(name == "shop")}
            function_settings = {{ CARNAX_METADATA = "{",".join(nodes)}", CARNAX_S3_PATH_STYLE = "true" }}
        """)

    def run(self, command: str, file: str, fails: bool = False, version: str = "new", until: Callable[[str], int | None] = lambda _: None) -> str:
        """Returns the output. `until` gets the output so far, and can return a signal for the whole process group."""
        path, tool, environment = self.folder / file, self.folder / version, self.cloud.environment() | self.settings
        arguments = [sys.executable, str(tool / "infra/carnax-deploy"), *command.split(), "aws", "--yes"]
        if not command.startswith("trial"):
            arguments.append(f"--file={path.name}")
        if version == "old":
            arguments.append(f"--programs={tool}")
            environment["CARNAX_TERRAFORM_MIRROR"] = re.findall(r'path = "(.+)"', Path(environment["TF_CLI_CONFIG_FILE"]).read_text())[0]
        return self.supervise(f"{version}: {command} {file}", arguments, path.parent, environment, fails, until)

    def run_block(self, code: str, folder: str) -> str:
        """Runs commands of the manual, with the programs of the folder `new`, and returns their output."""
        environment = self.cloud.environment()
        environment["PATH"] = f"{self.folder / 'new'}:{environment['PATH']}"
        shell = ["bash", "-e", "-o", "pipefail", "-c", code]
        return self.supervise(code.partition("\n")[0], shell, self.folder / folder, environment, False, lambda _: None)

    def supervise(
        self, title: str, arguments: list[str], folder: Path, environment: dict[str, str], fails: bool, until: Callable[[str], int | None]
    ) -> str:
        """Starts and stops the nodes of instances while the command runs."""
        log = self.folder / f"{len(list(self.folder.glob('*.log'))):02}.log"
        print(f"  {title} ({log.name})", flush=True)

        deadline, sent = time.monotonic() + RUN_SECONDS, None
        with log.open("w") as out:
            process = subprocess.Popen(arguments, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=out, stderr=out, process_group=0)
        try:
            while process.poll() is None:
                assert time.monotonic() < deadline, f"no result after {RUN_SECONDS} s"
                time.sleep(2)
                for node in self.cloud.run_machines():
                    self.on_boot(node)
                if not sent and (sent := until(log.read_text(errors="replace"))):
                    os.killpg(process.pid, sent)
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGINT)
                process.wait()
        assert bool(process.returncode) == fails, f"exit code {process.returncode}:\n{log.read_text()[-4000:]}"
        return log.read_text()
