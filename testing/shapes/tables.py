"""Tables: the measured part covers exports, and the merges and purges that follow them."""

import json
import pathlib
import sys
import time
from collections import Counter
from typing import Any

from load import Load
from measurement import Run
from records import DAY_MS, Record, append, arranged, now_ms, value

VALUE_BYTES = 40
UPDATES = 500
EXPORT_ROWS = 2_000
# It also is the time after which deleted rows are purged.
GRACE_MS = 2_000
QUIET_SECONDS = 5


def row(number: int) -> str:
    return json.dumps({"number": number, "text": value(number, VALUE_BYTES)})


def export(run: Run) -> None:
    """A query begins with this request. It fails if the table is not current within 10 s, and the next one continues."""
    run.wait_for("export", lambda: run.frontend.call("GET", "/iceberg/v1/namespaces/topics/tables/events"))


def wait_until_quiet(run: Run) -> None:
    versions: list[Any] = [None]

    def is_unchanged() -> bool:
        versions.append(run.call("GET", "tables/events")["version"])
        time.sleep(QUIET_SECONDS)
        return bool(run.call("GET", "tables/events")["version"] == versions[-1])

    run.wait_for("end of the work on the table", is_unchanged)


def check_rows(run: Run, expected: list[int]) -> None:
    # The engines take seconds to load, and the other loads do not need them.
    sys.path.append(str(pathlib.Path(__file__).parents[1] / "tables"))
    import engines

    store = run.cluster.settings
    bucket = store["AWS_ENDPOINT_URL_S3"], store["CARNAX_OBJECT_STORE"].removeprefix("s3://")
    access = engines.Access(f"http://{run.frontend.http_address}/iceberg", "none", *bucket, store["AWS_ACCESS_KEY_ID"], store["AWS_SECRET_ACCESS_KEY"])
    engines.use_only_test_store(access)
    actual = Counter(found["number"] for found in engines.DuckDB(access).rows("events", ["number"]))
    lost, surplus = Counter(expected) - actual, actual - Counter(expected)
    assert not lost and not surplus, f"lost rows: {lost.most_common(5)}, surplus rows: {surplus.most_common(5)}"


def keyed(run: Run) -> None:
    """A table with one row per key gets the same few updates at both sizes."""
    run.start(run.size * VALUE_BYTES)
    run.configure({"table.grace.ms": GRACE_MS})
    run.create_topic("events", 4, {"table.mode": "columns", "cleanup.policy": "compact", "min.cleanable.dirty.ratio": "1", "min.compaction.lag.ms": DAY_MS})
    append(run, "events", ({"key": str(key), "value": row(key)} for key in range(run.size)), per_request=25_000)
    export(run)
    run.start_worker()
    wait_until_quiet(run)
    updates = list(enumerate(arranged(run, run.size)[:UPDATES], start=run.size))
    with run.measure():
        append(run, "events", ({"key": str(key), "value": row(number)} for number, key in updates))
        export(run)
        run.result.units = UPDATES
        wait_until_quiet(run)
    newest = {key: key for key in range(run.size)} | {key: number for number, key in updates}
    check_rows(run, list(newest.values()))


def hourly(run: Run) -> None:
    """A table with hourly partitions. A twentieth of the rows is late by up to three days. The size is the number of exports."""

    def record(number: int) -> Record:
        is_late = run.shape == "late" and run.random.random() < 0.05
        return {"value": row(number), "timestamp": now - is_late * run.random.randrange(3 * DAY_MS)}

    now = now_ms()
    run.start(run.size * EXPORT_ROWS * VALUE_BYTES)
    run.create_topic("events", 4, {"table.mode": "columns", "table.partition": "hour"})
    run.start_worker()
    with run.measure():
        for first in range(0, run.size * EXPORT_ROWS, EXPORT_ROWS):
            append(run, "events", map(record, range(first, first + EXPORT_ROWS)), per_request=EXPORT_ROWS)
            export(run)
            run.result.units += 1
        wait_until_quiet(run)
    check_rows(run, list(range(run.size * EXPORT_ROWS)))


LOADS = [
    Load("tables-keyed", keyed, "update", ("ordered", "shuffled", "skewed"), size=50_000),
    Load("tables-hourly", hourly, "export", ("ordered", "late"), size=10, relative={"PUTs": 2}),
]
