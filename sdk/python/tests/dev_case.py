"""The base of tests that share a `carnax dev`."""

import faulthandler
import os
import pathlib
import signal
import unittest
from typing import Any

import httpx
from carnax import Carnax
from carnax.testing import dev_server

from harness.waiting import DEADLINE_SECONDS

# A test that hangs prints the stacks of its threads.
faulthandler.register(signal.SIGALRM, chain=True)


class DevCase(unittest.TestCase):
    """Each test has a topic and a queue with its own name."""

    endpoint: str
    carnax: Carnax

    @classmethod
    def setUpClass(cls) -> None:
        cls.endpoint = cls.enterClassContext(dev_server(pathlib.Path(os.environ["CARNAX_BIN_DIR"], "carnax")))
        cls.carnax = cls.enterClassContext(Carnax(cls.endpoint))

    def setUp(self) -> None:
        # Ends a test that hangs.
        signal.alarm(int(DEADLINE_SECONDS))
        self.addCleanup(signal.alarm, 0)
        self.name = self._testMethodName
        self.topic, self.queue = self.carnax.topic(self.name), self.carnax.queue(self.name)
        self.topic.create()
        self.queue.create([self.name])

    def call(self, method: str, path: str, body: object = None, token: str | None = None) -> Any:
        headers = {"authorization": f"Bearer {token}"} if token else {}
        return httpx.request(method, f"{self.endpoint}/v1{path}", json=body, headers=headers, timeout=DEADLINE_SECONDS).raise_for_status().json()
