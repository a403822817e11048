"""Current reads, exactly one row for each record, merges, and erasure."""

import contextlib
import functools
import http.client
import json
import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pyarrow.parquet

from deployment import Deployment, Writer, repeating
from harness.waiting import wait_for

IDLE_SECONDS = 60


def current(deployment: Deployment) -> str:
    rounds = 6 if deployment.is_short else 200
    deployment.create("current")
    own, other = (Writer(deployment, "current", name, batch=5) for name in ["own", "other"])
    with repeating(other.append):
        for number in range(rounds):
            engine = deployment.engines[number % len(deployment.engines)]
            own.append()
            acknowledged = {writer: writer.count for writer in [own, other]}
            rows = engine.rows("current", ["number", "writer"])
            for writer, count in acknowledged.items():
                read = sorted(row["number"] for row in rows if row["writer"] == writer.name)
                where = f"{type(engine).__name__}, round {number}, {writer.name} writer"
                assert len(read) >= count, f"{where}: {count} records were acknowledged, {len(read)} read"
                assert read == list(range(len(read))), f"{where}: a gap or a duplicate"
                assert len(read) % writer.batch == 0, f"{where}: a part of an append"
    return f"{rounds} queries missed none of {own.count + other.count} records"


def deletes(deployment: Deployment) -> str:
    """Each engine applies delete files, also several for one data file."""
    deployment.create("deletes", "cleanup.policy=compact")
    rows = {}
    for step, numbers in enumerate([range(1000), range(0, 1000, 3), range(10), range(5, 15)]):
        changed = {number: {"number": number, "step": step} if step == 0 or number % 2 else None for number in numbers}
        deployment.append("deletes", [{"key": str(number), "value": row} for number, row in changed.items()])
        deployment.load("deletes", step)
        rows.update(changed)
    expected = [row for row in rows.values() if row]
    deployment.expect("deletes", expected)
    assert deployment.duckdb.connection.execute("SELECT count(*) FROM carnax.topics.deletes").fetchall() == [(len(expected),)]
    assert deployment.describe("deletes")["rows"] == len(expected)
    counts = sorted(len(task.delete_files) for task in deployment.pyiceberg.table("deletes").scan().plan_files())
    assert counts == [0, 1, 1, 2], counts
    return f"{len(expected)} rows remain in {len(counts)} data files with {sum(counts)} delete files"


def faults(deployment: Deployment) -> str:
    cluster, delays = deployment.cluster, random.Random(1)
    deployment.create("faults", "table.interval.ms=1000")
    writer = Writer(deployment, "faults", "only", batch=50)
    rounds, interrupted = 4, 0
    with repeating(writer.append), ThreadPoolExecutor() as threads:
        for _ in range(rounds):
            kill_exporting_worker(deployment)
            for number, server in enumerate([*cluster.frontends, cluster.leader()]):
                wait_for("backlog", lambda: deployment.describe("faults")["backlog"])
                load = threads.submit(deployment.load, "faults", number)
                time.sleep(delays.uniform(0.02, 0.3))
                interrupted += not load.done()
                server.kill()
                with contextlib.suppress(OSError, http.client.HTTPException):
                    load.result()
                server.start()
                cluster.wait_until_healthy()
    assert interrupted, "no server was killed during the export of a query"
    deployment.expect("faults", writer.rows())

    # The restore can lose the last moments of the log, and then must lose their export too.
    cluster.wait_until_flushed()
    cluster.wait_for_backup()
    writer.append()
    deployment.load("faults")
    cluster.restore_nodes()
    cluster.wait_until_healthy()
    writer.append()
    deployment.wait_for_export("faults")
    with cluster.frontends[0].open("GET", "/v1/topics/faults/records?encoding=json") as lines:
        log = [{**record["value"], "_partition_id": record["partition"], "_offset": record["offset"]} for record in map(json.loads, lines)]
    assert len(log) >= writer.count - writer.batch, f"{len(log)} of {writer.count} records were restored"
    deployment.expect("faults", sorted(log, key=lambda row: row["number"]))
    deployment.carnax("cluster", "verify")
    return f"{len(log)} records are one row each after {4 * rounds} kills ({interrupted} during queries); a restore lost {writer.count - len(log)}"


def kill_exporting_worker(deployment: Deployment) -> None:
    """Kills the worker when it has uploaded a file. It can first wait a minute for the lease of its predecessor."""
    worker, metric = deployment.worker, "carnax_frontend_table_written_bytes_total"
    before = worker.metric(metric)
    wait_for("upload of the worker", lambda: worker.metric(metric) > before)
    worker.kill()
    worker.start()
    worker.wait_until_ready()


def upkeep(deployment: Deployment) -> str:
    """The worker commits although both frontends export without a pause."""
    deployment.create("upkeep")
    writer = Writer(deployment, "upkeep", "only", batch=1)

    def is_merged() -> bool:
        table = deployment.describe("upkeep")
        return bool(table["files"] + 20 < (table["version"] or 0))

    with contextlib.ExitStack() as clients:
        clients.enter_context(repeating(writer.append))
        for reader in range(4):
            clients.enter_context(repeating(functools.partial(deployment.load, "upkeep", reader)))
        wait_for("merges", is_merged)
    assert "table upkeep changed during each attempt" not in deployment.worker.log.read_text()
    deployment.expect("upkeep", writer.rows())
    return "files were merged under four constant readers"


