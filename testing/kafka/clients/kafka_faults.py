"""Restarts or kills servers under Kafka clients: kafka_faults.py PROGRAMS restart|kill [--seconds N] [--seed N]
[--consumer-protocol]

Idempotent producers append records with keys, and a group of three consumers reads them. Meanwhile, frontends are restarted one after the
other, or frontends and the metadata leader are killed at random. Then every acknowledged record has to be stored, in the order of its key,
and only once, unless its producer sent it again under a new epoch. The group has to receive everything. PROGRAMS is the folder of the
servers, such as target/debug.
"""

import argparse
import collections
import pathlib
import random
import threading
import time

import confluent_kafka
import kafka.record
from confluent_kafka import admin

from harness.servers import on_folder
from kafka_groups import MEMBERS, Members, Reader, committed_offsets

TOPIC = "faults"
GROUP = "readers"
PARTITIONS = 6
PRODUCERS = 2
KEYS = 60
RECORDS_PER_SECOND = 500
DEADLINE = 120


class Producer(threading.Thread):
    """Appends numbered records until it is stopped."""

    def __init__(self, name, servers):
        super().__init__(daemon=True)
        self.name, self.is_stopped = name, threading.Event()
        self.stored, self.failed, self.slowest = {}, [], 0.0
        self.client = confluent_kafka.Producer({
            "bootstrap.servers": servers, "client.id": name, "enable.idempotence": True, "linger.ms": 20, "log_level": 0,
            "error_cb": self.on_error,
        })

    def on_error(self, error):
        # Others describe connections, which the client opens again.
        if error.fatal():
            self.failed.append(error)

    def on_delivery(self, error, message):
        if error is not None:
            self.failed.append(error)
        else:
            self.slowest = max(self.slowest, message.latency())
            self.stored[message.value()] = (message.partition(), message.offset())

    def run(self):
        started = time.monotonic()
        number = 0
        while not self.is_stopped.is_set():
            if number > (time.monotonic() - started) * RECORDS_PER_SECOND:
                self.client.poll(0.005)
                continue
            key = f"{self.name}-{number % KEYS}"
            self.client.produce(TOPIC, f"{key}/{number}", key, on_delivery=self.on_delivery)
            self.client.poll(0)
            number += 1
        assert self.client.flush(DEADLINE) == 0, f"{self.name} has unsent records"


def restart(servers, seconds, _):
    """Restarts the frontends one after the other."""
    end, count = time.monotonic() + seconds, 0
    while time.monotonic() < end:
        for frontend in servers.frontends:
            frontend.stop()
            frontend.start()
            frontend.wait_until_ready()
            count += 1
            time.sleep(5)
    return f"{count} restarts"


def kill(servers, seconds, choices):
    """Kills a frontend or the metadata leader every few seconds."""
    end, killed = time.monotonic() + seconds, collections.Counter()
    while time.monotonic() < end:
        time.sleep(choices.uniform(1, 5))
        kind = choices.choice(["frontend", "metadata leader"])
        victim = choices.choice(servers.frontends) if kind == "frontend" else servers.leader()
        victim.kill()
        killed[kind] += 1
        time.sleep(choices.uniform(0, 3))
        victim.start()
    for server in servers.nodes + servers.frontends:
        server.wait_until_ready()
    return ", ".join(f"{count} times {kind}" for kind, count in killed.items()) + " killed"


def stored_records(frontend):
    """All records by partition, with the epochs of their producers."""
    for partition in range(PARTITIONS):
        records, offset, end = [], 0, 1
        while offset < end:
            path = f"/v1/topics/{TOPIC}/partitions/{partition}/records?offset={offset}&max_bytes=8000000"
            with frontend.open("GET", path, headers={"accept": "application/vnd.carnax.batches"}) as response:
                batches = kafka.record.MemoryRecords(response.read())
                offset, end = (int(response.headers[f"carnax-{name}"]) for name in ["next-offset", "high-watermark"])
            while batches.has_next():
                batch = batches.next_batch()
                records += [(record.offset, record.value, batch.producer_epoch) for record in batch]
        assert [offset for offset, _, _ in records] == list(range(end)), f"partition {partition} has gaps"
        yield partition, records


def check_stored(frontend, producers):
    """Returns the number of records that were stored again under a new epoch."""
    acknowledged = {value: place for producer in producers for value, place in producer.stored.items()}
    places, again = {}, 0
    for partition, records in stored_records(frontend):
        last = {}
        for offset, value, epoch in records:
            if value in places:
                assert epoch > places[value][2], f"{value} is stored twice in epoch {epoch}: {places[value]}, {partition}/{offset}"
                again += 1
                continue
            places[value] = (partition, offset, epoch)
            key, number = value.rsplit(b"/", 1)
            assert int(number) > last.get(key, -1), f"{value} at {partition}/{offset} came after {last[key]}"
            last[key] = int(number)
    lost = acknowledged.keys() - places.keys()
    assert not lost, f"{len(lost)} acknowledged records are lost: {sorted(lost)[:5]}"
    return again, sum(len(records) for _, records in stored_records(frontend))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path)
    parser.add_argument("faults", choices=["restart", "kill"])
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--consumer-protocol", action="store_true", help="use group.protocol=consumer")
    arguments = parser.parse_args()
    print(f"seed {arguments.seed}", flush=True)
    with on_folder(arguments.programs, 2, "--kafka-session-ms", "3000") as servers:
        client = admin.AdminClient({"bootstrap.servers": servers.bootstrap_servers(), "log_level": 0})
        client.create_topics([admin.NewTopic(TOPIC, PARTITIONS)])[TOPIC].result(DEADLINE)
        producers = [Producer(f"producer-{number}", servers.bootstrap_servers()) for number in range(PRODUCERS)]
        member = "consumer-protocol" if arguments.consumer_protocol else "confluent-kafka"
        with Members(member, servers.bootstrap_servers(), TOPIC, GROUP, 100) as members:
            reader = Reader()
            for producer in producers:
                producer.start()
            faults = {"restart": restart, "kill": kill}[arguments.faults]
            summary = faults(servers, arguments.seconds, random.Random(arguments.seed))
            for producer in producers:
                producer.is_stopped.set()
            for producer in producers:
                producer.join(DEADLINE)
                assert not producer.is_alive() and not producer.failed, f"{producer.name}: {producer.failed[:5]}"
            again, count = check_stored(servers.frontends[0], producers)
            reader.read_until(members, lambda: len(reader.received) == count)
            # The last commit follows the last record.
            reader.read_until(members, lambda: sum(committed_offsets(client, GROUP).values()) == count)
            group = client.describe_consumer_groups([GROUP])[GROUP].result(DEADLINE)
            assigned = sum(len(member.assignment.topic_partitions) for member in group.members)
            assert (len(group.members), assigned) == (MEMBERS, PARTITIONS), f"{len(group.members)} members with {assigned} partitions"
            # When servers are killed, requests can time out. The consumers continue.
            assert arguments.faults == "kill" or not reader.errors, reader.errors[:5]
        slowest = max(producer.slowest for producer in producers)
        print(f"{summary}. {count} records are stored, {again} of them again under a new epoch. The slowest took {slowest:.1f} s.")
        rejected = ", ".join(f"{count} {reason}" for reason, count in reader.rejected.items()) or "none"
        again = sum(reader.received.values()) - count
        print(f"The group received all, {again} of them again. Rejected commits: {rejected}. Errors: {len(reader.errors)}.")


if __name__ == "__main__":
    main()
