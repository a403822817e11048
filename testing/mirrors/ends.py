"""A forwarding mirror tells no reader that a partition ends before an acknowledged record, even if it is paused or its source is silent.

Kafka Streams restores its state up to the end from ListOffsets. Applications with librdkafka read until a fetch reports the end.
"""

import pathlib
import signal
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

import clusters
from failover import address, wait_for_copy
from harness.servers import Cluster

TOPIC = "ends-changelog"
PARTITIONS = 3
# After the time of all earlier records.
LATER_MS = int(time.time() * 1000) + 60_000


def write(producer: Producer, timestamp: int = 0) -> None:
    """Appends one record to each partition."""
    errors: list[KafkaError | None] = []
    for partition in range(PARTITIONS):
        producer.produce(TOPIC, "value", partition=partition, timestamp=timestamp, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(60) == 0 and not any(errors), errors


def reader(new: Cluster, isolation: str) -> Consumer:
    settings = {"group.id": "ends", "enable.auto.commit": False, "enable.partition.eof": True, "isolation.level": isolation}
    return Consumer(address(new) | settings)


def offsets_at(consumer: Consumer, timestamp: int, seconds: float = 60) -> list[int]:
    """The timestamp -1 asks for the ends."""
    found = consumer.offsets_for_times([TopicPartition(TOPIC, partition, timestamp) for partition in range(PARTITIONS)], seconds)
    for one in found:
        if one.error:
            raise KafkaException(one.error)
    return [one.offset for one in found]


def next_message(consumer: Consumer) -> Message:
    message = consumer.poll(60)
    assert message is not None
    return message


def read_copied(consumer: Consumer, count: int) -> None:
    """Reads partition 0, which must not seem to end there."""
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    for offset in range(count):
        message = next_message(consumer)
        assert (message.error(), message.offset()) == (None, offset)
    early = consumer.poll(3)
    assert early is None, f"{early.error()} at offset {early.offset()}"


def run(programs: pathlib.Path, source: clusters.Source, _short: bool) -> None:
    admin = AdminClient(source.settings)
    admin.create_topics([NewTopic(TOPIC, PARTITIONS)])[TOPIC].result()
    with clusters.destination(programs, {"old": source.settings}) as new:
        new.carnax("mirror", "create", "old", "--topics", TOPIC, "--forward")
        wait_for_copy(new, "old", TOPIC)
        producer = Producer(address(new) | {"enable.idempotence": True})
        readers = [reader(new, isolation) for isolation in ["read_committed", "read_uncommitted"]]

        copied = 5
        for count in range(1, copied + 1):
            write(producer, LATER_MS - 1)
            assert readers[count % 2].get_watermark_offsets(TopicPartition(TOPIC, 0), 60) == (0, count)
        wait_for_copy(new, "old", TOPIC)

        new.carnax("mirror", "pause", "old")
        write(producer, LATER_MS)
        for consumer in readers:
            assert offsets_at(consumer, -1) == [copied + 1] * PARTITIONS
            assert offsets_at(consumer, LATER_MS) == [copied] * PARTITIONS
            assert offsets_at(consumer, LATER_MS + 1) == [-1] * PARTITIONS
            read_copied(consumer, copied)

        for broker in source.brokers:
            broker.signal(signal.SIGSTOP)
        try:
            read_copied(readers[0], copied)
            try:
                ends = offsets_at(readers[0], -1, seconds=3)
            except KafkaException:
                pass
            else:
                raise AssertionError(f"ends without the source: {ends}")
        finally:
            for broker in source.brokers:
                broker.signal(signal.SIGCONT)

        new.carnax("mirror", "resume", "old")
        for consumer in readers:
            last, end = next_message(consumer), next_message(consumer)
            assert (last.error(), last.offset()) == (None, copied)
            error = end.error()
            assert error and (error.code(), end.offset()) == (KafkaError._PARTITION_EOF, copied + 1)
            consumer.close()
