"""Runs the commands of a page, and compares their output. page.py describes the notation."""

import pathlib
import re
import signal
import subprocess
import tempfile

from harness.page import Command, matches
from harness.process import Process
from harness.waiting import wait_for

STEP_SECONDS = 60
INTERRUPT = "^C\n"


def run(step: Command, folder: pathlib.Path, environment: dict[str, str], seconds: int = STEP_SECONDS) -> None:
    """Variables that the command sets are added to the environment."""
    if step.output.endswith(INTERRUPT):
        interrupt(step, folder, environment)
        return

    failures: list[str | None] = []

    def succeeds() -> bool:
        failures.append(attempt(step, folder, environment, seconds))
        return failures[-1] is None

    if "# repeat until" not in step.command:
        assert succeeds(), failures[-1]
        return

    try:
        wait_for(f"the output of {step.command}", succeeds, seconds)
    except AssertionError as error:
        error.add_note(str(failures[-1]))
        raise


def run_block(code: str, folder: pathlib.Path, environment: dict[str, str], seconds: int = STEP_SECONDS) -> str:
    """Runs an sh block, in which each command must succeed, and returns its output. Variables that it sets are added to the environment."""
    result = execute(f"set -e\n{code}", folder, environment, seconds)
    assert result.returncode == 0, f"exit code {result.returncode}:\n{code}\n{result.stdout}"
    return without_waits(result.stdout)


def start_block(name: str, code: str, folder: pathlib.Path, environment: dict[str, str]) -> Process:
    """Runs an sh block whose last line is a server, and leaves that running. The caller must end it."""
    before, _, last = code.rstrip().rpartition("\n")
    run_block(before, folder, environment)

    server = Process(name, pathlib.Path("env"), folder)
    server.arguments = [f"--chdir={folder}", "bash", "-c", last]
    server.settings = dict(environment)
    server.start()
    return server


def execute(code: str, folder: pathlib.Path, environment: dict[str, str], seconds: int) -> subprocess.CompletedProcess[str]:
    with tempfile.NamedTemporaryFile("r") as variables:
        script = f"exec 2>&1; set -a; trap 'env -0 >{variables.name}' EXIT; {code}"
        shell = ["timeout", str(seconds), "bash", "-o", "pipefail", "-c", script]
        result = subprocess.run(shell, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
        environment |= dict(entry.split("=", 1) for entry in variables.read().split("\0") if entry)
    return result


def attempt(step: Command, folder: pathlib.Path, environment: dict[str, str], seconds: int) -> str | None:
    """Returns the difference from the page, if there is one."""
    result = execute(step.command, folder, environment, seconds)
    if (result.returncode != 0) == step.must_fail() and matches(step.output, without_waits(result.stdout)):
        return None
    return f"$ {step.command}\nexpected:\n{step.output}actual, with exit code {result.returncode}:\n{result.stdout}"


def interrupt(step: Command, folder: pathlib.Path, environment: dict[str, str]) -> None:
    shown = step.output.removesuffix(INTERRUPT)
    with tempfile.NamedTemporaryFile() as output:
        log = pathlib.Path(output.name)
        shell = ["timeout", str(2 * STEP_SECONDS), "bash", "-c", step.command]
        with subprocess.Popen(shell, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process:
            try:
                wait_for(f"the output of {step.command}", lambda: matches(shown, without_waits(log.read_text())), STEP_SECONDS)
            except AssertionError as error:
                error.add_note(f"expected:\n{shown}actual:\n{log.read_text()}")
                raise
            finally:
                process.send_signal(signal.SIGINT)


def without_waits(output: str) -> str:
    """`carnax` and `carnax-deploy` report that they wait for a server that has only just started, or that runs on a busy machine."""
    return re.sub(r"^(retrying for up to|waiting up to|  after \d+ s:) .*\n", "", output, flags=re.MULTILINE)
