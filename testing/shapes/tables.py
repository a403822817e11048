"""Tables: the measured part covers exports, and the merges and purges that follow them."""

import json
import pathlib
import sys
import time
from collections import Counter

from load import Load
from measurement import Run
from records import DAY_MS, Record, append, arranged, now_ms, value

VALUE_BYTES = 40
UPDATES = 500
EXPORT_ROWS = 2_000
QUIET_SECONDS = 5


def row(number: int) -> str:
    return json.dumps({"number": number, "text": value(number, VALUE_BYTES)})


def export(run: Run) -> None:
    """A query begins with this request. It fails if the table is not current within 10 s, and the next one continues."""
    run.wait_for("export", lambda: run.frontend.call("GET", "/iceberg/v1/namespaces/topics/tables/events"))


def wait_until_quiet(run: Run) -> None:
    def is_unchanged() -> bool:
        version = run.call("GET", "tables/events")["version"]
        time.sleep(QUIET_SECONDS)
        return bool(run.call("GET", "tables/events")["version"] == version)

    run.wait_for("end of the work on the table", is_unchanged)


def check_rows(run: Run, expected: list[int]) -> None:
    # The engines take seconds to load, and the other loads do not need them.
    sys.path.append(str(pathlib.Path(__file__).parents[1] / "tables"))
    import engines

    store = run.cluster.settings
    bucket = store["AWS_ENDPOINT_URL_S3"], store["CARNAX_OBJECT_STORE"].removeprefix("s3://")
    keys = store["AWS_ACCESS_KEY_ID"], store["AWS_SECRET_ACCESS_KEY"]
    access = engines.Access(f"http://{run.frontend.http_address}/iceberg", "no token", *bucket, *keys)
    engines.use_only_test_store(access)
    actual = Counter(found["number"] for found in engines.DuckDB(access).rows("events", ["number"]))
    lost, surplus = Counter(expected) - actual, actual - Counter(expected)
    assert not lost and not surplus, f"lost rows: {lost.most_common(5)}, surplus rows: {surplus.most_common(5)}"


def keyed(run: Run, purge_after_ms: int = DAY_MS) -> None:
    """A table with one row per key gets the same few updates at both sizes. The log is not compacted meanwhile."""
    run.start(run.size * VALUE_BYTES)
    run.configure({"table.grace.ms": purge_after_ms})
    run.create_topic("events", 4, {"table.mode": "columns", "cleanup.policy": "compact", "min.compaction.lag.ms": DAY_MS})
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


def purged(run: Run) -> None:
    keyed(run, purge_after_ms=2_000)


def hourly(run: Run) -> None:
    """A table with hourly partitions. The size is the number of further exports, in which a twentieth of the rows is up to three days late."""

    def record(number: int) -> Record:
        is_late = run.shape == "late" and number >= EXPORT_ROWS and run.random.random() < 0.05
        return {"value": row(number), "timestamp": now - is_late * run.random.randrange(3 * DAY_MS)}

    def export_part(part: int) -> None:
        append(run, "events", map(record, range(part * EXPORT_ROWS, (part + 1) * EXPORT_ROWS)), per_request=EXPORT_ROWS)
        export(run)

    now = now_ms()
    run.start(run.size * EXPORT_ROWS * VALUE_BYTES)
    run.create_topic("events", 4, {"table.mode": "columns", "table.partition": "hour"})
    run.start_worker()
    export_part(0)
    with run.measure():
        for part in range(1, run.size + 1):
            export_part(part)
            run.result.units += 1
        wait_until_quiet(run)
    check_rows(run, list(range((run.size + 1) * EXPORT_ROWS)))


LOADS = [
    Load(
        "tables-keyed",
        keyed,
        "update",
        ("ordered", "shuffled", "skewed"),
        size=50_000,
        reasons={"read": "an export reads 4 bytes of the key index for each row, unless they are cached"},
    ),
    Load(
        "tables-purge",
        purged,
        "update",
        ("shuffled",),
        size=50_000,
        reasons=dict.fromkeys(["read", "written", "CPU µs"], "an old value has a deadline, so its whole file of up to 64 MiB is copied"),
    ),
    Load(
        "tables-hourly",
        hourly,
        "export",
        ("ordered", "late"),
        size=10,
        short_size=1,
        relative={"PUTs": 2},
        reasons=dict.fromkeys(["GETs", "read", "written", "CPU µs"], "each further level of merges copies the rows once more"),
    ),
]
