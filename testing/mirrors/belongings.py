"""Groups without members, queues, schemas and ACLs follow a source, move by hand, and are free after a forced promotion."""

import base64
import contextlib
import http.server
import json
import pathlib
import re
import threading
import urllib.error
from collections.abc import Iterator
from typing import Any

import clusters
from failover import Load, assert_refused, status, wait_for_copy
from harness.servers import Cluster, Server
from harness.waiting import wait_for

TOPIC, DEAD_LETTERS = "owned-orders", "dead.letter.topic"
QUEUE_CONFIG = {"order": "partition", "lease.ms": 9_000, DEAD_LETTERS: "dead"}
LOGIN = "mirror:secret"
GROUP, QUEUE, SUBJECT = "/v1/groups/owned-billing/offsets", "/v1/queues/owned-jobs", "/registry/subjects/owned-value/versions"


def refusal(server: Server, path: str, body: object) -> str:
    try:
        server.call("POST", path, body)
    except urllib.error.HTTPError as error:
        return error.read().decode()
    return ""


def commit(offset: int) -> object:
    return {"offsets": [{"topic": TOPIC, "partition": 0, "offset": offset, "metadata": f"at {offset}"}]}


def is_at(server: Server, offset: int) -> bool:
    return [(one["offset"], one["metadata"]) for one in server.call("GET", GROUP)["offsets"]] == [(offset, f"at {offset}")]


def acl(principal: str, name: str, operation: str = "read", permission: str = "allow", pattern: str = "literal") -> dict[str, str]:
    resource = {"resource_type": "topic", "pattern": pattern, "name": name}
    return resource | {"principal": f"User:{principal}", "operation": operation, "permission": permission}


def record(name: str, kind: str) -> dict[str, Any]:
    return {"schema": json.dumps({"type": "record", "name": name, "fields": [{"name": "a", "type": kind}]})}


def foreign(old: Server, path: str) -> bytes:
    """The answer of a registry that calculates other GUIDs."""
    return re.sub(r'"guid": "\w{8}', '"guid": "00000000', json.dumps(old.call("GET", path))).encode()


@contextlib.contextmanager
def foreign_registry(old: Server) -> Iterator[dict[str, str]]:
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            assert self.headers["authorization"] == f"Basic {base64.b64encode(LOGIN.encode()).decode()}"
            body = b'["."]' if self.path.endswith("/contexts") else foreign(old, self.path)
            self.wfile.write(b"HTTP/1.0 200 OK\r\ncontent-length: %d\r\n\r\n%s" % (len(body), body))

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield {"schema.registry.url": f"http://127.0.0.1:{server.server_port}/registry", "basic.auth.user.info": LOGIN}
        server.shutdown()


def move_groups(old: Server, new: Cluster) -> None:
    here = new.frontends[0]
    wait_for("copy of the group", lambda: is_at(here, 3))
    assert "active at the source" in refusal(here, GROUP, commit(9))
    wait_for("advice", lambda: any("mirror take" in problem for problem in status(new, "old")["problems"]))
    old.call("POST", GROUP, commit(4))
    new.carnax("mirror", "take", "old", "owned-billing")
    assert is_at(here, 4)
    here.call("POST", GROUP, commit(6))
    new.carnax("mirror", "return", "old", "owned-billing")
    assert is_at(old, 6) and refusal(here, GROUP, commit(9))
    assert_refused(new, "not among the --groups", "mirror", "take", "old", "other")

    assert "active at the source" in refusal(here, f"{QUEUE}/receive", {})
    old.call("PUT", QUEUE, {"topics": [TOPIC], "config": QUEUE_CONFIG | {"backoff.ms": 7}})
    done = old.call("POST", f"{QUEUE}/receive", {"max": 4})["messages"]
    old.call("POST", f"{QUEUE}/settle", {"ack": [message["receipt"] for message in done]})
    new.carnax("mirror", "take", "old", "owned-jobs")
    assert done and here.call("GET", QUEUE)["backlog"] == 30 - len(done) and not refusal(here, f"{QUEUE}/receive", {})
    copied, original = here.call("GET", QUEUE)["config"], old.call("GET", QUEUE)["config"]
    assert copied == original | {DEAD_LETTERS: ""}, (copied, original)


def run(programs: pathlib.Path, source: clusters.Source, _short: bool) -> None:
    if source.cluster is None:
        print("belongings: left out, because it needs the HTTP API of its source")
        return
    old = source.cluster.frontends[0]
    source.cluster.carnax("topic", "create", TOPIC, "--partitions", "3")
    Load(source.settings, TOPIC).write(30)
    source.cluster.carnax("topic", "create", "dead")
    old.call("POST", GROUP, commit(3))
    old.call("PUT", QUEUE, {"topics": [TOPIC], "start": "earliest", "config": QUEUE_CONFIG})
    old.call("POST", "/registry/subjects/owned-z/versions", record("Part", "int"))
    old.call("POST", SUBJECT, record("Order", "int"))
    old.call("DELETE", f"{SUBJECT}/1")
    order = record("Order", "Part") | {"references": [{"name": "Part", "subject": "owned-z", "version": 1}]}
    last = old.call("POST", SUBJECT, order)
    old.call("PUT", "/registry/config/owned-value", {"compatibility": "NONE"})
    wide, denied, local = acl("a", "*"), acl("b", "own", "write", "deny", "prefixed"), acl("c", TOPIC)
    old.call("POST", "/v1/acls", {"add": [wide, denied, acl("a", "salaries")]})
    with foreign_registry(old) as registry, clusters.destination(programs, {"old": source.settings | registry}) as new:
        here = new.frontends[0]
        here.call("POST", "/v1/acls", {"add": [local]})
        new.carnax("mirror", "create", "old", "--topics", TOPIC, "--groups", "owned-*", "--acls")
        wait_for_copy(new, "old", TOPIC)
        rows = [acl("a", TOPIC), acl("b", TOPIC, "write", "deny"), local]
        wait_for("copy of ACLs", lambda: here.call("GET", "/v1/acls")["acls"] == rows)
        old.call("POST", "/v1/acls", {"remove": [wide]})
        paths = ["/registry/schemas?deleted=true", "/registry/schemas", f"{SUBJECT}/2", "/registry/config/owned-value"]
        wait_for("copy of schemas", lambda: all(here.call("GET", path) == json.loads(foreign(old, path)) for path in paths))
        guid = json.loads(foreign(old, f"{SUBJECT}/2"))["guid"]
        assert guid != last["guid"] and here.call("GET", f"/registry/schemas/guids/{guid}")["id"] == last["id"]
        assert here.call("POST", SUBJECT, order) == last | {"guid": guid}, "a serializer registers its schema again"
        assert "follows mirror old" in refusal(here, SUBJECT, record("New", "int"))
        move_groups(old, new)
        wait_for("removal of an ACL", lambda: here.call("GET", "/v1/acls")["acls"] == rows[1:])
        here.call("POST", "/v1/acls", {"remove": [local]})
        new.carnax("topic", "create", "dead")
        here.call("PUT", QUEUE, {"topics": [TOPIC], "config": QUEUE_CONFIG | {"backoff.ms": 7}})
        new.carnax("mirror", "verify", "old")

        new.carnax("mirror", "promote", "old", "--force", "--yes")
        here.call("POST", GROUP, commit(9))
        assert here.call("POST", SUBJECT, record("New", "int"))["id"] == last["id"] + 10_001
