"""Goal: `carnax table compare` lists exactly the rows that differ, whatever the settings of the database.

Method: the test writes Debezium's events itself, so it can choose the differences.
"""

import contextlib
import itertools
import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import psycopg

from deployment import Deployment
from engines import DuckDB
from harness.postgres import POSTGRES_PORT, postgres

POSITIONS = itertools.count(1)


@dataclass(frozen=True)
class Source:
    """Each table has the columns `id` and `a`."""

    deployment: Deployment
    database: psycopg.Connection[Any]
    duckdb: DuckDB

    def create(self, table: str, kind: str, rows: str) -> None:
        self.database.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, a {kind}); INSERT INTO {table} VALUES {rows}")

    def send(self, topic: str, table: str, kind: str, rows: dict[int, Any]) -> None:
        """Appends and exports the rows of an incremental snapshot. `kind` is a type of Connect."""
        after = {"field": "after", "type": "struct", "fields": [{"field": "id", "type": "int32"}, {"field": "a", "type": kind, "optional": True}]}
        schema = {"type": "struct", "name": f"{topic}.Envelope", "fields": [after, {"field": "op", "type": "string"}]}
        source = {"connector": "postgresql", "name": "shop", "schema": "public", "table": table, "snapshot": "incremental"}
        for key, value in rows.items():
            payload = {"op": "r", "after": {"id": key, "a": value}, "source": source, "ts_us": next(POSITIONS)}
            self.deployment.append(topic, [{"key": json.dumps({"id": key}), "value": {"schema": schema, "payload": payload}}])
        self.deployment.load(topic)

    @contextlib.contextmanager
    def topic(self, name: str) -> Iterator[str]:
        self.deployment.carnax("topic", "create", name, "--partitions=1", "--config=table.mode=cdc")
        yield name
        self.deployment.carnax("table", "drop", name, "--yes")

    def expect_differences(self, topic: str, expected: list[int]) -> None:
        self.duckdb.connection.execute(self.deployment.cluster.carnax("table", "compare", topic))
        listed = self.duckdb.connection.execute("SELECT (key ->> 'id')::INT, in_source, in_table FROM compare_differences ORDER BY 1").fetchall()
        assert [row[0] for row in listed] == expected, f"{topic}: expected differences in {expected}, actual {listed}"


def comparisons(deployment: Deployment) -> str:
    with running(deployment) as source:
        for check in [floats, ranges, json_nulls, split_columns]:
            with source.topic(check.__name__) as topic:
                check(source, topic)
    return "exactly the different rows are listed"


@contextlib.contextmanager
def running(deployment: Deployment) -> Iterator[Source]:
    host = deployment.cluster.store.address
    address = f"host={host} port={POSTGRES_PORT} user=postgres dbname=postgres"
    with postgres(host, deployment.cluster.folder / "compared-postgres.log"), psycopg.connect(address, autocommit=True) as database:
        for setting in ["extra_float_digits = 0", "DateStyle = 'SQL, DMY'", "TimeZone = 'Asia/Kolkata'"]:
            database.execute(f"ALTER DATABASE postgres SET {setting}")
        duckdb = DuckDB(deployment.access)
        duckdb.load("postgres_scanner")
        with duckdb.connection:
            duckdb.connection.execute(f"ATTACH '{address}' AS source (TYPE postgres, READ_ONLY)")
            yield Source(deployment, database, duckdb)


def floats(source: Source, topic: str) -> None:
    source.create(topic, "float8", "(1, 0.30000000000000004), (2, 0.30000000000000004)")
    source.send(topic, topic, "double", {1: 0.30000000000000004, 2: 0.3})
    source.expect_differences(topic, [2])


def ranges(source: Source, topic: str) -> None:
    source.create(topic, "daterange", "(1, '[2026-01-02,)'), (2, '[2026-01-02,)')")
    source.send(topic, topic, "string", {1: "[2026-01-02,)", 2: "[2026-02-01,)"})
    source.expect_differences(topic, [2])


def json_nulls(source: Source, topic: str) -> None:
    source.create(topic, "jsonb", "(1, 'null'), (2, NULL), (3, 'null'), (4, NULL)")
    source.send(topic, topic, "string", {1: "null", 2: None, 3: None, 4: "null"})
    source.expect_differences(topic, [3, 4])


def split_columns(source: Source, topic: str) -> None:
    """Queries of `a` miss the value in `a_string`. That column stays after the source has got one type."""
    source.create("numbers", "int", "(1, 7)")
    source.create("texts", "text", "(2, 'x')")
    source.send(topic, "numbers", "int32", {1: 7})
    source.send(topic, "texts", "string", {2: "x"})
    source.expect_differences(topic, [2])

    source.database.execute("ALTER TABLE texts ALTER a TYPE int USING 8")
    source.send(topic, "texts", "int32", {2: 8})
    source.expect_differences(topic, [])
