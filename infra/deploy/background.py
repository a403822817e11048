"""A process that outlives the command, with its own folder and process group."""

import contextlib
import hashlib
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from commands import Failure

STOP_SECONDS = 30


class Background:
    def __init__(self, folder: Path) -> None:
        self.folder, self.log = folder, folder / "log"
        # The process id, its identity, and the digest of its program and settings.
        self.record = folder / "process"

    def start(self, arguments: Sequence[str | Path], environment: Mapping[str, str]) -> None:
        """Keeps a running process, unless its program or settings have changed."""
        digest = hashlib.sha256(repr((arguments, os.stat(arguments[0]).st_mtime_ns, environment)).encode()).hexdigest()
        if self.is_running() and self.record.read_text().split()[2] == digest:
            return
        self.kill()
        self.folder.mkdir(exist_ok=True)
        with self.log.open("a") as log:
            process = subprocess.Popen(
                arguments, cwd=self.folder, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
        self.record.write_text(f"{process.pid} {identity_of(process.pid)} {digest}\n")

    def is_running(self) -> bool:
        words = self.record.read_text().split() if self.record.exists() else []
        return bool(words) and identity_of(int(words[0])) == words[1]

    def check(self) -> None:
        if not self.is_running():
            end = "\n".join(self.log.read_text(errors="replace").splitlines()[-15:])
            raise Failure(f"{self.folder.name} has exited; end of {self.log}:\n{end}")

    def kill(self) -> None:
        """Kills the whole group, which for LocalStack includes the functions. Its own shutdown can hang."""
        if self.is_running():
            with contextlib.suppress(ProcessLookupError):
                os.killpg(int(self.record.read_text().split()[0]), signal.SIGKILL)
        deadline = time.monotonic() + STOP_SECONDS
        while self.is_running():
            if time.monotonic() > deadline:
                raise Failure(f"{self.folder.name} still running {STOP_SECONDS} s after it was killed")
            time.sleep(0.05)

    def remove(self) -> None:
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)


def identity_of(pid: int) -> str | None:
    """Tells a process from a later one with the same id. None if it has exited."""
    try:
        state, *fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    boot, start_time = Path("/proc/sys/kernel/random/boot_id").read_text().strip(), fields[18]

    # The main thread can end before the others, which keep the ports open until they have ended too.
    has_exited = state == "Z" and fields[16] == "1"
    return None if has_exited else f"{boot}/{start_time}"
