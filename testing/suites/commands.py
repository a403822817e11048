"""Runs the scripts of the suites, and reports what this machine lacks for them."""

import contextlib
import importlib.util
import os
import pathlib
import shutil
import signal
import subprocess
from typing import NoReturn

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
PROGRAMS = ROOT / os.environ.get("CARNAX_BIN_DIR", TARGET / "debug")
PATH = f"{TARGET}/ci-tools/bin:{os.environ['PATH']}"
ENVIRONMENT = os.environ | {"PATH": PATH, "CARNAX_BIN_DIR": str(PROGRAMS), "PYTHONPATH": str(ROOT / "testing"), "PYTHONUNBUFFERED": "1"}
TIMEOUT_SECONDS = 45 * 60
# The commit of each released version, from the oldest to the newest.
RELEASES = {version: commit for commit, version in map(str.split, (ROOT / "testing/released/releases.txt").read_text().splitlines())}


def run(*arguments: str | pathlib.Path, seconds: int = TIMEOUT_SECONDS) -> None:
    """Runs a program in the root of the repository. Afterwards, it kills any process that the program has left behind."""
    command = [str(argument) for argument in arguments]
    if command[0].endswith(".py"):
        command.insert(0, "python3")
    with subprocess.Popen(command, cwd=ROOT, env=ENVIRONMENT, stdin=subprocess.DEVNULL, stderr=subprocess.STDOUT, process_group=0) as process:
        try:
            code = process.wait(seconds)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    if code != 0:
        pytest.fail(f"exit code {code}: {' '.join(command)}", pytrace=False)


def released_servers(version: str, *programs: str) -> str:
    """Returns the folder with the servers of a release, and with its further programs."""
    folder = subprocess.check_output([ROOT / "testing/released/servers.sh", RELEASES[version], *programs], text=True).strip()
    return folder or pytest.skip(f"this clone lacks version {version}")


def need_programs(*names: str) -> None:
    for name in names:
        if not shutil.which(name, path=PATH):
            leave_out(f"there is no {name}")


def need_modules(*names: str) -> None:
    for name in names:
        if not importlib.util.find_spec(name):
            leave_out(f"there is no {name} for Python")


def need_clients(*parts: str) -> None:
    """Installs parts of the Kafka clients, unless they are current."""
    run("testing/kafka/interop/install.sh", *parts)
    for part in parts:
        if not (TARGET / "ci-clients" / part / "installed").exists():
            leave_out(f"the installation of the part {part} has failed")


def path_with_aws() -> str:
    """Installs version 2 of the AWS command line once. Returns a setting of PATH that has it, but not its Python."""
    folder = TARGET / "aws-cli"
    link = folder / "alone/aws"
    need_programs("micromamba")
    if not link.exists():
        run("micromamba", "create", "--quiet", "--yes", "--prefix", folder, "--override-channels", "--channel", "conda-forge", "awscli=2")
        link.parent.mkdir(exist_ok=True)
        link.symlink_to(folder / "bin/aws")
    return f"PATH={link.parent}:{PATH}"


def need_namespaces() -> None:
    if subprocess.call(["unshare", "--net", "sh", "-c", "ip link add test type bridge && nft add table ip test"]) != 0:
        leave_out("it needs root, ip and nft")


def leave_out(reason: str, *, needs_internet: bool = False) -> NoReturn:
    """Skips the test, and lists it in the summary of .ci/run, like `left_out` and `offline` in .ci/shared.sh."""
    test = os.environ["PYTEST_CURRENT_TEST"].partition("::")[2].removesuffix(" (call)")
    with open(os.environ.get("CARNAX_CI_SUMMARY", os.devnull), "a") as summary:
        print(f"{'offline' if needs_internet else 'left out':8} suites: {test} ({reason})", file=summary)
    pytest.skip(reason)
