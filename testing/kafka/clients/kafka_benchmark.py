"""Compares servers with the Kafka protocol in one run: kafka_benchmark.py [--seconds 5] [--rounds 3] NAME=BOOTSTRAP_SERVERS…

The servers take turns. Rates are medians of the rounds; the client is librdkafka with its defaults.
"""

import argparse
import itertools
import statistics
import struct
import threading
import time
import uuid

import confluent_kafka
from confluent_kafka import admin

VALUE = bytes(range(250)) * 4  # 1 kB
PARTITIONS = 12
DEADLINE = 60
TAIL_RATE = 100


def produce(servers, topic, writers, records, seconds):
    """Records per second of writers that send so many records at once and wait until all are acknowledged."""
    end, counts = time.monotonic() + seconds, [0] * writers
    failed = []

    def write(number):
        producer = confluent_kafka.Producer({"bootstrap.servers": servers})
        while time.monotonic() < end:
            for _ in range(records):
                producer.produce(topic, VALUE, str(number), on_delivery=lambda error, _: error and failed.append(error))
            assert producer.flush(DEADLINE) == 0
            counts[number] += records

    threads = [threading.Thread(target=write, args=[number]) for number in range(writers)]
    started = time.monotonic()
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not failed, failed[:3]
    return sum(counts) / (time.monotonic() - started)


def consume(servers, topic):
    """Records per second of one consumer that reads the whole topic."""
    consumer = confluent_kafka.Consumer({"bootstrap.servers": servers, "group.id": "benchmark", "enable.auto.commit": False})
    partitions = [confluent_kafka.TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)]
    total = sum(consumer.get_watermark_offsets(partition, DEADLINE)[1] for partition in partitions)
    consumer.assign(partitions)
    count, started = 0, time.monotonic()
    while count < total:
        found = consumer.consume(10_000, 1)
        assert found or time.monotonic() < started + DEADLINE, f"{count} of {total} records"
        count += len(found)
    rate = count / (time.monotonic() - started)
    consumer.close()
    return rate


def tail(servers, topic, seconds):
    """Times from `produce` to the consumer, in milliseconds."""
    consumer = confluent_kafka.Consumer({"bootstrap.servers": servers, "group.id": "benchmark", "enable.auto.commit": False})
    start = consumer.get_watermark_offsets(confluent_kafka.TopicPartition(topic, 0), DEADLINE)[1]
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, start)])
    count, times = TAIL_RATE * seconds, []

    def write():
        producer = confluent_kafka.Producer({"bootstrap.servers": servers, "linger.ms": 0})
        started = time.monotonic()
        for number in range(count):
            time.sleep(max(0, started + number / TAIL_RATE - time.monotonic()))
            producer.produce(topic, struct.pack("d", time.monotonic()), partition=0)
            producer.poll(0)
        assert producer.flush(DEADLINE) == 0

    writer = threading.Thread(target=write)
    writer.start()
    while len(times) < count:
        message = consumer.poll(DEADLINE)
        assert message is not None and message.error() is None, f"{len(times)} of {count} records"
        # Some servers report an end before the last acknowledged records.
        if message.value() != VALUE:
            times.append((time.monotonic() - struct.unpack("d", message.value())[0]) * 1000)
    writer.join()
    consumer.close()
    return times


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("servers", nargs="+", metavar="NAME=BOOTSTRAP_SERVERS")
    parser.add_argument("--seconds", type=int, default=5, help="duration of each measurement")
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    servers = dict(server.split("=", 1) for server in arguments.servers)
    topics, rates, times = {}, {}, {}
    for name, address in servers.items():
        topics[name] = f"benchmark-{uuid.uuid4().hex[:8]}"
        client = admin.AdminClient({"bootstrap.servers": address})
        client.create_topics([admin.NewTopic(topics[name], PARTITIONS, 1)])[topics[name]].result(DEADLINE)
    # Latency comes first, while the servers have nothing to clean up or merge.
    for _, (name, address) in itertools.product(range(arguments.rounds), servers.items()):
        times.setdefault(name, []).extend(tail(address, topics[name], arguments.seconds))
    for _, (name, address) in itertools.product(range(arguments.rounds), servers.items()):
        for writers, records in [(64, 100), (8, 1000)]:
            rate = produce(address, topics[name], writers, records, arguments.seconds)
            rates.setdefault((f"{writers} writers of {records} records, records/s", name), []).append(rate)
        rates.setdefault(("catch-up, records/s", name), []).append(consume(address, topics[name]))
    for (measurement, name), values in sorted(rates.items()):
        print(f"{measurement:42} {name:16} {statistics.median(values):10,.0f}  ({min(values):,.0f} to {max(values):,.0f})")
    for name, values in times.items():
        percentiles = statistics.quantiles(values, n=100)
        print(f"{f'{TAIL_RATE} records/s until received, ms':42} {name:16} p50 {percentiles[49]:.1f}, p99 {percentiles[98]:.1f}")


if __name__ == "__main__":
    main()
