"""A load whose states are recognizable: it raises one counter of each feature in turn, and repeats each request until it succeeds.

In every state that the cluster has had, the first counters are equal, and the others are lower by one. Their sum is the number of steps.
"""

import itertools
import json
import threading
import time
from collections.abc import Callable
from typing import Any

import view
from buckets import Bucket
from harness.servers import Server
from harness.waiting import wait_for

PAUSE_SECONDS = 0.2
LARGE = 10**12
TABLE = {"table.mode": "cdc", "table.reads": "committed", "table.interval.ms": "3000"}
ROWS = 3
TOPICS = {"plain": {}, "small": {"append.durability": "quorum"}, "jobs": {}, "changes": TABLE}


class Load:
    """The names of its objects start with `name`."""

    def __init__(self, name: str, frontend: Server) -> None:
        self.name, self.frontend = name, frontend
        self.sent = 0
        # The time of each response, in milliseconds.
        self.acknowledged: list[float] = []
        self.failure: OSError | None = None
        self.receipts: list[str] = []
        self.stopping = threading.Event()
        for topic, config in TOPICS.items():
            frontend.call("PUT", f"/v1/topics/{name}-{topic}", {"partitions": 1, "config": config | {"retention.bytes": str(LARGE)}})
        frontend.call("PUT", f"/v1/queues/{name}-queue", {"topics": [f"{name}-jobs"], "config": {"lease.ms": 3_600_000}})
        self.steps: list[Callable[[int], object]] = [
            lambda count: self.append("plain", count),
            lambda count: self.append("small", count),
            self.commit_offset,
            lambda count: frontend.call("PUT", f"/v1/topics/{name}-plain/partitions/0/fencing-token", {"token": str(count)}),
            lambda count: self.append("jobs", count),
            self.receive,
            lambda _: frontend.call("POST", f"/v1/queues/{name}-queue/settle", {"ack": self.receipts}),
            lambda count: frontend.call("PATCH", f"/v1/topics/{name}-plain", {"config": {"retention.bytes": str(LARGE + count)}}),
            lambda count: frontend.call("PATCH", f"/v1/users/{name}-user", {"quotas": {"fetch_bytes_per_second": count}}),
            lambda count: self.append("changes", count),
        ]
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()
        self.wait_for_steps(len(self.steps))
        wait_for("export of the load", lambda: frontend.call("GET", f"/v1/tables/{name}-changes")["rows"])

    def run(self) -> None:
        for count in itertools.count(1):
            for step in self.steps:
                if self.stopping.wait(PAUSE_SECONDS):
                    return
                self.sent += 1
                while not self.succeeds(step, count):
                    if self.stopping.wait(PAUSE_SECONDS):
                        return
                self.acknowledged.append(time.time() * 1_000)

    def succeeds(self, step: Callable[[int], object], count: int) -> bool:
        try:
            step(count)
        except OSError as error:
            self.failure = error
            return False
        return True

    def append(self, topic: str, count: int) -> None:
        record = {"key": json.dumps({"id": count % ROWS}), "value": {"count": count}}
        headers = {"idempotency-key": f"{self.name}-{topic}-{count}"}
        self.frontend.call("POST", f"/v1/topics/{self.name}-{topic}/records?encoding=json", {"records": [record]}, headers)

    def commit_offset(self, count: int) -> None:
        offset = {"topic": f"{self.name}-plain", "partition": 0, "offset": count}
        self.frontend.call("POST", f"/v1/groups/{self.name}-group/offsets", {"offsets": [offset]})

    def receive(self, _: int) -> None:
        jobs = self.frontend.call("POST", f"/v1/queues/{self.name}-queue/receive", {"wait_ms": 1_000})["messages"]
        if not jobs:
            raise TimeoutError("no job has arrived")
        self.receipts = [job["receipt"] for job in jobs]

    def wait_for_steps(self, count: int) -> None:
        target = len(self.acknowledged) + count

        def has_progressed() -> bool:
            if len(self.acknowledged) < target and self.failure is not None:
                raise self.failure
            return len(self.acknowledged) >= target

        wait_for("progress of the load", has_progressed)

    def stop(self) -> None:
        self.stopping.set()
        self.thread.join()

    def steps_in(self, frontend: Server, bucket: Bucket) -> int:
        """The number of steps that a cluster has. Fails unless it has exactly the first ones."""

        def appended(topic: str) -> int:
            records = view.records(frontend, f"{self.name}-{topic}")
            assert [json.loads(record["value"])["count"] for record in records] == list(range(1, len(records) + 1)), records
            return len(records)

        def get(path: str) -> Any:
            return frontend.call("GET", f"/v1/{path}")

        totals = get(f"queues/{self.name}-queue")["totals"]
        counters: list[int] = [
            appended("plain"),
            appended("small"),
            get(f"groups/{self.name}-group/offsets")["offsets"][0]["offset"],
            int(get(f"topics/{self.name}-plain/partitions/0/fencing-token")["token"]),
            appended("jobs"),
            totals["delivered"],
            totals["acknowledged"],
            int(get(f"topics/{self.name}-plain")["config"]["retention.bytes"]) - LARGE,
            sum(user["quotas"]["fetch_bytes_per_second"] for user in get("users")["users"] if user["name"] == f"{self.name}-user"),
            appended("changes"),
        ]
        assert counters == sorted(counters, reverse=True) and counters[0] - counters[-1] <= 1, f"the primary never had the counters {counters}"
        # The table follows its topic in the background.
        rows = sorted(row["count"] for row in view.table_rows(frontend, bucket, f"{self.name}-changes"))
        assert rows and rows == list(range(1, rows[-1] + 1))[-ROWS:] and rows[-1] <= counters[-1], f"the table never had the rows {rows}"
        return sum(counters)
