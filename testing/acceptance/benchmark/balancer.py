"""A TCP load balancer, which gives each connection to the next server."""

import contextlib
import itertools
import socket
import threading
from collections.abc import Iterator


@contextlib.contextmanager
def balancing(address: str, servers: list[str], port: int) -> Iterator[None]:
    with socket.create_server((address, port)) as listener:
        threading.Thread(target=accept, args=[listener, servers, port], daemon=True).start()
        try:
            yield
        finally:
            listener.shutdown(socket.SHUT_RDWR)


def accept(listener: socket.socket, servers: list[str], port: int) -> None:
    with contextlib.suppress(OSError):
        for address in itertools.cycle(servers):
            client, server = listener.accept()[0], socket.create_connection((address, port))
            for source, target in [(client, server), (server, client)]:
                target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=forward, args=[source, target], daemon=True).start()


def forward(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(128 * 1_024):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)
