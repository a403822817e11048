"""Figures, which need an optimized build and an idle machine."""

import pathlib
import re
import statistics
import time

from deployment import Deployment, Writer


def latency(deployment: Deployment) -> str:
    """Compares the load of a table that lacks 100 records with the load of a current one."""
    rounds = 3 if deployment.is_short else 100
    deployment.create("latency")
    writer = Writer(deployment, "latency", "only", batch=100)

    def load_milliseconds() -> float:
        started = time.monotonic()
        deployment.load("latency")
        return (time.monotonic() - started) * 1000

    added = []
    for _ in range(rounds):
        # A frontend limits how often it exports a table.
        time.sleep(0.5)
        writer.append()
        added.append(load_milliseconds() - load_milliseconds())
        assert deployment.describe("latency")["rows"] == writer.count
    return f"a current read adds {statistics.median(added):.0f} ms at p50 and at most {max(added):.0f} ms, in {rounds} rounds"


def memory(deployment: Deployment) -> str:
    return "; ".join(export_copies(deployment, copies) for copies in [1, 10])


def export_copies(deployment: Deployment, copies: int) -> str:
    """A new worker process exports a topic that already has its records."""
    topic, worker = f"memory-{copies}", deployment.worker
    deployment.carnax("topic", "create", topic, "--partitions=4")
    for _ in range(copies):
        deployment.carnax("produce", topic, "--file", str(deployment.flights))
    worker.stop()
    worker.start()
    worker.wait_until_ready()
    started = time.monotonic()
    deployment.carnax("topic", "alter", topic, "--config=table.mode=columns", "--config=table.interval.ms=1000")
    deployment.wait_for_export(topic)
    seconds = time.monotonic() - started
    assert worker.process is not None
    [peak] = re.findall(r"VmHWM:\s+(\d+) kB", pathlib.Path(f"/proc/{worker.process.pid}/status").read_text())
    rows = deployment.describe(topic)["rows"]
    assert rows == sum(partition["high_watermark"] for partition in deployment.carnax("topic", "describe", topic)["partition_offsets"])
    return f"{rows} rows in {seconds:.1f} s with a peak of {int(peak) // 1024} MiB"
