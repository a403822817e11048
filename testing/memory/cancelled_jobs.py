"""Schedules many jobs and cancels every second one. The others must run, and no node may need more than 20 MB for it."""

import argparse
import pathlib
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness import servers
from harness.servers import Cluster

ADDED_MB_MAX = 20
BATCH = 1_000
# The jobs become due within this time, in a random order.
SPREAD_MS = 10_000


def resident_mb(cluster: Cluster) -> list[float]:
    """The memory of each node, without the pages of its program."""
    statuses = [pathlib.Path(f"/proc/{node.running().pid}/status").read_text() for node in cluster.nodes]
    return [int(re.findall(r"RssAnon:\s+(\d+)", status)[0]) * 1_024 / 1e6 for status in statuses]


def run(cluster: Cluster, jobs: int, delay_seconds: int) -> None:
    call = cluster.frontends[0].call
    cluster.frontends[0].timeout = 60
    call("PUT", "/v1/topics/jobs", {"partitions": 4})
    call("POST", "/v1/queues/work/declare", {"topics": ["jobs"]})
    due = int(time.time() + delay_seconds) * 1_000

    def schedule(first: int) -> list[str]:
        draw = random.Random(first)
        records = [{"value": str(job), "deliver_at": due + draw.randrange(SPREAD_MS)} for job in range(first, min(jobs, first + BATCH))]
        ids: list[str] = call("POST", "/v1/topics/jobs/records", {"records": records}, {"carnax-ids": "true"})["ids"]
        return ids

    def cancel(ids: list[str]) -> None:
        results = call("POST", "/v1/queues/work/cancel", {"ids": ids[1::2]})["results"]
        assert all(result["state"] == "cancelled" for result in results), results

    def work(_: int) -> list[int]:
        values: list[int] = []
        messages: list[dict[str, Any]] = []
        while messages or call("GET", "/v1/queues/work")["totals"]["acknowledged"] < (jobs + 1) // 2:
            assert time.time() < due / 1_000 + 60 + jobs / 500, "the jobs do not finish"
            request = {"max": BATCH, "wait_ms": 1_000, "lease_ms": 600_000, "ack": [message["receipt"] for message in messages]}
            messages = call("POST", "/v1/queues/work/receive", request)["messages"]
            values += [int(message["value"]) for message in messages]
        return values

    before = resident_mb(cluster)

    def added_mb(step: str) -> float:
        added = max(now - first for now, first in zip(resident_mb(cluster), before, strict=True))
        print(f"{step}: at most {added:.1f} MB more on a node, {time.time() - due / 1_000 + delay_seconds:.0f} s", flush=True)
        return added

    with ThreadPoolExecutor(4) as pool:
        batches = list(pool.map(schedule, range(0, jobs, BATCH)))
        added_mb(f"{jobs} jobs scheduled")
        list(pool.map(cancel, batches))
        added = added_mb("every second one cancelled")
        done = sorted(value for values in pool.map(work, range(2)) for value in values)
    added_mb("the others done")
    assert done == list(range(0, jobs, 2)), f"{len(done)} jobs ran"
    queue = call("GET", "/v1/queues/work")
    assert queue["cancelled"] == jobs // 2, queue
    assert not any(queue["counts"].values()), queue
    returned = cluster.frontends[0].metric("carnax_frontend_queue_returned_messages_total", must_exist=True)
    assert returned <= len(done) / 100, f"{returned:.0f} jobs were given back"
    assert added <= ADDED_MB_MAX, f"{added:.1f} MB"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="the folder with the built programs")
    parser.add_argument("--jobs", type=int, default=1_000_000)
    parser.add_argument("--delay", type=int, default=120, help="seconds until the first job is due")
    options = parser.parse_args()
    with servers.on_folder(options.programs, 1) as cluster:
        run(cluster, options.jobs, options.delay)


if __name__ == "__main__":
    main()
