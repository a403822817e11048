"""PostgreSQL as a source. Each seed has a schema."""

import contextlib
import json
from typing import Any

import psycopg

from differential import guide, postgres_kinds
from differential.kinds import Kind
from differential.relational import Column, Table
from differential.source import NUMBER, Seed, Source
from differential.values import Row
from harness.postgres import POSTGRES_PORT, postgres
from harness.servers import Cluster
from harness.waiting import wait_for

PARTITIONS = 3
# Debezium has a placeholder for an unchanged large value of these arrays. It sends null for the others.
MARKED_ARRAYS = {"text[]", "char(4)[]", "varchar(10)[]", "json[]", "jsonb[]", "bytea[]", "int[]", "bigint[]", "uuid[]"}


class Postgres(Source):
    connector_class = "io.debezium.connector.postgresql.PostgresConnector"
    marks = "public.marks"

    def __init__(self, cluster: Cluster, cleanup: contextlib.ExitStack) -> None:
        host = cluster.store.address
        cleanup.enter_context(postgres(host, cluster.folder / "postgres.log"))
        with psycopg.connect(host=host, port=POSTGRES_PORT, user="postgres", autocommit=True) as first:
            for statement in ["CREATE DATABASE shop", "ALTER SYSTEM SET fsync = off", "SELECT pg_reload_conf()"]:
                first.execute(statement)
        self.connection = cleanup.enter_context(psycopg.connect(host=host, port=POSTGRES_PORT, user="postgres", dbname="shop", autocommit=True))
        self.connection.execute(f"{postgres_kinds.DEFINITIONS} {guide.signal_table()} CREATE TABLE marks (id serial PRIMARY KEY)")
        self.connection.execute("SET TimeZone = 'UTC'; SET IntervalStyle = 'iso_8601'")
        self.address = {"database.hostname": host, "database.port": str(POSTGRES_PORT), "database.user": "postgres"}

    def seed(self, number: int) -> Seed:
        return PostgresTable(self, number)

    def texts(self, query: str) -> list[list[str | None]]:
        """Returns the output of the database, which Python's types could not hold."""
        result = self.connection.execute(query).pgresult
        assert result is not None
        rows = [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
        return [[None if value is None else value.decode() for value in row] for row in rows]

    def mark(self) -> int:
        [[position]] = self.texts("SELECT pg_current_wal_insert_lsn() - '0/0'")
        self.connection.execute("INSERT INTO marks DEFAULT VALUES")
        return int(str(position))

    def position(self, offset: dict[str, Any]) -> int:
        return int(offset["lsn"])

    def signal(self, data: dict[str, Any]) -> None:
        self.connection.execute("INSERT INTO debezium_signal VALUES (gen_random_uuid(), 'execute-snapshot', %s)", [json.dumps(data)])

    def forget_connector(self) -> None:
        wait_for("end of the replication", lambda: not self.texts("SELECT FROM pg_replication_slots WHERE active"))
        self.connection.execute("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")


class PostgresTable(Table):
    kinds, integer, long, text = postgres_kinds.KINDS, postgres_kinds.INT, postgres_kinds.BIGINT, postgres_kinds.TEXT

    def __init__(self, source: Postgres, number: int) -> None:
        super().__init__("postgres", number)
        # The guide routes the partitions of `sales`.
        self.source, self.table = source, "sales" if self.is_partitioned else "orders"
        self.name = f"seed{number}.{self.table}"
        self.topic = f"shop.{self.name}"
        self.has_old_values = not self.has_key or self.rng.random() < 0.3

    def create(self) -> None:
        self.run(f"CREATE SCHEMA seed{self.number}")
        while self.run(f"CREATE TABLE {self.name} ({self.layout()}){' PARTITION BY HASH (id)' if self.is_partitioned else ''}") is None:
            pass
        partitions = [f"{self.name}_{index}" for index in range(PARTITIONS) if self.is_partitioned]
        for index, partition in enumerate(partitions):
            self.run(f"CREATE TABLE {partition} PARTITION OF {self.name} FOR VALUES WITH (MODULUS {PARTITIONS}, REMAINDER {index})")
        self.sources = partitions or [self.name]
        for table in self.sources if self.has_old_values else []:
            self.run(f"ALTER TABLE {table} REPLICA IDENTITY FULL")

    def execute(self, statement: str) -> int | None:
        try:
            return self.source.connection.execute(statement).rowcount
        except (psycopg.DataError, psycopg.IntegrityError, psycopg.errors.CannotCoerce, psycopg.errors.FeatureNotSupported):
            return None

    def change(self, statement: str) -> bool:
        is_changed = super().change(statement)
        if is_changed and statement.startswith("UPDATE") and self.has_large_values and not self.has_old_values:
            for column in self.columns:
                if column.kind.sql.endswith("[]") and column.kind.sql not in MARKED_ARRAYS:
                    self.unseen.columns[column.name] = "large arrays and numbers that an update leaves unchanged"
        return is_changed

    def quoted(self, name: str) -> str:
        return f'"{name}"'

    def literal(self, value: object) -> str:
        return "'" + str(value).replace("'", "''") + "'"

    def output(self, kind: Kind, literal: str) -> object:
        with contextlib.suppress(psycopg.DataError):
            return kind.parse(self.source.texts(f"SELECT {literal}::{kind.sql}")[0][0])
        return None

    def rows(self) -> list[Row]:
        return [
            {column.name: None if text is None else column.kind.parse(text) for column, text in zip(self.columns, row, strict=True)}
            for row in self.source.texts(f"SELECT * FROM {self.name}")
        ]

    def truncate_partition(self, may_hide: bool) -> None:
        self.run(f"TRUNCATE {self.name}_{self.rng.randrange(PARTITIONS)}")

    def may_update_key(self, may_hide: bool) -> bool:
        """The guide asks for the old values of a table whose keys change and that has large values."""
        return may_hide or self.has_old_values or not self.has_large_values

    def conversion(self, column: Column, kind: Kind) -> str:
        return f'ALTER "{column.name}" DROP DEFAULT, ALTER "{column.name}" TYPE {kind.sql} USING "{column.name}"::{kind.sql}'

    def rewrite(self) -> None:
        """Changes the values of a column, but not its type."""
        column = self.rng.choice(self.others())
        if self.alter(f'ALTER "{column.name}" TYPE {column.kind.sql} USING CASE WHEN {NUMBER} % 2 = 0 THEN "{column.name}" END'):
            self.put(column, Column(column.name, column.kind))

    def drop_key(self) -> str:
        return f"DROP CONSTRAINT {self.table}_pkey"
