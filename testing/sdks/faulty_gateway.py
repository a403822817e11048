"""A gateway with faults. It passes tokens on. As a function URL, it requires a signature, and adds the token of the administrator."""

import contextlib
import dataclasses
import enum
import http.client
import os
import socket
import ssl
import sys
import threading
import time
from collections.abc import Callable
from typing import Any, NamedTuple

from gateway import Exchange, Gateway
from harness.servers import TOKEN
from harness.waiting import DEADLINE_SECONDS

TRICKLE_SECONDS = 0.5
# Longer than the default timeouts.
TRICKLED_BYTES = 200
OWN_HEADERS = ("connection", "content-length", "transfer-encoding")


@dataclasses.dataclass(frozen=True)
class Page:
    """A response of the gateway itself."""

    status: int
    body: bytes = b"<html>Try again later</html>"
    content_type: str = "text/html"
    retry_after: int | None = None
    is_forwarded: bool = False
    """Whether the frontend gets the request first."""


class Loss(enum.Enum):
    REQUEST = enum.auto()
    RESPONSE = enum.auto()
    END_OF_RESPONSE = enum.auto()


class Delay(enum.Enum):
    SILENCE = enum.auto()
    TRICKLING_HEAD = enum.auto()
    TRICKLING_BODY = enum.auto()


class Garbage:
    """Bytes that are neither HTTP nor TLS, instead of the response of the frontend."""


Fault = Page | Loss | Delay | Garbage
TEMPORARY_PAGES = [Page(status, is_forwarded=is_forwarded) for status in [408, 500, 502, 503, 504, 520] for is_forwarded in [False, True]]
# Before the first success of a client, these suggest a wrong address.
OTHER_PAGES = [
    *(Page(status) for status in [200, 302, 401, 403, 404]),
    Page(404, is_forwarded=True),
    Page(200, b'{"message":"under maintenance"}', "application/json"),
    Page(400, b'{"error_code":1015,"message":"blocked"}', "application/json"),
    Page(403, b'{"message":"The security token is expired"}', "application/json"),
]


class Request(NamedTuple):
    method: str
    target: str
    body: bytes
    time: float
    idempotency_key: str | None

    @property
    def path(self) -> str:
        return self.target.partition("?")[0]


class Response(NamedTuple):
    status: int
    headers: list[tuple[str, str]]
    body: bytes

    def head(self) -> bytes:
        lines = [f"HTTP/1.1 {self.status} -", *map(": ".join, self.headers), f"content-length: {len(self.body)}"]
        return "".join(f"{line}\r\n" for line in [*lines, ""]).encode("latin-1")


class FaultyGateway(Gateway):
    request_queue_size = 128

    def __init__(self, frontend: str) -> None:
        super().__init__(frontend)
        self.RequestHandlerClass = FaultyExchange
        self.choose: Callable[[Request], Fault | None] = lambda _: None
        self.requests: list[tuple[Request, Fault | None]] = []
        self.lock = threading.Lock()
        # Replaces the token of each request.
        self.token: str | None = None
        self.body_bytes_max = sys.maxsize
        # The frontend must respond within this time.
        self.response_seconds = DEADLINE_SECONDS
        self.timeouts = 0
        # Whether a connection is closed after each response, without notice.
        self.closes_idle = False
        self.removed_headers: tuple[str, ...] = OWN_HEADERS
        self.tls: ssl.SSLContext | None = None
        self.connections = self.open_connections = 0

    def finish_request(self, request: Any, client_address: Any) -> None:
        self.count_connection(1)
        try:
            # Clients close their connections at any time.
            with contextlib.suppress(OSError), self.tls.wrap_socket(request, server_side=True) if self.tls else request as connection:
                super().finish_request(connection, client_address)
                # Closing is not enough while another thread starts a process, which briefly inherits the socket.
                connection.shutdown(socket.SHUT_WR)
        finally:
            self.count_connection(-1)

    def count_connection(self, change: int) -> None:
        with self.lock:
            self.connections += max(change, 0)
            self.open_connections += change


class FaultyExchange(Exchange):
    server: FaultyGateway
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self) -> None:
        gateway, body = self.server, self.rfile.read(int(self.headers.get("content-length", 0)))
        request = Request(self.command, self.path, body, time.monotonic(), self.headers.get("idempotency-key"))
        with gateway.lock:
            fault = Page(413) if len(body) > gateway.body_bytes_max else gateway.choose(request)
            gateway.requests.append((request, fault))
        self.close_connection = gateway.closes_idle or isinstance(fault, Loss | Delay | Garbage)
        response = self.ask_frontend(body) if reaches_frontend(fault) else None
        match fault:
            case Page():
                self.write(response_of(fault))
            case Garbage():
                os.write(self.connection.fileno(), b"upstream failed\r\n\r\n")
            case Delay.SILENCE:
                self.rfile.read()
            case _ if response is None or fault is Loss.RESPONSE:
                pass
            case Loss.END_OF_RESPONSE:
                self.wfile.write((response.head() + response.body)[:-1])
            case Delay():
                self.trickle(response, fault)
            case _:
                self.write(response)

    do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = serve

    def ask_frontend(self, body: bytes) -> Response:
        gateway = self.server
        headers = {name.lower(): value for name, value in self.headers.items() if name.lower() != "host"}
        if ".lambda-url." in self.headers["host"]:
            if not (signed := self.verify(body)):
                return response_of(Page(403, b'{"Message":"Forbidden"}', "application/json"))
            gateway.signed.append(signed)
            headers["authorization"] = f"Bearer {TOKEN}"
        if gateway.token:
            headers["authorization"] = f"Bearer {gateway.token}"
        try:
            with contextlib.closing(http.client.HTTPConnection(gateway.frontend, timeout=gateway.response_seconds)) as connection:
                connection.request(self.command, self.path, body, headers)
                response = connection.getresponse()
                passed = [pair for pair in response.getheaders() if pair[0].lower() not in gateway.removed_headers]
                return Response(response.status, passed, response.read())
        except TimeoutError:
            gateway.timeouts += 1
            return response_of(Page(504))
        except (OSError, http.client.HTTPException):
            return response_of(Page(502))

    def write(self, response: Response) -> None:
        self.wfile.write(response.head() + response.body)

    def trickle(self, response: Response, part: Delay) -> None:
        padded = response._replace(body=response.body + b" " * TRICKLED_BYTES)
        data = padded.head() + padded.body
        start = 0 if part is Delay.TRICKLING_HEAD else len(padded.head())
        self.wfile.write(data[:start])
        for position in range(start, start + TRICKLED_BYTES):
            self.wfile.write(data[position : position + 1])
            time.sleep(TRICKLE_SECONDS)
        self.wfile.write(data[start + TRICKLED_BYTES :])


def reaches_frontend(fault: Fault | None) -> bool:
    return fault.is_forwarded if isinstance(fault, Page) else fault not in (Loss.REQUEST, Delay.SILENCE)


def response_of(page: Page) -> Response:
    headers = [("content-type", page.content_type)]
    if page.status == http.HTTPStatus.FOUND:
        headers.append(("location", "/login"))
    if page.retry_after is not None:
        headers.append(("retry-after", str(page.retry_after)))
    return Response(page.status, headers, page.body)
