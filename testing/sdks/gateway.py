"""A gateway that checks signatures as AWS does, and passes requests on to a frontend. It also serves credentials, as for a container.

It uses no library of AWS, so that it is independent of all clients.
"""

import contextlib
import datetime
import hashlib
import hmac
import http.client
import http.server
import json
import re
import sys
import threading
import urllib.parse
from typing import Any, NamedTuple, Self

from harness.waiting import DEADLINE_SECONDS

AUTHORIZATION = re.compile(r"AWS4-HMAC-SHA256 Credential=(\w+)/(\S+/aws4_request), ?SignedHeaders=(\S+), ?Signature=(\w+)")


class Signed(NamedTuple):
    key: str
    region: str
    service: str
    target: str


def credentials(key: str) -> dict[str, str]:
    """As on AWS, a key that starts with AKIA has no session."""
    session = "" if key.startswith("AKIA") else f"session/of+{key}="
    return {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": f"secret-of-{key}", "AWS_SESSION_TOKEN": session}


class Gateway(http.server.ThreadingHTTPServer):
    def __init__(self, frontend: str) -> None:
        super().__init__(("127.0.0.1", 0), Exchange)
        self.frontend = frontend
        self.signed: list[Signed] = []
        self.unsigned = 0
        self.has_iam = True
        self.is_allowed = True
        # The numbers of signed requests, and of requests for credentials after the first, that still have to fail.
        self.failures = self.credential_failures = 0
        self.issued = 0

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Workers are killed during their requests."""
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class Exchange(http.server.BaseHTTPRequestHandler):
    server: Gateway

    def serve(self) -> None:
        gateway, body = self.server, self.rfile.read(int(self.headers.get("content-length", 0)))
        if self.path == "/credentials":
            return self.issue_credentials()
        signed = self.verify(body)
        if signed:
            gateway.signed.append(signed)
        else:
            gateway.unsigned += 1
        if gateway.has_iam and not (signed and gateway.is_allowed):
            return self.respond(403, b'{"Message":"Forbidden"}')
        if gateway.failures:
            gateway.failures -= 1
            return self.respond(503, b"{}")
        self.respond(*self.forward(body))

    do_GET = do_PUT = do_POST = do_DELETE = serve

    def forward(self, body: bytes) -> tuple[int, bytes, str]:
        # The Lambda function removes a signature, which the frontend of this test would take for a token.
        headers = {name: value for name, value in self.headers.items() if name.lower() not in ("authorization", "host")}
        with contextlib.closing(http.client.HTTPConnection(self.server.frontend, timeout=DEADLINE_SECONDS)) as connection:
            connection.request(self.command, self.path, body, headers)
            response = connection.getresponse()
            return response.status, response.read(), response.headers["content-type"]

    def issue_credentials(self) -> None:
        """They expire so soon that a client replaces them at once."""
        if self.server.issued and self.server.credential_failures:
            self.server.credential_failures -= 1
            return self.respond(404, b"{}")
        self.server.issued += 1
        expiry = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=30)
        document = dict(zip(["AccessKeyId", "SecretAccessKey", "Token"], credentials(f"KEY{self.server.issued}").values(), strict=True))
        self.respond(200, json.dumps({**document, "Expiration": f"{expiry:%Y-%m-%dT%H:%M:%SZ}"}).encode())

    def verify(self, body: bytes) -> Signed | None:
        path, _, query = self.path.partition("?")
        # A plus could be a space.
        if not (match := AUTHORIZATION.fullmatch(self.headers.get("authorization", ""))) or "+" in query:
            return None
        key, scope, names, signature = match.groups()
        _, secret, session = credentials(key).values()
        required = {"host", "x-amz-date", *(["x-amz-security-token"] if session else [])}
        if self.headers["x-amz-security-token"] != (session or None) or not required <= set(names.split(";")):
            return None
        parameters = sorted((encoded(name), encoded(value)) for name, value in urllib.parse.parse_qsl(query, keep_blank_values=True))
        canonical = [
            self.command,
            # All services but S3 encode the path a second time.
            urllib.parse.quote(path),
            "&".join(map("=".join, parameters)),
            "".join(f"{name}:{' '.join(self.headers[name].split())}\n" for name in names.split(";")),
            names,
            hashlib.sha256(body).hexdigest(),
        ]
        text = ["AWS4-HMAC-SHA256", self.headers["x-amz-date"], scope, hashlib.sha256("\n".join(canonical).encode()).hexdigest()]
        digest = f"AWS4{secret}".encode()
        for part in [*scope.split("/"), "\n".join(text)]:
            digest = hmac.digest(digest, part.encode(), "sha256")
        _, region, service, _ = scope.split("/")
        return Signed(key, region, service, self.path) if digest.hex() == signature else None

    def respond(self, status: int, body: bytes, content_type: str = "application/json") -> None:
        self.send_response(status)
        self.send_header("content-type", content_type)
        self.send_header("content-length", str(len(body)))
        self.send_header("connection", "close")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *arguments: object) -> None:
        pass


def encoded(text: str) -> str:
    return urllib.parse.quote(text, safe="")
