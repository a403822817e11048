"""What engines learn from the metadata of a table: its past, its statistics, and the names of its metadata tables."""

import time
import urllib.error

from deployment import Deployment
from harness.waiting import wait_for

# The catalog allows for this much skew in the clock of DuckDB.
SKEW_MS = 5000


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def history(deployment: Deployment) -> str:
    """Each change is exported only after the next moment, which must still have it."""
    deployment.create("history", "cleanup.policy=compact")
    moments = []
    for value in [{"step": 1}, {"step": 2}, None]:
        deployment.append("history", [{"key": "a", "value": value}])
        # A merge rounds the time of an append up to a second.
        moment = now_ms() + 1000
        wait_for("a later time", lambda: now_ms() > moment + SKEW_MS)  # noqa: B023
        moments.append((moment, [value["step"]] if value else []))
        deployment.load("history")
    table = deployment.pyiceberg.table("history")
    for moment, expected in moments:
        query = f"SELECT step FROM carnax.topics.history AT (TIMESTAMP => epoch_ms({moment}))"
        assert [step for (step,) in deployment.duckdb.connection.execute(query).fetchall()] == expected, f"DuckDB at {moment}: {table.history()}"
        snapshot = table.snapshot_as_of_timestamp(moment)
        assert snapshot and table.scan(snapshot_id=snapshot.snapshot_id).to_arrow()["step"].to_pylist() == expected, f"{moment}: {table.history()}"
    return "DuckDB and PyIceberg read the rows of three past moments"


def planned_files(deployment: Deployment, topic: str, column: str, value: str) -> tuple[int, int]:
    """The files that a lookup reads, and all files."""
    table = deployment.pyiceberg.table(topic)
    return len(list(table.scan(row_filter=f"{column} = '{value}'").plan_files())), len(list(table.scan().plan_files()))


def lookups(deployment: Deployment) -> str:
    deployment.create("lookups", "cleanup.policy=compact")
    # The tails are longer than a bound, and some end at the last character of Unicode.
    rows = [{"name": f"é{number:02}" + "z\U0010ffff😀"[number % 3] * 70, "share": number + 0.5} for number in range(12)]
    for start in range(0, len(rows), 4):
        deployment.append("lookups", [{"partition": 0, "key": str(row["share"]), "value": row} for row in rows[start : start + 4]])
        deployment.load("lookups")
    for row in rows:
        assert planned_files(deployment, "lookups", "name", str(row["name"])) == (1, 3), row
        found = deployment.duckdb.connection.execute("SELECT share FROM carnax.topics.lookups WHERE name = ?", [row["name"]]).fetchall()
        assert found == [(row["share"],)], row

    deployment.carnax("topic", "erase", "lookups", "--key=0.5", "--yes")
    deployment.append("lookups", [{"partition": 0, "key": "5.5", "value": None}])
    table = deployment.pyiceberg.table("lookups")
    for manifest in (manifest for snapshot in table.snapshots() for manifest in snapshot.manifests(table.io)):
        with table.io.new_input(manifest.manifest_path).open() as file:
            assert "é00".encode() not in file.read(), "a bound has an erased value"
    for name in ["entries", "files", "delete_files", "all_files", "partitions", "manifests", "all_manifests", "snapshots", "history", "refs"]:
        assert getattr(table.inspect, name)().num_rows > 0, name
    for metrics in table.inspect.data_files()["readable_metrics"].to_pylist():
        assert metrics["name"]["column_size"] > 0 and metrics["share"]["nan_value_count"] == 0, metrics

    # The answer is the same whether or not a hidden topic has the name.
    deployment.create("lookups.files")
    headers = {"authorization": f"Bearer {deployment.token('lookups')}"}
    for name, status in [("lookups.snapshots", 404), ("lookups.files", 404), ("history.snapshots", 403), ("lookups.eu", 403)]:
        try:
            deployment.frontends[0].call("GET", f"/iceberg/v1/namespaces/topics/tables/{name}", headers=headers)
        except urllib.error.HTTPError as error:
            assert error.code == status, f"{name}: status {error.code}"
        else:
            raise AssertionError(f"{name} was loaded")
    deployment.carnax("topic", "delete", "lookups.files", "--purge")
    return "a lookup of a text reads 1 of 3 files, and PyIceberg inspects the table"
