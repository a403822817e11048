"""A TCP load balancer with health checks. Like a real one, it leaves established connections alone."""

import contextlib
import itertools
import socket
import socketserver
import threading

from harness.network import Loopback
from harness.servers import HTTP_PORT, KAFKA_PORT, Server

CHECK_SECONDS = 0.25


class Balancer:
    """Gives new connections in turn to the frontends whose /readyz answers with 200, and closes them if there is none."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.address = Loopback().add("balancer")
        self.http_address, self.kafka_address = f"{self.address}:{HTTP_PORT}", f"{self.address}:{KAFKA_PORT}"
        self.frontends: list[Server] = []
        self.ready: list[Server] = []
        self.turns = itertools.count()
        self.stopping = threading.Event()
        stack.callback(self.stopping.set)
        threading.Thread(target=self.check_health, daemon=True).start()
        for port in [HTTP_PORT, KAFKA_PORT]:
            self.listen(port, stack)

    def check_health(self) -> None:
        while not self.stopping.wait(CHECK_SECONDS):
            self.ready = [frontend for frontend in self.frontends.copy() if is_ready(frontend)]

    def listen(self, port: int, stack: contextlib.ExitStack) -> None:
        forward = self.forward

        class Connection(socketserver.BaseRequestHandler):
            def handle(self) -> None:
                with contextlib.suppress(OSError):
                    forward(self.request, port)

        class Listener(socketserver.ThreadingTCPServer):
            allow_reuse_address = daemon_threads = True
            request_queue_size = 128

        listener = stack.enter_context(Listener((self.address, port), Connection))
        threading.Thread(target=listener.serve_forever, daemon=True).start()
        stack.callback(listener.shutdown)

    def forward(self, client: socket.socket, port: int) -> None:
        if ready := self.ready:
            with socket.create_connection((ready[next(self.turns) % len(ready)].address, port)) as frontend:
                requests = threading.Thread(target=relay, args=(client, frontend), daemon=True)
                requests.start()
                relay(frontend, client)
                requests.join()


def is_ready(frontend: Server) -> bool:
    try:
        with frontend.open("GET", "/readyz"):
            return True
    except OSError:
        return False


def relay(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65_536):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)
