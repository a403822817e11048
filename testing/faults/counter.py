"""A worker of transactions.py: counter.py LIBRARY NAME FOLDER, with the settings of librdkafka as JSON in KAFKA_SETTINGS.

For each record of the input, it writes the number of records with that key so far. An error that the library calls fatal ends the program.
"""

import collections
import faulthandler
import itertools
import json
import os
import sys
import time
from collections.abc import Callable
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition

INPUT, OUTPUT, GROUP = "flights", "counts", "counter"
SESSION_SECONDS, TRANSACTION_SECONDS = 6, 10
CONSUMER = {"session.timeout.ms": SESSION_SECONDS * 1_000, "heartbeat.interval.ms": 1_000}
PRODUCER = {"transaction.timeout.ms": TRANSACTION_SECONDS * 1_000}
BATCH_RECORDS_MAX, BATCH_SECONDS = 500, 0.1
# The worker aborts one of this many transactions after its records are stored.
ABORT_INTERVAL = 7
# Longer than a pause, so that a paused worker goes on and is fenced.
OFFSETS_SECONDS = 2 * TRANSACTION_SECONDS


class Counter:
    """Keeps the counts of a partition in the metadata of its committed offset."""

    def __init__(self, name: str, settings: dict[str, Any]) -> None:
        self.producer = Producer({**settings, **PRODUCER, "transactional.id": f"{GROUP}-{name}"})
        self.consumer = Consumer({**settings, **CONSUMER, "group.id": GROUP, "enable.auto.commit": False})
        self.counts: dict[int, collections.Counter[str]] = {}
        self.batch: list[Any] = []
        self.membership: Any = None

    def run(self) -> None:
        retry(self.producer.init_transactions)
        self.consumer.subscribe([INPUT], on_assign=self.on_assign, on_revoke=lambda *_: self.batch.clear())
        for number in itertools.count(1):
            self.collect()
            try:
                if self.transact(commits=number % ABORT_INTERVAL != 0):
                    continue
            except KafkaException as exception:
                if not exception.args[0].txn_requires_abort():
                    raise
                print(f"aborting: {exception}", flush=True)
            retry(self.producer.abort_transaction)
            for position in self.restore(self.consumer.assignment()):
                self.consumer.seek(position)

    def on_assign(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        # The generation in which the counts were read. A later one would let a replaced worker commit them.
        self.membership = self.consumer.consumer_group_metadata()
        self.consumer.assign(self.restore(partitions))

    def restore(self, partitions: list[TopicPartition]) -> list[TopicPartition]:
        """Reads the committed counts, and returns the positions that belong to them."""
        committed = self.consumer.committed(partitions) if partitions else []
        assert not any(offset.error for offset in committed), committed
        self.counts = {offset.partition: collections.Counter(json.loads(offset.metadata or "{}")) for offset in committed}
        return [TopicPartition(INPUT, offset.partition, offset.offset if offset.offset >= 0 else OFFSET_BEGINNING) for offset in committed]

    def collect(self) -> None:
        self.batch.clear()
        end = time.monotonic() + BATCH_SECONDS
        while not self.batch or (len(self.batch) < BATCH_RECORDS_MAX and time.monotonic() < end):
            if (message := self.consumer.poll(BATCH_SECONDS)) is not None and message.error() is None:
                self.batch.append(message)

    def transact(self, commits: bool) -> bool:
        """Returns whether the transaction is committed."""
        self.producer.begin_transaction()
        ends = {}
        for message in self.batch:
            counts, key = self.counts[message.partition()], message.key().decode()
            counts[key] += 1
            ends[message.partition()] = message.offset() + 1
            self.produce(key, counts[key])
        offsets = [TopicPartition(INPUT, partition, end, json.dumps(self.counts[partition])) for partition, end in ends.items()]
        retry(lambda: self.send_offsets(offsets))
        if commits:
            retry(self.producer.commit_transaction)
        else:
            self.producer.flush()
        return commits

    def send_offsets(self, offsets: list[TopicPartition]) -> None:
        """Ends the program if librdkafka waits for a coordinator that has left the broker list. It would ignore a timeout."""
        faulthandler.dump_traceback_later(OFFSETS_SECONDS, exit=True)
        try:
            self.producer.send_offsets_to_transaction(offsets, self.membership)
        finally:
            faulthandler.cancel_dump_traceback_later()

    def produce(self, key: str, count: int) -> None:
        try:
            self.producer.produce(OUTPUT, str(count), key)
        except KafkaException:
            # The error does not say that the transaction has failed, but that of the commit does.
            self.producer.commit_transaction()
            raise AssertionError("a transaction with a refused record was committed") from None


def retry(call: Callable[[], object]) -> None:
    while True:
        try:
            call()
            return
        except KafkaException as exception:
            if not exception.args[0].retriable():
                raise


def quix_streams(folder: str, settings: dict[str, Any]) -> None:
    """Keeps the counts in RocksDB, with a changelog topic."""
    from quixstreams import Application
    from quixstreams.kafka import ConnectionConfig

    def count(_: bytes, state: Any) -> str:
        state.set("count", state.get("count", 0) + 1)
        return str(state.get("count"))

    application = Application(
        ConnectionConfig.from_librdkafka_dict(settings, ignore_extras=True),
        consumer_group=GROUP,
        processing_guarantee="exactly-once",
        auto_offset_reset="earliest",
        commit_interval=1,
        consumer_extra_config=CONSUMER,
        producer_extra_config=PRODUCER,
        state_dir=folder,
    )
    flights = application.dataframe(application.topic(INPUT, value_deserializer="bytes"))
    flights.apply(count, stateful=True).to_topic(application.topic(OUTPUT, value_serializer="string"))
    application.run()


def main() -> None:
    library, name, folder = sys.argv[1:]
    settings = json.loads(os.environ["KAFKA_SETTINGS"])
    if library == "quix-streams":
        quix_streams(folder, settings)
    else:
        Counter(name, settings).run()


if __name__ == "__main__":
    main()
