"""Presses Ctrl-C or kills a command at a known point."""

import fcntl
import os
import select
import signal
import subprocess

from harness.process import Process
from harness.waiting import DEADLINE_SECONDS

PAGE_BYTES = 4_096
# A service that is silent for this long has printed all lines of its start.
SILENCE_SECONDS = 5.0


def interrupt(process: Process, line: int, sent: signal.Signals) -> None:
    """Starts the process, sends the signal after that line of its output, and waits for its end.

    The output goes to a pipe that holds one write. The line stays in it until the signal is sent, so the process cannot get past its next
    line, however busy the machine is.
    """
    reader, writer = os.pipe2(os.O_DIRECT | os.O_CLOEXEC)
    fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, PAGE_BYTES)
    command = ["setpriv", "--pdeathsig", "KILL", str(process.program), *process.arguments]
    environment = {"PATH": os.environ["PATH"], "NO_COLOR": "1", **process.settings}
    process.process = child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=writer, stderr=writer, env=environment, text=True)
    os.close(writer)

    with open(reader, "rb", buffering=0) as pipe, process.log.open("ab") as log:
        for number in range(1, line + 1):
            if not select.select([pipe], [], [], DEADLINE_SECONDS if number == 1 else SILENCE_SECONDS)[0]:
                break
            if number < line:
                log.write(pipe.read(PAGE_BYTES))
        child.send_signal(sent)
        while select.select([pipe], [], [], DEADLINE_SECONDS)[0] and (output := pipe.read(PAGE_BYTES)):
            log.write(output)
    child.wait(DEADLINE_SECONDS)
