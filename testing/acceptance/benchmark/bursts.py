"""Bursts of default Python producers to one `bucket` partition. Both libraries keep one batch of a partition in flight."""

import asyncio
import contextlib
import dataclasses
import functools
import time

from aiokafka import AIOKafkaProducer
from kafka import KafkaProducer

import report
from cluster import Cluster, Plan
from run import Run

VALUE = b"x" * 5_000
# A burst of 12 MB has the default timeouts of kafka-python. Those of a smaller burst are shorter in proportion.
FULL_RECORDS = 2_400
DELIVERY_SECONDS = 120
REQUEST_SECONDS = 30


@dataclasses.dataclass(frozen=True)
class Burst:
    stored: int
    seconds: float
    puts: int


def send_with_kafka_python(servers: str, topic: str, records: int) -> None:
    """`flush` raises nothing when records expire."""
    delivery_ms = 1_000 * DELIVERY_SECONDS * records // FULL_RECORDS
    request_ms = 1_000 * REQUEST_SECONDS * records // FULL_RECORDS
    producer = KafkaProducer(bootstrap_servers=servers, delivery_timeout_ms=delivery_ms, request_timeout_ms=request_ms)
    for _ in range(records):
        producer.send(topic, VALUE)
    producer.flush()
    producer.close()


def send_with_aiokafka(servers: str, topic: str, records: int) -> None:
    """`send` waits for room in a batch instead of queueing the record, so the delivery timeout applies to the whole loop."""

    async def send() -> None:
        async with AIOKafkaProducer(bootstrap_servers=servers) as producer:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(DELIVERY_SECONDS * records / FULL_RECORDS):
                    for _ in range(records):
                        await producer.send(topic, VALUE)

    asyncio.run(send())


PRODUCERS = {"kafka-python": send_with_kafka_python, "aiokafka": send_with_aiokafka}


def burst(cluster: Cluster, library: str, records: int) -> Burst:
    """Sends the records to a new topic, and counts those that the cluster has stored."""
    cluster.create_topic(library, 1)
    cluster.take_store_requests()
    started = time.monotonic()
    PRODUCERS[library](cluster.bootstrap_servers(), library, records)
    return Burst(cluster.stored_records(library), time.monotonic() - started, cluster.take_store_requests()["put"])


def report_bursts(run: Run) -> None:
    """The bursts have their full size from 20 measured seconds on."""
    records = min(FULL_RECORDS, round(FULL_RECORDS * run.seconds / 20))
    results = run.side_by_side([(Plan(frontends=1), functools.partial(burst, library=library, records=records)) for library in PRODUCERS])
    for library, result in zip(PRODUCERS, results, strict=True):
        details = f"{result.stored * len(VALUE) / result.seconds / 1e6:.2f} MB/s, {result.puts / result.seconds:.1f} PUT/s, {result.seconds:.0f} s"
        report.line(run.name, f"{library}, records stored", result.stored, at_least=records, details=details)
