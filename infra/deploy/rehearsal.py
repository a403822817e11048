"""Tries the declarations and the credentials on temporary servers. The real cluster could refuse them only after the apply."""

import contextlib
import dataclasses
import http.server
import secrets
import socket
import socketserver
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path

import declarations
from commands import CommandLine, Failure, step
from manifest import Manifest
from record import Record


def rehearse(program: Path, manifest: Manifest, environment: Mapping[str, str]) -> None:
    check_credentials(program, environment)
    if declarations.AUDIT in manifest.all_topics():
        step(f"warning: declarations not checked before the apply: only the real cluster has the topic {declarations.AUDIT}")
        return

    # The real cluster may allow more partitions.
    topics = {name: dataclasses.replace(topic, partitions=topic.partitions and min(topic.partitions, 1)) for name, topic in manifest.topics.items()}
    with temporary_server(program) as carnax:
        outputs = {
            "worker_principals": {name: f"User:{name}" for name in manifest.workers},
            "wakeup_queues": {name: {"url": f"{carnax.endpoint}/000000000000/{name}"} for name in [*manifest.workers, *manifest.wakeups]},
        }
        try:
            declarations.declare(carnax, dataclasses.replace(manifest, topics=topics), outputs, Record(None, lambda _: None), lambda *_: None)
        except Failure as failure:
            raise Failure(f"invalid declaration: {failure}") from None


def check_credentials(program: Path, environment: Mapping[str, str]) -> None:
    """The AWS command line knows sources of credentials that `carnax` may not. A signed request shows that it has found some."""
    signed = threading.Event()

    class Listener(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if self.headers.get("Authorization", "").startswith("AWS4-"):
                signed.set()
            self.send_response_only(400)
            self.end_headers()

    direct = ",".join(filter(None, [environment.get("NO_PROXY"), environment.get("no_proxy"), "127.0.0.1"]))
    with socketserver.TCPServer(("127.0.0.1", 0), Listener) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        carnax = CommandLine(program, f"http://127.0.0.1:{server.server_address[1]}", {**environment, "NO_PROXY": direct, "no_proxy": direct})
        try:
            carnax.text("topic", "list", "--sign=aws", "--timeout=30", "--connect-timeout=30")
        except Failure as failure:
            if not signed.is_set():
                advice = 'sign in again, or run `eval "$(aws configure export-credentials --format env)"`'
                raise Failure(f"carnax cannot use the AWS credentials: {advice}\n{failure}") from None
        finally:
            server.shutdown()


@contextlib.contextmanager
def temporary_server(program: Path) -> Iterator[CommandLine]:
    """It requires a token, because an open server stores no ACLs."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
    token = f"carnax_rehearsal_{secrets.token_hex(16)}"
    carnax = CommandLine(program, f"http://{address}", {"AWS_EC2_METADATA_DISABLED": "true", "CARNAX_ADMIN_TOKEN": token}, token)
    command = [str(program), "dev", f"--listen={address}", "--kafka-listen=127.0.0.1:0"]
    with (
        tempfile.TemporaryDirectory() as folder,
        Path(folder, "log").open("w") as log,
        subprocess.Popen(command, cwd=folder, env=carnax.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as server,
    ):
        try:
            try:
                carnax.text("topic", "list", "--connect-timeout=60")
            except Failure as failure:
                raise Failure(f"failed to start a temporary server: {failure}\n{Path(log.name).read_text()}") from None
            yield carnax
        finally:
            server.kill()
