"""Goal: deployments select the right programs and images, and refuse programs that Amazon Linux cannot load.

Method: real programs are compared with objdump, damaged, and arranged as in an archive for another system. Helm renders the chart.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

INFRA = Path(__file__).resolve().parents[2] / "infra"
TRUE = Path(shutil.which("true") or "")


def inspect(command: str, program: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, INFRA / "deploy/linux_program.py", command, program], env={"PATH": ""}, capture_output=True, text=True)


class Programs(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()

    def test_the_requirements_are_those_that_objdump_finds(self) -> None:
        for program in (TRUE, Path(sys.executable), Path(os.environ["CARNAX_BIN_DIR"], "carnax")):
            headers = subprocess.check_output(["objdump", "-p", program], text=True)
            self.assertEqual(inspect("libraries", program).stdout.split(), re.findall(r"NEEDED +(\S+)", headers))
            result = inspect("glibc", program)
            newest = max(map(int, re.findall(r"GLIBC_2\.(\d+)", headers)))
            self.assertRegex(result.stdout + result.stderr, rf"(^|needs glibc )2\.{newest}\b")

    def test_a_damaged_program_does_not_pass_as_static(self) -> None:
        program, content = self.folder / "worker", TRUE.read_bytes()
        for damaged in (b"", content[:30], content[: len(content) // 2], content[:32] + b"\xff" * 8 + content[40:]):
            program.write_bytes(damaged)
            self.assertRegex(inspect("glibc", program).stderr, "^(unsupported|truncated or damaged) program")

    def test_the_archive_of_a_mac_deploys_its_linux_programs_with_its_own_command_line(self) -> None:
        shutil.copytree(INFRA / "deploy", self.folder / "infra/deploy")
        (self.folder / "VERSION").write_text("1.2.3\n")
        (self.folder / "linux").mkdir()
        for name in ("carnax", "linux/carnax", "linux/carnax-frontend", "linux/carnax-metadata-node", "linux/carnax-lambda.zip"):
            shutil.copy(TRUE, self.folder / name)

        script = """
import sys, programs
sys.platform = "darwin"
found = programs.Programs.build("production")
print(found.command_line(), found.lambda_package(found.folder), found.release(), found.run_here())
"""
        output = subprocess.check_output([sys.executable, "-c", script], cwd=self.folder / "infra/deploy", env={"PATH": ""}, text=True)
        self.assertEqual(output, f"{self.folder}/carnax {self.folder}/linux/carnax-lambda.zip 1.2.3 False\n")

    def test_the_image_never_starts_dev_in_place_of_a_server(self) -> None:
        (self.folder / "carnax").write_text('#!/bin/sh\necho "$@"\n')
        (self.folder / "carnax").chmod(0o755)
        # A container without a command gets the arguments in CMD.
        default = json.loads("".join(re.findall(r"^CMD (.*)", (INFRA / "docker/carnax.Dockerfile").read_text(), re.MULTILINE)) or "[]")

        def start(arguments: list[str], **variables: str) -> tuple[int, str]:
            command = [str(INFRA / "docker/entrypoint.sh"), *arguments]
            result = subprocess.run(command, env={"PATH": str(self.folder), **variables}, capture_output=True, text=True)
            return result.returncode, result.stdout

        self.assertEqual(start(default), (0, "dev\n"))
        for name in ("CARNAX_OBJECT_STORE", "CARNAX_METADATA", "CARNAX_BOOTSTRAP"):
            self.assertEqual(start(default, **{name: "set"}), (2, ""))
            self.assertEqual(start(["dev"], **{name: "set"}), (0, "dev\n"))

    def test_each_server_can_have_its_own_tag_of_the_one_image(self) -> None:
        for tag in ("0.7.0", "build-7"):
            values = f"objectStore.url=s3://carnax,tls.betweenServers=false,tls.clients=false,image.registry=own,frontend.imageTag={tag}"
            chart = subprocess.run(["helm", "template", INFRA / "chart", "--set", values], capture_output=True, text=True, check=True).stdout
            self.assertRegex(chart, rf'image: "own/carnax:{tag}"\s+command: \[carnax-frontend\]')
            self.assertRegex(chart, r'image: "own/carnax:\S+"\s+command: \[carnax-metadata-node\]')


if __name__ == "__main__":
    unittest.main()
