"""Stands in front of one broker, and plays a vendor's TLS, login and request versions. Kafka's own definitions decode each request."""

import contextlib
import io
import socket
import socketserver
import ssl
import struct
import threading
from collections.abc import Callable

from harness.kafka_protocol import Codec, Message, load

Versions = dict[str, tuple[int, int]]
LOGIN: Versions = {"ApiVersions": (0, 0), "SaslHandshake": (1, 1), "SaslAuthenticate": (0, 0)}
EVENT_HUBS: Versions = LOGIN | {
    "Produce": (3, 5),
    "Fetch": (4, 6),
    "ListOffsets": (0, 2),
    "Metadata": (0, 5),
    "OffsetCommit": (0, 3),
    "OffsetFetch": (0, 3),
    "FindCoordinator": (0, 1),
    "DescribeGroups": (0, 1),
    "ListGroups": (0, 1),
}
SASL_AUTHENTICATION_FAILED, UNSUPPORTED_SASL_MECHANISM = 58, 33


def receive(stream: io.BufferedIOBase) -> bytes:
    return stream.read(int.from_bytes(stream.read(4)))


def structure(name: str) -> Message:
    return {**load(name), "type": "Struct"}


class Gateway(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, broker: str) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        host, port = broker.split(":")
        self.broker, self.address = (host, int(port)), f"127.0.0.1:{self.server_address[1]}"
        # Tests change these. `accepts` gets the only message of a login.
        self.tls: ssl.SSLContext | None = None
        self.mechanism = "PLAIN"
        self.accepts: Callable[[bytes], bool] = lambda _: True
        self.versions = EVENT_HUBS
        # The version and cipher of the last connection, and the calls of all.
        self.negotiated: tuple[str | None, str] | None = None
        self.called: set[str] = set()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request: object, client_address: object) -> None:
        assert isinstance(request, socket.socket)
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            if self.tls:
                request = stack.enter_context(self.tls.wrap_socket(request, server_side=True))
                self.negotiated = request.version(), (request.cipher() or [""])[0]
            broker = stack.enter_context(socket.create_connection(self.broker))
            requests, responses = stack.enter_context(request.makefile("rb")), stack.enter_context(broker.makefile("rb"))
            while frame := receive(requests):
                codec, values = self.parse(frame)
                if codec.api in LOGIN:
                    answer = self.log_in(codec.api, values)
                else:
                    broker.sendall(len(frame).to_bytes(4) + frame)
                    answer = codec.decode(structure(f"{codec.api}Response"), io.BytesIO(receive(responses)[4:]))
                    for named in answer.get("brokers", [answer] if codec.api == "FindCoordinator" else []):
                        named |= {"host": "127.0.0.1", "port": self.server_address[1]}
                body = frame[4:8] + codec.encode(structure(f"{codec.api}Response"), answer)
                request.sendall(len(body).to_bytes(4) + body)

    def parse(self, frame: bytes) -> tuple[Codec, Message]:
        key, version, _, client_bytes = struct.unpack_from(">hhih", frame)
        codec = {Codec(api, 0).key: Codec(api, version) for api in self.versions}[key]
        first, last = self.versions[codec.api]
        body = io.BytesIO(frame[10 + client_bytes :])
        values = codec.decode(structure(f"{codec.api}Request"), body)
        assert first <= version <= last and not body.read(), codec
        self.called.add(codec.api)
        return codec, values

    def log_in(self, api: str, request: Message) -> Message:
        if api == "ApiVersions":
            ranges = self.versions.items()
            return {"api_keys": [{"api_key": Codec(name, 0).key, "min_version": first, "max_version": last} for name, (first, last) in ranges]}
        if api == "SaslHandshake":
            return {"error_code": 0 if request["mechanism"] == self.mechanism else UNSUPPORTED_SASL_MECHANISM, "mechanisms": [self.mechanism]}
        return {} if self.accepts(request["auth_bytes"]) else {"error_code": SASL_AUTHENTICATION_FAILED, "error_message": "Access denied"}
