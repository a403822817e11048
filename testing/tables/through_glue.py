"""Goal: engines that find a table in Glue, and never ask our catalog, return its rows, now and at past moments.

Method: `carnax table publish` writes to moto's Glue. The cluster starts with the servers of version 0.5. Entries for its files are made by hand,
to show that the checks find what is wrong with them.
"""

import argparse
import contextlib
import datetime
import itertools
import os
import pathlib
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

import pyiceberg.catalog
from trino.exceptions import TrinoQueryError

import deployment
import trino_server
from deployment import SAMPLE, Deployment
from engines import REGION, Row, comparable, quoted
from harness import moto_glue
from harness.waiting import wait_for
from snapshots import now_ms

DATABASE = "shop"
IDLE, PAUSED, EVENTS, PEOPLE = "idle", "paused", "shop.Order-Events", "people"
ENTRIES = {IDLE: "idle", PAUSED: "paused", EVENTS: "shop_order_events", PEOPLE: "people"}
# More than a merge of small files needs.
SMALL_EXPORTS = 9
ERASED = 1


class Reader(Protocol):
    def rows(self, entry: str) -> Sequence[Sequence[Any]]:
        """All columns of the current rows."""

    def numbers_at(self, entry: str, moment_ms: int) -> list[int] | None:
        """The column `number` at a past moment, or None if the table has no snapshot for it."""


class PyIceberg:
    def __init__(self, running: Deployment, glue_url: str) -> None:
        access = running.access
        login = {"client.region": REGION, "client.access-key-id": access.key, "client.secret-access-key": access.secret}
        self.catalog = pyiceberg.catalog.load_catalog("glue", type="glue", **login, **{"glue.endpoint": glue_url, "s3.endpoint": access.store})

    def rows(self, entry: str) -> Sequence[Sequence[Any]]:
        return [list(row.values()) for row in self.catalog.load_table((DATABASE, entry)).scan().to_arrow().to_pylist()]

    def numbers_at(self, entry: str, moment_ms: int) -> list[int] | None:
        table = self.catalog.load_table((DATABASE, entry))
        snapshot = table.snapshot_as_of_timestamp(moment_ms)
        return sorted(table.scan(snapshot_id=snapshot.snapshot_id).to_arrow()["number"].to_pylist()) if snapshot else None


@dataclass(frozen=True)
class Trino:
    client: trino_server.Client

    @staticmethod
    def settings(glue_url: str) -> dict[str, str]:
        glue = {"hive.metastore.glue.region": REGION, "hive.metastore.glue.endpoint-url": glue_url}
        return {"connector.name": "iceberg", "fs.native-s3.enabled": "true", "iceberg.catalog.type": "glue", **glue}

    def rows(self, entry: str) -> Sequence[Sequence[Any]]:
        return self.client.rows(f"SELECT * FROM carnax.{DATABASE}.{quoted(entry)}")

    def numbers_at(self, entry: str, moment_ms: int) -> list[int] | None:
        moment = datetime.datetime.fromtimestamp(0, datetime.UTC) + datetime.timedelta(milliseconds=moment_ms)
        query = f"SELECT number FROM carnax.{DATABASE}.{quoted(entry)} FOR TIMESTAMP AS OF TIMESTAMP '{moment:%F %T}.{moment_ms % 1000:03} UTC'"
        try:
            return sorted(number for (number,) in self.client.rows(query))
        except TrinoQueryError as error:
            if "No version history" in error.message:
                return None
            raise


