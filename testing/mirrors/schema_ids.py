"""A copied record is decoded with the schema of its source or not at all, and its table waits for that schema."""

import base64
import json
import pathlib
import urllib.error
from typing import Any

import clusters
from differences import create, with_registry
from failover import assert_refused, status, wait_for_copy
from harness.servers import Cluster, Server
from harness.waiting import wait_for

TABLE = {"table.mode": "columns", "table.interval.ms": "1000"}


def register(server: Server, subject: str, field: str) -> int:
    schema = {"type": "record", "name": "Row", "fields": [{"name": field, "type": "int"}]}
    return int(server.call("POST", f"/registry/subjects/{subject}/versions", {"schema": json.dumps(schema)})["id"])


def write(server: Server, topic: str, schema_id: int) -> None:
    """The number 20 in Avro."""
    value = base64.b64encode(b"\0" + schema_id.to_bytes(4) + b"\x28").decode()
    server.call("POST", f"/v1/topics/{topic}/records", {"records": [{"value_base64": value}]})


def decoded(server: Server, topic: str) -> str:
    return json.dumps(server.call("GET", f"/v1/topics/{topic}/partitions/0/records?offset=0&encoding=schema")["records"])


def rows(server: Server, topic: str) -> list[Any]:
    try:
        table = server.call("GET", f"/v1/tables/{topic}/rows")
    except urllib.error.HTTPError:
        return []
    return [dict(zip([column["name"] for column in table["columns"]], row, strict=True)) for row in table["rows"]]


def without_registry(old: Server, new: Cluster, first: int) -> None:
    """One own schema is older than the mirror, and has the id of the copied record."""
    here = new.frontends[0]
    assert register(here, "people-value", "age") == first
    assert_refused(new, "the id belongs to another schema here", "mirror", "create", "old", "--topics", "refunds")
    new.carnax("mirror", "create", "plain", "--topics", "refunds")
    wait_for_copy(new, "plain", "refunds")
    assert "age" not in decoded(here, "refunds")
    assert register(here, "pets-value", "legs") != register(old, "later-value", "later")


def late_schema(source: clusters.Source, old: Server, new: Cluster) -> None:
    """The mirror cannot reach the registry while it copies a record with a new schema."""
    here = new.frontends[0]
    clusters.describe(new, "old", with_registry(source) | {"basic.auth.user.info": "token:wrong"})
    wait_for("refused import", lambda: any("schemas" in problem for problem in status(new, "old")["problems"]))
    create(old, "late", 0, TABLE)
    write(old, "late", register(old, "late-value", "amount"))
    wait_for_copy(new, "old", "late")
    wait_for("first export", lambda: rows(here, "late") or "wait for a schema" in here.log.read_text())
    clusters.describe(new, "old", with_registry(source))
    exported = wait_for("export", lambda: rows(here, "late"))
    assert exported[0].get("amount") == 20, exported

    # The source lacks this schema too, so the export goes on.
    write(old, "late", 999)
    wait_for("row with an unknown schema", lambda: len(rows(here, "late")) == 2)


def run(programs: pathlib.Path, _source: clusters.Source, _short: bool) -> None:
    with clusters.carnax(programs, 1) as source:
        assert source.cluster is not None
        old, sources = source.cluster.frontends[0], {"old": with_registry(source), "plain": source.settings}
        create(old, "refunds", 0)
        first = register(old, "refunds-value", "refund")
        write(old, "refunds", first)
        with clusters.destination(programs, sources) as new:
            without_registry(old, new, first)
        with clusters.destination(programs, sources) as new:
            here = new.frontends[0]
            new.carnax("mirror", "create", "old", "--topics", "*")
            wait_for("schema", lambda: "refund" in decoded(here, "refunds"))
            late_schema(source, old, new)
            new.carnax("mirror", "promote", "old", "--writers-stopped", "--yes")
            assert register(here, "people-value", "age") != register(old, "last-value", "last")
