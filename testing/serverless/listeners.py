"""Servers on loopback, with a thread for each connection."""

import http.server
import socket
import socketserver
import sys
import threading
from collections.abc import Mapping
from typing import Any


class Listener(socketserver.ThreadingTCPServer):
    """Serves from its creation until `close`."""

    allow_reuse_address, daemon_threads, request_queue_size = True, True, 1_024

    def __init__(self, handler: type[socketserver.BaseRequestHandler], host: str = "127.0.0.1", port: int = 0) -> None:
        super().__init__((host, port), handler)
        self.address = f"{host}:{self.server_address[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        """Unlike `serve_forever`, it does not poll."""
        while True:
            try:
                self.process_request(*self.get_request())
            except OSError:
                return

    def handle_error(self, request: Any, client_address: Any) -> None:
        # Clients may be killed at any time.
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)

    def close(self) -> None:
        self.socket.shutdown(socket.SHUT_RDWR)
        self.server_close()


class HttpHandler(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def log_message(self, *_: Any) -> None:
        pass

    def read_body(self) -> bytes:
        if self.headers["transfer-encoding"] != "chunked":
            return self.rfile.read(int(self.headers["content-length"] or 0))
        body = bytearray()
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size + 2)[:size]
        while self.rfile.readline().strip():
            pass
        return bytes(body)

    def respond(self, status: int, body: bytes = b"", headers: Mapping[str, str] | None = None) -> None:
        self.send_response(status)
        for name, value in {**(headers or {}), "content-length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)