def busy_erasure(deployment: Deployment) -> str:
    """An erasure removes a row and its column although both frontends export without a pause."""
    deployment.create("busy")
    deployment.append("busy", [{"key": "ada", "value": {"secret": 1}}])
    deployment.expect("busy", [{"secret": 1}])
    writer = Writer(deployment, "busy", "only", batch=1)

    def is_unreadable() -> bool:
        (started,) = deployment.frontends[0].call("GET", "/v1/topics/busy/erasures")["erasures"]
        return bool(started["state"] == "copies")

    with contextlib.ExitStack() as clients:
        clients.enter_context(repeating(writer.append))
        for reader in range(4):
            clients.enter_context(repeating(functools.partial(deployment.load, "busy", reader)))
        deployment.carnax("topic", "erase", "busy", "--key=ada", "--wait=started")
        wait_for("erasure", is_unreadable)
    assert "table busy changed during each attempt" not in deployment.worker.log.read_text()
    assert "secret" not in [column["name"] for column in deployment.describe("busy")["columns"]]
    deployment.expect("busy", writer.rows())
    return "a row and its column were erased under four constant readers"


def files(deployment: Deployment) -> str:
    exports = 1000
    deployment.create("files")
    writer = Writer(deployment, "files", "only", batch=1)
    with deployment.short_grace():
        for number in range(exports):
            writer.append()
            deployment.load("files", number)
        assert deployment.describe("files")["version"] >= exports
        # An idle worker asks for jobs every 10 s, in which two frontends can export 50 times.
        count = len(list(deployment.pyiceberg.table("files").scan().plan_files()))
        assert count < 40 + 50, f"{count} data files"
        # Replaced objects are deleted after their grace period, so a quiet minute can be followed by further requests.
        wait_for("idle store", lambda: all(store_requests(deployment, IDLE_SECONDS) == 0 for _ in range(2)), seconds=1_200)
    table = deployment.describe("files")
    assert table["files"] < 40, f"{table['files']} data files after the merges"
    stored = deployment.files(f"{table['location']}/data")
    assert len(stored) == table["files"], f"{len(stored)} data files are stored, {table['files']} used"
    deployment.expect("files", writer.rows())
    return f"{count} data files after {exports} exports, then {table['files']}, and no request for {2 * IDLE_SECONDS} s"


def store_requests(deployment: Deployment, seconds: float) -> int:
    """The requests that the store counts during the next seconds."""
    store = deployment.cluster.store
    store.signal(signal.SIGUSR1)
    time.sleep(seconds)
    earlier = store.log.read_text()
    length = earlier.rpartition("max ms")[2].count("\n")
    store.signal(signal.SIGUSR1)
    wait_for("report of the store", lambda: store.log.read_text().count("\n") == earlier.count("\n") + length)
    return sum(int(line.split()[1]) for line in store.log.read_text()[len(earlier) :].splitlines()[1:])


def erasure(deployment: Deployment) -> str:
    people = [{"name": "ada", "city": "secret"}, {"name": "bob", "city": "Oslo"}, {"name": "eve", "city": "Rome"}]
    deployment.create("events")
    deployment.create("people", "cleanup.policy=compact")
    for topic in ["events", "people"]:
        deployment.append(topic, [{"partition": 0, "key": person["name"], "value": person} for person in people])
        deployment.expect(topic, people)

    deployment.frontends[0].call("DELETE", "/v1/topics/events/partitions/0/records?before=1")
    deployment.expect("events", people)
    deployment.carnax("table", "rebuild", "events", "--yes")
    deployment.expect("events", people[1:])

    # The remaining row must come from the table's own file.
    deployment.carnax("topic", "alter", "people", "--config=cleanup.policy=compact,delete", "--yes")
    deployment.frontends[0].call("DELETE", "/v1/topics/people/partitions/0/records?before=3")
    moved = {"name": "bob", "city": "Bern"}
    deployment.append("people", [{"partition": 0, "key": "ada", "value": None}, {"partition": 0, "key": "bob", "value": moved}])
    deployment.expect("people", [moved, people[2]])
    if deployment.is_short:
        return "a rebuild and a tombstone remove rows"

    locations = [deployment.describe(topic)["location"] for topic in ["events", "people"]]
    assert all(has_secret(deployment, location) for location in locations), "files were deleted during the grace period"
    with deployment.short_grace():
        wait_for("deletion of replaced files", lambda: not any(has_secret(deployment, location) for location in locations), seconds=600)
        deployment.expect("events", people[1:])
        deployment.expect("people", [moved, people[2]])
        deployment.carnax("table", "drop", "events")
        deployment.carnax("topic", "delete", "people", "--purge")
        wait_for("deletion of dropped tables", lambda: not any(map(deployment.files, locations)), seconds=600)
    return "a rebuild, a tombstone, a drop and the deletion of a topic remove rows, and after the grace period their files"


def has_secret(deployment: Deployment, location: str) -> bool:
    paths = deployment.files(f"{location}/data")
    contents = (pyarrow.parquet.ParquetFile(path, filesystem=deployment.store).read().to_pydict() for path in paths)
    return any("secret" in columns.get("city", []) for columns in contents)