@dataclass
class Scenario:
    running: Deployment
    glue: Any
    readers: list[Reader]
    # The column `number` of each table, now and at past moments.
    numbers: dict[str, list[int]] = field(default_factory=dict)
    moments: list[tuple[int, dict[str, list[int]]]] = field(default_factory=list)

    def old_files(self) -> str:
        for topic in [IDLE, PAUSED, EVENTS]:
            self.running.create(topic)
            self.append(topic)
        self.note_moment()
        for topic in [IDLE, PAUSED, EVENTS]:
            self.append(topic)
        self.running.carnax("topic", "alter", PAUSED, "--config=table.mode=off", "--yes")
        self.note_moment()

        table = self.running.describe(IDLE)
        entry = {"Name": "by_hand", "TableType": "EXTERNAL_TABLE", "StorageDescriptor": {"Location": table["location"], "Columns": []}}
        entry["Parameters"] = {"table_type": "ICEBERG", "metadata_location": table["metadata_location"]}
        self.glue.create_table(DatabaseName=DATABASE, TableInput=entry)
        moment_ms, then = self.moments[0]
        for reader in self.readers:
            try:
                later = reader.numbers_at("by_hand", moment_ms)
            except TrinoQueryError as error:
                assert "Failed to parse metadata" in error.message or ".metadata.json" in error.message, error
            else:
                assert isinstance(reader, PyIceberg) and later == self.numbers[IDLE] != then[IDLE], later
        self.glue.delete_table(DatabaseName=DATABASE, Name="by_hand")
        return "in the files of version 0.5, time travel shows later rows" + ", and Trino refuses them" * (len(self.readers) > 1)

    def upgrade(self) -> str:
        cluster = self.running.cluster
        self.running.replace_servers()
        refused = cluster.attempt("table", "publish", f"--glue-database={DATABASE}")
        assert refused.returncode and "format of version 0.5" in refused.stderr and not self.versions(), f"an old file is published: {refused}"

        self.running.start_worker()
        # No request loads a table before it is published.
        wait_for("new metadata files", lambda: cluster.attempt("table", "publish", f"--glue-database={DATABASE}").returncode == 0)
        assert self.versions().keys() == {ENTRIES[topic] for topic in self.numbers}, self.versions()
        return self.compare(*self.numbers)

    def appends(self) -> str:
        self.append(EVENTS)
        self.note_moment()
        self.append(EVENTS)
        return self.compare(EVENTS)

    def new_columns(self) -> str:
        self.note_moment()
        self.append(EVENTS, {"City": "Tromsø", "price": 1.5, "tags": ["a", "b"], "address": {"zip": 9008}})
        self.append(EVENTS, {"address": {"zip": 9009, "street": "Storgata"}, "is paid": True})
        return self.compare(EVENTS)

    def merges(self) -> str:
        before = self.running.describe(EVENTS)["files"]
        for _ in range(SMALL_EXPORTS):
            self.append(EVENTS)
        wait_for("merge", lambda: self.running.describe(EVENTS)["files"] < before + SMALL_EXPORTS)
        self.note_moment()
        self.append(EVENTS)
        return self.compare(EVENTS)

    def erasure(self) -> str:
        self.running.carnax("topic", "erase", EVENTS, f"--key={ERASED}", "--yes")
        self.numbers[EVENTS].remove(ERASED)
        wait_for("erasure", lambda: {"number": ERASED} not in self.running.pyiceberg.rows(EVENTS, ["number"]))
        erased = [(moment_ms, then.pop(EVENTS)) for moment_ms, then in self.moments]
        result = self.compare(EVENTS)
        for reader, (moment_ms, then) in itertools.product(self.readers, erased):
            found = reader.numbers_at(ENTRIES[EVENTS], moment_ms)
            assert found in (None, [number for number in then if number != ERASED]), f"{type(reader).__name__} at {moment_ms}: {found}"
        return result

    def keys(self) -> str:
        self.running.create(PEOPLE, "cleanup.policy=compact")
        self.append(PEOPLE, count=20)
        self.publish()
        assert ENTRIES[PEOPLE] not in self.versions(), "a table with keys is published without a request"
        self.note_moment()
        self.running.append(PEOPLE, [{"key": "2", "value": None}, {"key": "3", "value": {"number": 3, "moved": True}}])
        self.numbers[PEOPLE].remove(2)
        assert any(task.delete_files for task in self.running.pyiceberg.table(PEOPLE).scan().plan_files()), "no position deletes"
        self.publish("--keyed")
        return self.compare(PEOPLE)

    def idle(self) -> str:
        before = self.versions()
        for _ in range(3):
            self.publish()
        assert self.versions() == before and before[ENTRIES[IDLE]] == before[ENTRIES[PAUSED]] == 1, (before, self.versions())
        return "no update, and none for the idle tables since their creation"

    def sweep(self) -> str:
        """Afterwards, the entries name no deleted file, and time travel fails or is exact."""
        first = self.running.describe(EVENTS)["metadata_location"]
        self.append(EVENTS)
        with self.running.short_grace():
            wait_for("sweep", lambda: first.removeprefix("s3://") not in self.running.files(first.rpartition("/")[0]), seconds=600)
        moments, self.moments = self.moments, []
        result = self.compare(*self.numbers)
        for reader, (moment_ms, then) in itertools.product(self.readers, moments):
            for topic, numbers in then.items():
                assert reader.numbers_at(ENTRIES[topic], moment_ms) in (None, numbers), f"{type(reader).__name__}, {topic} at {moment_ms}"
        return result

    def drop(self) -> str:
        """Trino has the rights of the cluster in this bucket."""
        (trino,) = (reader for reader in self.readers if isinstance(reader, Trino))
        for topic in self.numbers:
            try:
                trino.client.rows(f"DROP TABLE carnax.{DATABASE}.{ENTRIES[topic]}")
            except TrinoQueryError as error:
                assert error.error_name == "NOT_SUPPORTED", error
            else:
                raise AssertionError(f"Trino has dropped {topic}")
        return f"Trino refuses to drop each table; {self.compare(*self.numbers)}"

    def append(self, topic: str, fields: Row | None = None, count: int = 4) -> None:
        """Also exports the records."""
        numbers = self.numbers.setdefault(topic, [])
        first = max(numbers, default=-1) + 1
        numbers += range(first, first + count)
        self.running.append(topic, [{"key": str(number), "value": {"number": number, **(fields or {})}} for number in numbers[-count:]])
        self.running.load(topic)

    def note_moment(self) -> None:
        # A merge of the log rounds the time of an append up to a second.
        moment_ms = now_ms() + 1000
        wait_for("a later time", lambda: now_ms() > moment_ms)
        self.moments.append((moment_ms, {topic: list(numbers) for topic, numbers in self.numbers.items()}))

    def publish(self, *options: str) -> None:
        self.running.carnax("table", "publish", f"--glue-database={DATABASE}", *options)

    def versions(self) -> dict[str, int]:
        """The number of writes to each entry."""
        names = [entry["Name"] for entry in self.glue.get_tables(DatabaseName=DATABASE)["TableList"]]
        return {name: len(self.glue.get_table_versions(DatabaseName=DATABASE, TableName=name)["TableVersions"]) for name in names}

    def compare(self, *topics: str) -> str:
        """Publishes the tables. Each reader then returns all values of our catalog, and the rows of each past moment."""
        self.publish()
        travels = 0
        for topic in topics:
            rows = self.running.pyiceberg.table(topic).scan().to_arrow().to_pylist()
            assert sorted(row["number"] for row in rows) == self.numbers[topic], f"our catalog, {topic}: {rows}"
            for reader in self.readers:
                where = f"{type(reader).__name__}, {topic}"
                for wanted, row in itertools.zip_longest(*(sorted(map(comparable, each)) for each in [rows, reader.rows(ENTRIES[topic])])):
                    assert row == wanted, f"{where}: expected {wanted}, actual {row}"
                for moment_ms, numbers in ((moment_ms, then[topic]) for moment_ms, then in self.moments if topic in then):
                    actual = reader.numbers_at(ENTRIES[topic], moment_ms)
                    assert actual == numbers, f"{where} at {moment_ms}: expected {numbers}, actual {actual}"
                    travels += 1
        return f"{sum(len(self.numbers[topic]) for topic in topics)} rows are equal, and {travels} queries of the past are exact"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("released", type=pathlib.Path, help="folder with the servers of version 0.5")
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    parser.add_argument("--short", action="store_true", help="without Trino, and without waiting for a sweep")
    arguments = parser.parse_args()
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull)

    with contextlib.ExitStack() as stack:
        programs = arguments.programs.resolve()
        running = stack.enter_context(deployment.running(programs, SAMPLE, is_short=True, released=arguments.released.resolve()))
        glue = stack.enter_context(moto_glue.running(REGION, DATABASE))
        url = running.cluster.settings["AWS_ENDPOINT_URL_GLUE"] = glue.meta.endpoint_url
        scenario = Scenario(running, glue, [PyIceberg(running, url)])
        steps = [scenario.old_files, scenario.upgrade, scenario.appends, scenario.new_columns, scenario.merges, scenario.keys, scenario.idle]
        steps.append(scenario.erasure)
        if not arguments.short:
            scenario.readers.append(Trino(stack.enter_context(trino_server.with_catalog(running, Trino.settings(url)))))
            steps += [scenario.drop, scenario.sweep]
        for step in steps:
            started = time.monotonic()
            print(f"{step.__name__}: {step()} ({time.monotonic() - started:.0f} s)", flush=True)


if __name__ == "__main__":
    main()
