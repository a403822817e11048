"""A child process with a log."""

import contextlib
import os
import pathlib
import re
import signal
import subprocess
import threading
import time
from collections import Counter

from harness.waiting import DEADLINE_SECONDS


def status(pid: int | str) -> list[str]:
    """The fields of /proc/PID/stat after the name."""
    return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()


class Process:
    """Can be started again, also with another program. If the main thread has started it, it ends with this program."""

    def __init__(self, name: str, program: pathlib.Path, folder: pathlib.Path) -> None:
        self.name, self.program, self.log = name, program, folder / f"{name}.log"
        self.prefix: list[str] = []
        self.arguments: list[str] = []
        self.settings: dict[str, str] = {}
        self.process: subprocess.Popen[str] | None = None
        self.peak_mib = 0.0

    def start(self, with_pipes: bool = False) -> None:
        command = [*self.prefix, str(self.program), *self.arguments]
        # The signal is sent when the starting thread ends.
        if threading.current_thread() is threading.main_thread():
            command = ["setpriv", "--pdeathsig", "KILL", *command]
        environment = {"PATH": os.environ["PATH"], "NO_COLOR": "1", **self.settings}
        with self.log.open("a") as log:
            stdin, stdout = (subprocess.PIPE, subprocess.PIPE) if with_pipes else (subprocess.DEVNULL, log.fileno())
            self.process = subprocess.Popen(command, stdin=stdin, stdout=stdout, stderr=log, env=environment, text=True, bufsize=1)

    def running(self) -> subprocess.Popen[str]:
        assert self.process is not None and self.process.poll() is None, self.failure()
        return self.process

    def failure(self) -> str:
        return f"{self.name} has failed; {self.log} ends with:\n{self.log.read_text(errors='replace')[-1_500:]}"

    def signal(self, number: signal.Signals) -> None:
        self.running().send_signal(number)

    def wait(self) -> None:
        assert self.process is not None and self.process.wait(DEADLINE_SECONDS) == 0, self.failure()

    def stop(self) -> None:
        self.running().terminate()
        self.wait()

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def family(self) -> list[int]:
        """Its process id, followed by those of its descendants."""
        parents = {}
        for folder in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                parents[int(folder.name)] = int(status(folder.name)[1])
        pids = [self.running().pid]
        for pid in pids:
            pids += [child for child, parent in parents.items() if parent == pid]
        return pids

    def cpu_seconds(self, with_children: bool = False) -> float:
        pids = self.family() if with_children else [self.running().pid]
        # These are the ids of clock_getcpuclockid(3). The ticks in /proc are too coarse for idle servers.
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)

    def wake_ups(self) -> Counter[str]:
        """How often each thread has slept. A thread takes its count with it when it ends."""
        counts: Counter[str] = Counter()
        for thread in pathlib.Path(f"/proc/{self.running().pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                [count] = re.findall(r"^voluntary_ctxt_switches:\s+(\d+)", (thread / "status").read_text(), re.MULTILINE)
                counts[thread.name] = int(count)
        return counts

    def sample_memory(self) -> None:
        """Updates `peak_mib`. Some sandboxes do not keep the peak, so this is called repeatedly."""
        if (process := self.process) is not None and process.returncode is None:
            try:
                sizes = re.findall(r"Vm(?:HWM|RSS):\s+(\d+) kB", pathlib.Path(f"/proc/{process.pid}/status").read_text())
            except OSError:
                return
            self.peak_mib = max([self.peak_mib, *(int(size) / 1_024 for size in sizes)])
