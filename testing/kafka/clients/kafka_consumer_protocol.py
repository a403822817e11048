"""A group with group.protocol=consumer: kafka_consumer_protocol.py BOOTSTRAP_SERVERS

While records arrive, members join and leave, and a static member restarts. All records have to be received, those that were committed only
once, and the restart must not change any assignment.
"""

import collections
import sys
import time

import confluent_kafka
from confluent_kafka import admin

TOPIC = "consumer-protocol"
GROUP = "consumer-protocol-readers"
PARTITIONS = 6
DEADLINE = 60


class Member:
    def __init__(self, servers, instance=None):
        settings = {
            "bootstrap.servers": servers, "group.id": GROUP, "group.protocol": "consumer", "auto.offset.reset": "earliest",
            "enable.auto.commit": False, "log_level": 0,
        }
        if instance is not None:
            settings["group.instance.id"] = instance
        self.changes = 0
        self.consumer = confluent_kafka.Consumer(settings)
        self.consumer.subscribe([TOPIC], on_assign=self.on_change, on_revoke=self.on_change)

    def on_change(self, _, partitions):
        self.changes += len(partitions) > 0

    def partitions(self):
        return {partition.partition for partition in self.consumer.assignment()}


class Group:
    """Appends records and reads them until a condition is met."""

    def __init__(self, servers):
        self.producer = confluent_kafka.Producer({"bootstrap.servers": servers, "linger.ms": 20})
        self.members, self.produced = [], 0
        self.received, self.committed = collections.Counter(), collections.Counter()

    def run_until(self, is_done, what):
        started = time.monotonic()
        while not is_done():
            assert time.monotonic() - started < DEADLINE, f"{what}: {[member.partitions() for member in self.members]}"
            for _ in range(10):
                self.producer.produce(TOPIC, str(self.produced), partition=self.produced % PARTITIONS)
                self.produced += 1
            self.producer.poll(0)
            for member in self.members:
                self.read(member)

    def read(self, member):
        batch = member.consumer.consume(1_000, timeout=0.05)
        for message in batch:
            assert not message.error(), message.error()
            place = (message.partition(), message.offset())
            assert place[1] >= self.committed[place[0]], f"committed record {place} was delivered again"
            self.received[place] += 1
        if batch:
            for position in member.consumer.commit(asynchronous=False):
                assert position.error is None, position
                # Partitions without a new position have a negative offset.
                self.committed[position.partition] = max(self.committed[position.partition], position.offset)

    def is_balanced(self):
        owned = [member.partitions() for member in self.members]
        return all(len(partitions) == PARTITIONS // len(owned) for partitions in owned) and len(set().union(*owned)) == PARTITIONS

    def end(self):
        assert self.producer.flush(DEADLINE) == 0
        started = time.monotonic()
        while len(self.received) < self.produced:
            assert time.monotonic() - started < DEADLINE, f"{len(self.received)} of {self.produced} records"
            for member in self.members:
                self.read(member)
        for member in self.members:
            member.consumer.close()
        counts = [self.produced, sum(self.received.values()), sum(self.committed.values())]
        assert len(set(counts)) == 1, f"produced, received and committed: {counts}"


def main(servers):
    started = time.monotonic()
    client = admin.AdminClient({"bootstrap.servers": servers})
    client.create_topics([admin.NewTopic(TOPIC, PARTITIONS)])[TOPIC].result(DEADLINE)
    group = Group(servers)
    group.members = [Member(servers), Member(servers), Member(servers, "static")]
    group.run_until(group.is_balanced, "three members share the partitions")
    described = client.describe_consumer_groups([GROUP])[GROUP].result(DEADLINE)
    assert [member.group_instance_id for member in described.members].count("static") == 1, described.members
    assert described.type == confluent_kafka.ConsumerGroupType.CONSUMER, described.type

    group.members.pop(0).consumer.close()
    group.run_until(group.is_balanced, "the others get the partitions of a member that left")

    other, static = group.members
    changes, partitions = other.changes, static.partitions()
    static.consumer.close()
    group.members = [other, Member(servers, "static")]
    group.run_until(group.is_balanced, "a static member returns")
    assert group.members[1].partitions() == partitions, "the static member has other partitions"
    assert other.changes == changes, "the restart of a static member caused a rebalance"
    group.end()
    print(f"group.protocol=consumer: {group.produced} records, {time.monotonic() - started:.1f} s", flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
