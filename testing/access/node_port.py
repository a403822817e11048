"""Without TLS, only the servers of a cluster may use its nodes, and only their owner may read their files."""

import contextlib
import pathlib
import socket
import stat
from collections.abc import Mapping

from expected import PUBLIC_CALLS
from findings import Kind
from harness.servers import NODE_PORT, REQUEST_SECONDS, Cluster, Server
from harness.waiting import wait_for
from setting import ADMIN_GRANTS, FOREIGN_NAME, OTHER_ORIGIN, Trial, anonymous

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, GOAWAY = 0, 1, 3, 4, 7
END_STREAM, END_HEADERS = 1, 4
# The header `grpc-status` with UNAVAILABLE, in the Huffman code of HPACK.
REFUSAL = bytes.fromhex("88 9acac8b21234da8f 82 0b5f")


def check_calls(trial: Trial, phase: str, node: Server, tokens: Mapping[str, str]) -> None:
    """`tokens` has the header `authorization` of further callers. No token stands for the cluster's key."""
    callers = {
        "anonymous": {},
        "page of a foreign host": {":authority": FOREIGN_NAME, "origin": OTHER_ORIGIN},
        "caller that claims to be relayed": {"carnax-relayed": "1"},
        "caller that claims an old level": {"carnax-level": "16"},
        **{name: {"authorization": token} for name, token in tokens.items()},
    }
    for caller, headers in callers.items():
        for name in trial.sweeper.calls:
            trial.sweeper.count += 1
            is_allowed = not is_refused(node, name, {"carnax-level": "1000", **headers})
            trial.findings.check(not is_allowed or name in PUBLIC_CALLS, Kind.NODE, f"{phase}, {caller}: {node.name} accepts the call {name}")


def is_refused(node: Server, name: str, headers: Mapping[str, str]) -> bool:
    """Sends an empty message, which a handler cannot execute. Each call has its own connection, so that no header refers to an earlier one."""
    fields = {":method": "POST", ":scheme": "http", ":path": f"/carnax.v1/{name}", ":authority": node.address, "content-type": "application/grpc"}
    block = b"".join(b"\0" + literal(key) + literal(value) for key, value in {**fields, "te": "trailers", **headers}.items())
    request = PREFACE + frame(SETTINGS, 0, 0, b"") + frame(HEADERS, END_HEADERS, 1, block) + frame(DATA, END_STREAM, 1, bytes(5))

    with socket.create_connection((node.address, NODE_PORT), REQUEST_SECONDS) as connection, connection.makefile("rb") as reader:
        with contextlib.suppress(ConnectionError):
            connection.sendall(request)
            while len(head := reader.read(9)) == 9:
                payload = reader.read(int.from_bytes(head[:3]))
                if head[3] == HEADERS:
                    return REFUSAL in payload
                assert head[3] not in (RST_STREAM, GOAWAY), f"{node.name} could not parse the call {name}"
    return True


def literal(text: str) -> bytes:
    assert len(text) < 127
    return bytes([len(text)]) + text.encode()


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


def check_foreign_frontend(trial: Trial, cluster: Cluster) -> None:
    """A frontend that knows only the addresses of the nodes must fail its requests."""
    bucket = cluster.folder / "other-objects"
    bucket.mkdir()
    stranger = cluster.add_frontend("stranger", "--access", "open")
    stranger.settings["CARNAX_OBJECT_STORE"] = f"file://{bucket}"

    stranger.start()
    status = wait_for("response of a frontend with another bucket", lambda: anonymous().http(stranger, "POST", "/v1/tokens", ADMIN_GRANTS)[0])
    stranger.kill()
    cluster.servers.remove(stranger)
    trial.findings.check(status >= 400, Kind.NODE, "a frontend with another bucket has created an administrator")


def check_folder(trial: Trial, folder: pathlib.Path) -> None:
    mode = stat.S_IMODE(folder.stat().st_mode)
    trial.findings.check(mode & 0o077 == 0, Kind.NODE, f"the new folder {folder.name} has the mode {mode:o}")
