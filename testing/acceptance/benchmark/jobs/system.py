"""What the workloads need from a job queue."""

from collections.abc import Sequence
from typing import Protocol

from harness.process import Process

CLIENTS = 64
MESSAGE = "x" * 100


class System(Protocol):
    """Has a connection for each of `CLIENTS` numbered clients."""

    @property
    def servers(self) -> Sequence[Process]: ...

    async def create(self, queue: str) -> None: ...

    async def append(self, client: int, queue: str) -> None:
        """Waits until one message is durable."""

    async def fill(self, queue: str, messages: int) -> None:
        """Appends in the fastest way."""

    async def drain(self, queue: str, messages: int, workers: int, at_once: int) -> None:
        """Receives and acknowledges all messages. Each worker holds up to `at_once` of them."""
