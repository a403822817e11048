"""Measures how fast one frontend copies a backlog and ten times that backlog, its memory, and the requests of an idle mirror."""

import argparse
import os
import pathlib
import time

from confluent_kafka import Producer

import clusters
from failover import address, topics, wait_for_copy
from harness.servers import Cluster
from harness.waiting import wait_for

RECORD_BYTES, PARTITIONS = 1_000, 12
IDLE_SECONDS = 12


def fill(source: Cluster, topic: str, megabytes: int) -> int:
    source.carnax("topic", "create", topic, "--partitions", str(PARTITIONS))
    producer, value = Producer(address(source) | {"linger.ms": 50, "enable.idempotence": True}), os.urandom(RECORD_BYTES)
    count = megabytes * 1_000_000 // RECORD_BYTES
    for index in range(count):
        producer.produce(topic, value, partition=index % PARTITIONS)
        if index % 50_000 == 0:
            producer.flush(60)
    assert producer.flush(60) == 0
    return count


def measure(programs: pathlib.Path, source: Cluster, megabytes: int) -> None:
    topic = f"backlog-{megabytes}"
    count = fill(source, topic, megabytes)
    with clusters.destination(programs, {"old": address(source)}) as cluster:
        frontend = cluster.frontends[0]

        def is_copied() -> bool:
            frontend.sample_memory()
            return bool(sum(partition["end"] for partition in topics(cluster, "old")[topic]["partitions"]) == count)

        cluster.carnax("mirror", "create", "old", "--topics", topic)
        wait_for("topic", lambda: topics(cluster, "old"))
        started, cpu = time.monotonic(), frontend.cpu_seconds()
        wait_for("copy", is_copied)
        seconds, cpu = time.monotonic() - started, frontend.cpu_seconds() - cpu
        print(f"{megabytes} MB: {megabytes / seconds:.0f} MB/s, {cpu:.1f} s of CPU, peak memory {frontend.peak_mib:.0f} MiB", flush=True)


def check_idle(programs: pathlib.Path, source: Cluster) -> None:
    def is_idle() -> bool:
        cluster.take_store_requests()
        time.sleep(IDLE_SECONDS)
        return not any(cluster.take_store_requests().values())

    fill(source, "idle", 1)
    with clusters.prepared(programs, 1, has_tokens=False) as cluster:
        clusters.describe(cluster, "old", address(source))
        cluster.start()
        cluster.carnax("mirror", "create", "old", "--topics", "idle", "--groups", "*", "--forward")
        wait_for_copy(cluster, "old", "idle")
        wait_for("end of the requests to the store", is_idle)
        print(f"idle: no request to the store in {IDLE_SECONDS} s, lag {topics(cluster, 'old')['idle']['lag_seconds']} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/optimized")
    parser.add_argument("--megabytes", type=int, default=300, help="the smaller backlog; the run needs about 30 times as much disk")
    arguments = parser.parse_args()
    programs = arguments.programs.resolve()
    with clusters.prepared(programs, 1, has_tokens=False) as source:
        # Its merges would take the processors from the mirror.
        source.frontends[0].arguments += ["--roles", "serve"]
        source.start(store_options=source.folder_store())
        for megabytes in [arguments.megabytes, 10 * arguments.megabytes]:
            measure(programs, source, megabytes)
        check_idle(programs, source)


if __name__ == "__main__":
    main()
