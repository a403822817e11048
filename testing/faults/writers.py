"""A light load: HTTP writers that wait for each record and never change their frontend, so that each frontend must recover."""

import concurrent.futures
import http.client
import itertools
import json
import threading
import time
import urllib.error
from collections.abc import Sequence
from typing import Any, Self

from harness.servers import Server
from harness.waiting import DEADLINE_SECONDS, wait_for
from ledger import Ledger

# A frontend uses its own clock while that is within 5 s of log time.
TIMESTAMP_ERROR_SECONDS_MAX = 10


def attempt(frontend: Server, method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> Any:
    """Returns None after a failure that allows a retry."""
    try:
        return frontend.call(method, path, body, headers)
    except urllib.error.HTTPError as error:
        problem = json.load(error)
        assert problem["retryable"], problem
    except (OSError, http.client.HTTPException):
        pass
    return None


class Writers:
    """One for each frontend and topic. Topics are named after their `append.durability`."""

    def __init__(self, frontends: list[Server], topics: Sequence[str], pause_seconds: float) -> None:
        self.frontends, self.topics, self.pause_seconds = frontends, topics, pause_seconds
        self.ledger = Ledger()
        self.finishing, self.cancelled = threading.Event(), threading.Event()
        self.pool = concurrent.futures.ThreadPoolExecutor(len(frontends) * len(topics))
        self.tasks: list[concurrent.futures.Future[None]] = []

    def __enter__(self) -> Self:
        for topic in self.topics:
            self.create(topic)
        self.tasks = [self.pool.submit(self.write, frontend, topic) for frontend in self.frontends for topic in self.topics]
        return self

    def __exit__(self, *_: object) -> None:
        self.finishing.set()
        self.cancelled.set()
        self.pool.shutdown(wait=False)

    def wait_for_appends(self, seconds: float = DEADLINE_SECONDS) -> None:
        """Waits until each writer has sent another record, and has its acknowledgement."""
        start = time.monotonic()

        def have_appended() -> bool:
            self.count_finished()
            with self.ledger.lock:
                return len({entry.writer for entry in self.ledger.entries.values() if entry.sent > start and entry.acknowledged}) == len(self.tasks)

        wait_for("appends of all writers", have_appended, seconds)

    def longest_wait(self, start: float) -> float:
        """Of the appends that had not ended at this time, including those that still wait."""
        with self.ledger.lock:
            spans = [(entry.sent, entry.acknowledged or time.monotonic()) for entry in self.ledger.entries.values()]
        return max((end - sent for sent, end in spans if end > start), default=0)

    def finish(self, seconds: float = DEADLINE_SECONDS) -> None:
        """Stops the writers. Each frontend must return each record once, at its offset, and with the time of its append."""
        self.finishing.set()
        wait_for("last appends", lambda: self.count_finished() == len(self.tasks), seconds)
        for frontend in self.frontends:
            self.ledger.check({(topic, 0): self.read(frontend, topic, seconds) for topic in self.topics})

    def count_finished(self) -> int:
        """Raises the failure of a writer."""
        return len([task.result() for task in self.tasks if task.done()])

    def create(self, topic: str) -> None:
        body = {"partitions": 1, "config": {"append.durability": topic}}
        wait_for(f"topic {topic}", lambda: attempt(self.frontends[0], "PUT", f"/v1/topics/{topic}", body))

    def write(self, frontend: Server, topic: str) -> None:
        writer = f"{frontend.name}-{topic}"
        for number in itertools.count():
            if self.finishing.wait(self.pause_seconds):
                return
            value = f"{writer}/{number}"
            body, headers = {"records": [{"value": value}]}, {"idempotency-key": value}
            self.ledger.send(writer, topic, value)
            while not (response := attempt(frontend, "POST", f"/v1/topics/{topic}/records", body, headers)):
                if self.cancelled.wait(self.pause_seconds):
                    return
            self.ledger.acknowledge(value, 0, response["results"][0]["base_offset"])

    def read(self, frontend: Server, topic: str, seconds: float) -> list[str]:
        values: list[str] = []
        path = f"/v1/topics/{topic}/partitions/0/records"
        while True:
            page = wait_for(f"read at {frontend.name}", lambda: attempt(frontend, "GET", f"{path}?offset={len(values)}"), seconds)
            for record in page["records"]:
                self.check_timestamp(record)
                values.append(record["value"])
            if page["caught_up"]:
                return values

    def check_timestamp(self, record: Any) -> None:
        """Retention would remove a record with a wrong timestamp only minutes later."""
        entry = self.ledger.entries[record["value"]]
        assert entry.acknowledged is not None
        stamped = record["timestamp"] / 1_000 - time.time() + time.monotonic()
        error = max(entry.sent - stamped, stamped - entry.acknowledged)
        assert error < TIMESTAMP_ERROR_SECONDS_MAX, f"timestamp of {record['value']} wrong by {error:.0f} s"
