"""Goal: a background process counts as running for as long as it can hold a port. Method: one whose main thread ends first."""

import sys
import tempfile
import unittest
from pathlib import Path

from background import Background
from harness.waiting import wait_for

PROGRAM = """
import ctypes, threading
threading.Thread(target=threading.Event().wait).start()
ctypes.CDLL(None).pthread_exit(None)
"""


class Threads(unittest.TestCase):
    def test_a_process_runs_until_its_last_thread_has_ended(self) -> None:
        process = Background(Path(self.enterContext(tempfile.TemporaryDirectory())))
        self.addCleanup(process.kill)
        process.start([sys.executable, "-c", PROGRAM], {})
        status = Path(f"/proc/{process.record.read_text().split()[0]}/status")
        wait_for("the end of the main thread", lambda: "zombie" in status.read_text())

        self.assertTrue(process.is_running())
        process.kill()
        self.assertFalse(process.is_running())


if __name__ == "__main__":
    unittest.main()
