"""Counts flights by carrier in Kafka transactions, while workers, frontends and the metadata leader are killed and paused.

Two workers (counter.py) write a running count for each flight. The output must be 1, 2, 3 … for each carrier, up to its number of flights.
The library quix-streams needs the Python package quixstreams.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import faulthandler
import functools
import gzip
import itertools
import json
import pathlib
import signal
import sys
import time
from collections.abc import Callable, Iterator

from confluent_kafka import Consumer, Producer, TopicPartition

from counter import GROUP, INPUT, OUTPUT, TRANSACTION_SECONDS, retry
from harness import servers
from harness.network import Loopback
from harness.servers import Cluster, Server
from harness.waiting import DEADLINE_SECONDS, wait_for

HERE = pathlib.Path(__file__).resolve().parent
PARTITIONS = 6
# Each fault gets a portion of the flights, which arrives during this time.
PORTION_SECONDS, PORTION_STEPS = 2.0, 20
# Long enough for a worker to lose its partitions and its transaction.
PAUSE_SECONDS = TRANSACTION_SECONDS + 3
FAULTS = [(action, victim) for action in ["kill", "pause"] for victim in ["worker", "frontend", "leader"]]
SHORT_FAULTS = FAULTS[:3]
# librdkafka caches the coordinators of this many groups.
CACHED_GROUPS = 10

Flight = tuple[str, bytes]


class Pipeline:
    def __init__(self, cluster: Cluster, workers: list[Server]) -> None:
        self.cluster, self.workers = cluster, workers
        self.producer = Producer({**cluster.kafka_settings(), "enable.idempotence": True})
        self.sent: collections.Counter[str] = collections.Counter()
        self.counted: collections.Counter[str] = collections.Counter()
        self.next_offsets = [0] * PARTITIONS
        self.restarts = 0

    def feed(self, flights: list[Flight]) -> None:
        for step in range(PORTION_STEPS):
            for carrier, line in flights[step::PORTION_STEPS]:
                self.producer.produce(INPUT, line, carrier)
            time.sleep(PORTION_SECONDS / PORTION_STEPS)
        assert self.producer.flush(DEADLINE_SECONDS) == 0, "flights were not stored"

    def process(self, flights: list[Flight], fault: Callable[[], None] | None = None) -> None:
        """Sends flights and waits for their counts. The fault happens while a transaction is open."""
        self.sent.update(carrier for carrier, _ in flights)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            feeding = pool.submit(self.feed, flights)
            if fault is not None:
                wait_for("open transaction", lambda: self.has_open_records() or self.is_done())
                fault()
            while self.counted != self.sent:
                self.wait_for_progress()
            feeding.result()

    def wait_for_progress(self) -> None:
        before = self.counted.total()
        wait_for(f"progress after {before} of {self.sent.total()} flights", lambda: self.is_done() or self.counted.total() > before)

    def has_open_records(self) -> bool:
        partitions = self.cluster.frontends[0].call("GET", f"/v1/topics/{OUTPUT}")["partition_offsets"]
        return any(partition["end_offset"] > partition["high_watermark"] for partition in partitions)

    def is_done(self) -> bool:
        """Checks the new counts, and starts the workers that have ended."""
        for worker in self.workers:
            if worker.process is not None and worker.process.poll() is not None:
                self.restarts += 1
                worker.start()
        partitions = [{"topic": OUTPUT, "partition": number, "offset": offset} for number, offset in enumerate(self.next_offsets)]
        for fetched in self.cluster.frontends[0].call("POST", "/v1/fetch", {"partitions": partitions, "max_records": 10_000})["partitions"]:
            if "error" in fetched:
                assert fetched["error"]["retryable"], fetched
                continue
            for record in fetched["records"]:
                carrier, place = record["key"], f"{OUTPUT}/{fetched['partition']} at offset {record['offset']}"
                self.counted[carrier] += 1
                assert int(record["value"]) == self.counted[carrier], f"{place}: expected {self.counted[carrier]} for {carrier}, actual {record}"
                assert self.counted[carrier] <= self.sent[carrier], f"{place}: {carrier} has only {self.sent[carrier]} flights"
            self.next_offsets[fetched["partition"]] = fetched["next_offset"]
        return self.counted == self.sent

    def disturb(self, action: str, kind: str) -> None:
        """Both workers are killed, but only one is paused, so that the other takes its partitions. Frontends fail in turn."""
        if kind == "worker":
            victims = self.workers if action == "kill" else self.workers[:1]
        elif kind == "frontend":
            victims = self.cluster.frontends[:1]
            self.cluster.frontends.reverse()
        else:
            victims = [self.cluster.leader()]
        for victim in victims:
            if action == "kill":
                victim.kill()
                victim.start()
            else:
                victim.signal(signal.SIGSTOP)
                time.sleep(PAUSE_SECONDS)
                victim.signal(signal.SIGCONT)

    def finish(self) -> None:
        """Checks that the committed offsets are at the end, so that no worker would count a flight again."""
        offsets = self.cluster.frontends[0].call("GET", f"/v1/groups/{GROUP}/offsets?topic={INPUT}")["offsets"]
        stored = sum(offset["high_watermark"] for offset in offsets)
        assert stored == self.sent.total() and not any(offset["lag"] for offset in offsets), offsets
        wait_for("end of all transactions", lambda: not self.has_open_records())
        assert self.is_done()


@contextlib.contextmanager
def running(cluster: Cluster, command: Callable[[str, pathlib.Path], list[str]]) -> Iterator[Pipeline]:
    """`command` gets the name of a worker and a folder for its state."""
    for topic in [INPUT, OUTPUT]:
        cluster.frontends[0].call("PUT", f"/v1/topics/{topic}", {"partitions": PARTITIONS})
    workers = []
    try:
        for name in ["worker-1", "worker-2"]:
            program, *arguments = command(name, cluster.folder / name)
            worker = Server(name, pathlib.Path(program), Loopback(), cluster.folder)
            worker.arguments = arguments
            worker.settings = {"KAFKA_SETTINGS": json.dumps(cluster.kafka_settings()), "PYTHONPATH": ":".join(sys.path)}
            workers.append(worker)
            worker.start()
        yield Pipeline(cluster, workers)
    finally:
        for worker in workers:
            worker.kill()


def count(pipeline: Pipeline, flights: list[Flight], faults: list[tuple[str, str]]) -> None:
    portions = len(faults) + 1
    pipeline.process(flights[::portions])
    for number, (action, victim) in enumerate(faults, 1):
        started = time.monotonic()
        pipeline.process(flights[number::portions], functools.partial(pipeline.disturb, action, victim))
        pipeline.cluster.wait_until_healthy()
        print(f"{action} {victim}: {pipeline.counted.total()} flights are counted, after {time.monotonic() - started:.0f} s", flush=True)
    pipeline.finish()
    aborted = sum(pipeline.next_offsets) - len(flights)
    print(f"{len(flights)} flights were counted once. {aborted} counts were aborted, and workers ended {pipeline.restarts} times by themselves.")


def outlast_coordinator(cluster: Cluster) -> None:
    """A producer without a watchdog commits offsets of groups whose cached coordinator has been killed."""
    groups = [f"cached-{number}" for number in range(CACHED_GROUPS)]
    memberships = [Consumer({"group.id": group, "log_level": 0}).consumer_group_metadata() for group in groups]
    producer = Producer({**cluster.kafka_settings(), "transactional.id": "cached", "log_level": 0})
    producer.init_transactions()

    def commit(offset: int) -> None:
        for membership in memberships:
            # The call would ignore a timeout.
            faulthandler.dump_traceback_later(DEADLINE_SECONDS, exit=True)
            producer.begin_transaction()
            producer.produce(OUTPUT, "0", "none")
            producer.flush()
            retry(functools.partial(producer.send_offsets_to_transaction, [TopicPartition(INPUT, 0, offset)], membership))
            retry(producer.commit_transaction)
        faulthandler.cancel_dump_traceback_later()

    commit(0)
    cluster.frontends[1].kill()
    started = time.monotonic()
    commit(1)
    for group in groups:
        offsets = cluster.frontends[0].call("GET", f"/v1/groups/{group}/offsets")["offsets"]
        assert offsets[0]["offset"] == 1, offsets
    print(f"{len(groups)} groups got their offsets without the second frontend, after {time.monotonic() - started:.0f} s")


def read_flights(path: pathlib.Path, records: int) -> list[Flight]:
    """Repeats the file if it is too short."""
    with gzip.open(path) if path.suffix == ".gz" else path.open("rb") as file:
        lines = [line.rstrip() for line in itertools.islice(itertools.cycle(file), records)]
    return [(json.loads(line)["carrier"], line) for line in lines]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the servers and carnax-s3-test-server")
    parser.add_argument("--library", choices=["confluent-kafka", "quix-streams"], default="confluent-kafka")
    parser.add_argument("--file", type=pathlib.Path, default=HERE.parents[1] / "cli/samples/flights.ndjson", help="one flight per line")
    parser.add_argument("--short", action="store_true", help="2,000 flights instead of 50,000, and no pauses")
    arguments = parser.parse_args()
    flights = read_flights(arguments.file, 2_000 if arguments.short else 50_000)

    def command(name: str, folder: pathlib.Path) -> list[str]:
        return [sys.executable, "-B", str(HERE / "counter.py"), arguments.library, name, str(folder)]

    with servers.running(arguments.programs, arguments.programs / "carnax-s3-test-server", Loopback()) as cluster:
        with running(cluster, command) as pipeline:
            count(pipeline, flights, SHORT_FAULTS if arguments.short else FAULTS * 2)
        if not arguments.short:
            outlast_coordinator(cluster)


if __name__ == "__main__":
    main()
