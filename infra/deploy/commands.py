"""Runs other programs, and reports progress."""

import contextlib
import fcntl
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
INFRA = ROOT / "infra"
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")

Json = Any
# Runs the AWS command line with these arguments, and returns its result.
Aws = Callable[..., Json]


class Failure(Exception):
    """An error whose message is meant for the user."""


def has_code(failure: Failure, *codes: str) -> bool:
    """Whether the AWS command line has failed with one of these error codes."""
    return any(f"({code})" in str(failure) for code in codes)


def step(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def need(program: str, advice: str) -> None:
    if not shutil.which(program):
        raise Failure(f"{program} not found: {advice}")


def run(*arguments: str | Path, environment: Mapping[str, str] | None = None, folder: Path | None = None, shown: bool = False) -> str:
    """Returns the output of a program, unless it is shown. Only a shown program can read from the terminal."""
    stdin, pipe = (None, None) if shown else (subprocess.DEVNULL, subprocess.PIPE)
    # Terraform saves its state after one signal, and aborts after two. A terminal signals the whole group, but a CI system may signal only this
    # process. Without a terminal, the program therefore gets a group of its own, and exactly one signal from here.
    is_apart = shown and not os.isatty(0)
    with subprocess.Popen(arguments, env=environment, cwd=folder, stdin=stdin, stdout=pipe, stderr=pipe, start_new_session=is_apart) as process:
        try:
            output, errors = process.communicate()
        except KeyboardInterrupt:
            if is_apart and process.poll() is None:
                os.killpg(process.pid, signal.SIGINT)
            # The lock must outlast the program, also after further signals.
            while process.poll() is None:
                with contextlib.suppress(KeyboardInterrupt):
                    process.communicate()
            raise
    if process.returncode != 0:
        name = " ".join([Path(arguments[0]).name, *map(str, arguments[1:4])])
        text = b"".join([output or b"", errors or b""]).decode(errors="replace").strip()
        raise Failure(f"`{name}` failed with exit code {process.returncode}" + (f":\n{text}" if text else ""))
    return (output or b"").decode()


@contextlib.contextmanager
def locked(file: Path) -> Iterator[None]:
    """Two runs in one folder would start processes twice, and replace each other's variables."""
    with file.open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Failure("another carnax-deploy is running for this deployment") from None
        yield


@dataclass(frozen=True)
class CommandLine:
    """The program `carnax` for one deployment."""

    program: Path
    endpoint: str
    environment: Mapping[str, str]

    def text(self, *arguments: str) -> str:
        # A token or an object store in the environment would be that of another cluster.
        environment = {name: value for name, value in self.environment.items() if not name.startswith("CARNAX_")}
        return run(self.program, *arguments, environment=environment | {"CARNAX_ENDPOINT": self.endpoint})

    def json(self, *arguments: str) -> list[Json]:
        return [json.loads(line) for line in self.text(*arguments, "--output", "json").splitlines()]
