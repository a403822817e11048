"""A load balancer for the Kafka port, which can lose a chosen request or response together with its connection."""

import contextlib
import dataclasses
import socket
import threading
from collections.abc import Iterator

from harness.balancer import Balancer

PRODUCE, OFFSET_COMMIT, JOIN_GROUP, END_TXN = 0, 8, 11, 26


@dataclasses.dataclass
class Loss:
    """Applies once, to a request of an API that contains a text."""

    api: int
    text: str
    # Whether the frontend handles the request, so that only its response is lost.
    is_handled: bool = False
    # The matching requests that pass first.
    skipped: int = 0
    has_happened: bool = False

    def takes(self, request: bytes) -> bool:
        if self.has_happened or int.from_bytes(request[4:6]) != self.api or self.text.encode() not in request:
            return False
        self.skipped -= 1
        self.has_happened = self.skipped < 0
        return self.has_happened


class Proxy(Balancer):
    """Tries the next frontend if one refuses a connection, as nginx and HAProxy do."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.losses: list[Loss] = []
        super().__init__(stack)

    def check_health(self) -> None:
        """It needs no checks."""

    def forward(self, client: socket.socket, port: int) -> None:
        first = next(self.turns) % len(self.frontends)
        for server in self.frontends[first:] + self.frontends[:first]:
            with contextlib.suppress(ConnectionRefusedError), socket.create_connection((server.address, port)) as frontend:
                self.exchange(client, frontend)
                return

    def exchange(self, client: socket.socket, frontend: socket.socket) -> None:
        # The correlation ids of the responses to lose.
        lost: set[bytes] = set()

        def pass_requests() -> None:
            with ending(frontend):
                for request in frames(client):
                    if loss := next((loss for loss in self.losses if loss.takes(request)), None):
                        if not loss.is_handled:
                            return
                        lost.add(request[8:12])
                    frontend.sendall(request)

        requests = threading.Thread(target=pass_requests, daemon=True)
        requests.start()
        with ending(client):
            for response in frames(frontend):
                if response[4:8] in lost:
                    break
                client.sendall(response)
        requests.join()


def frames(source: socket.socket) -> Iterator[bytes]:
    """Each includes its length."""
    with source.makefile("rb") as stream:
        while length := stream.read(4):
            yield length + stream.read(int.from_bytes(length))


@contextlib.contextmanager
def ending(target: socket.socket) -> Iterator[None]:
    """Passes on the end of a connection, or its failure."""
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        yield
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)
