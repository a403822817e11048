"""Sources as Java's files describe them, and as other products behave. A gateway and a proxy make a Carnax cluster play them."""

import contextlib
import http.server
import json
import pathlib
import threading
import urllib.error
from collections.abc import Callable, Iterator
from typing import Any

import clusters
import java_files
import msk
from failover import Load, address, read, wait_for_copy
from gateway import EVENT_HUBS, Gateway
from harness.servers import Cluster, Server
from harness.waiting import wait_for
from logins import check

SUBJECT = "/registry/subjects/a%2Fb-value/versions"


@contextlib.contextmanager
def registry(answer: Callable[[str], Any]) -> Iterator[str]:
    """`None` is status 404."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = answer(self.path)
            self.send_response_only(404 if body is None else 200)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def redpanda(old: Server, path: str) -> Any:
    with contextlib.suppress(urllib.error.HTTPError):
        return old.call("GET", f"/registry{path}") if path.startswith(("/subjects", "/config")) else None
    return None


def confluent(new: Cluster, settings: clusters.Settings) -> None:
    version = {"subject": "people-value", "version": 1, "id": 900, "schema": '"int"', "ruleSet": {"domainRules": []}, "metadata": None}
    versions = [version, version | {"subject": ":.eu:people-value", "metadata": {"properties": {"owner": "a"}}}]
    with registry(lambda path: [".", ".eu"] if path.endswith("/contexts") else versions) as url:
        output = check(new, settings | {"schema.registry.url": f"{url},http://127.0.0.1:1"})
        assert "other schema contexts are not copied" in output and ".eu" in output and "metadata of schemas" not in output, output
        version["ruleSet"] = {"domainRules": [{"name": "encrypt", "type": "ENCRYPT"}]}
        assert "people-value version 1" in check(new, settings | {"schema.registry.url": url}, "rules are not copied")
        del versions[0]
        output = check(new, settings | {"schema.registry.url": f"{url}/contexts/.eu"})
        assert "has 1 versions" in output and "metadata of schemas is not copied" in output and ".eu" not in output, output
    with registry(lambda _: None) as url:
        check(new, settings | {"schema.registry.url": url}, "no list at /schemas or /subjects")


def move(old: Cluster, new: Cluster, gateway: Gateway) -> None:
    """With the request versions and the login of Event Hubs, and a registry that has only the routes of Redpanda's."""
    there, here, offsets = old.frontends[0], new.frontends[0], "/v1/groups/billing/offsets"
    old.carnax("topic", "create", "events", "--partitions", "3")
    records = Load(address(old), "events").write(30)
    there.call("POST", offsets, {"offsets": [{"topic": "events", "partition": 0, "offset": 4}]})
    there.call("POST", SUBJECT, {"schema": '"int"'})
    there.call("POST", SUBJECT, {"schema": '"long"'})
    there.call("DELETE", f"{SUBJECT}/1")
    secret = f"Endpoint=sb://hub.test/;SharedAccessKeyName=mirror;SharedAccessKey={clusters.PASSWORD}="
    gateway.accepts = f"\0$ConnectionString\0{secret}".encode().__eq__
    settings = {"bootstrap.servers": gateway.address, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
    settings["sasl.jaas.config"] = f'{java_files.MODULE} required username="$ConnectionString" password="{secret}";'
    gateway.versions = EVENT_HUBS | {"SaslHandshake": (0, 0)}
    check(new, settings, "lacks SaslHandshake version 1")
    gateway.versions = EVENT_HUBS
    output = check(new, settings)
    assert "copies keep all records" in output and "--writers-stopped" in output, output
    confluent(new, settings)

    with registry(lambda path: redpanda(there, path)) as url:
        clusters.describe(new, "hub", settings | {"schema.registry.url": url})
        new.carnax("mirror", "create", "hub", "--topics", "events", "--groups", "billing", "--forward")
        wait_for_copy(new, "hub", "events")
        forwarded = Load(address(new), "events").write(30)
        wait_for_copy(new, "hub", "events")
        assert len(forwarded) == 30 and read(new, "events") == read(old, "events") == records | forwarded
        assert here.call("GET", "/v1/topics/events")["config"]["retention.ms"] == "-1"
        for path in ["/registry/schemas?deleted=true", "/registry/schemas"]:
            wait_for("copy of schemas", lambda: here.call("GET", path) == there.call("GET", path))  # noqa: B023
        new.carnax("mirror", "take", "hub", "billing")
        assert [one["offset"] for one in here.call("GET", offsets)["offsets"]] == [4]
        here.call("POST", offsets, {"offsets": [{"topic": "events", "partition": 0, "offset": 6}]})
        new.carnax("mirror", "return", "hub", "billing")
        assert [one["offset"] for one in there.call("GET", offsets)["offsets"]] == [6]
        wait_for("promotion", lambda: clusters.attempt(new, "mirror", "promote", "hub", "--writers-stopped", "--yes")[0] == 0)
    assert min(offset for _, offset in Load(address(new), "events").write(3)) == 20
    assert gateway.called == EVENT_HUBS.keys(), gateway.called


def run(programs: pathlib.Path, _source: clusters.Source, short: bool) -> None:
    with (
        clusters.destination(programs, {}) as old,
        clusters.prepared(programs, 1, has_tokens=False) as new,
        Gateway(old.bootstrap_servers()) as gateway,
        http.server.ThreadingHTTPServer(("127.0.0.1", 0), msk.Sts) as sts,
    ):
        msk.prepare(new, sts)
        new.start(store_options=new.folder_store())
        old.carnax("topic", "create", "logins", "--partitions", "2")
        java_files.syntax(new, gateway, 10 if short else 200)
        java_files.stores(new, gateway, short)
        msk.run(new, gateway)
        move(old, new, gateway)
        gateway.shutdown()
        sts.shutdown()
