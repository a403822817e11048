"""Ports of 127.0.0.1 for servers that need their address before they start. Others listen on port 0, or on an address of `Loopback`.

As in testing/support/src/ports.rs, a process reserves a block of TCP ports by binding the UDP port with its first number until it exits.
"""

import contextlib
import random
import socket
import threading
from collections.abc import Iterator

# Below the ports that the system assigns.
PORTS = range(12_000, 31_200)
BLOCK_PORTS = 32


def free_port() -> int:
    """A port that no other call returns, in any process, while this process runs."""
    with LOCK:
        return next(filter(is_free, RESERVED))


def is_free(port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
        return True
    return False


def reserved_ports() -> Iterator[int]:
    starts = PORTS[::BLOCK_PORTS]
    with contextlib.ExitStack() as reservations:
        for start in random.SystemRandom().sample(starts, len(starts)):
            reservation = reservations.enter_context(socket.socket(type=socket.SOCK_DGRAM))
            try:
                reservation.bind(("127.0.0.1", start))
            except OSError:
                continue
            yield from range(start, start + BLOCK_PORTS)


LOCK = threading.Lock()
RESERVED = reserved_ports()
