"""Two clusters with their own buckets: the first is killed under load, the standby takes over, and the topics go back.

Each acknowledged record that the standby lacks must be within the reported offsets and times.
"""

import dataclasses
import json
import pathlib
import time
from typing import Any

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

import clusters
from harness.servers import Cluster
from harness.waiting import wait_for

PARTITIONS = 3
GROUP = "billing"
Records = dict[tuple[int, int], bytes | None]


@dataclasses.dataclass
class Load:
    """An idempotent producer that remembers when each record was acknowledged."""

    settings: clusters.Settings
    topic: str
    records: Records = dataclasses.field(default_factory=dict)
    times: dict[tuple[int, int], float] = dataclasses.field(default_factory=dict)
    errors: list[int] = dataclasses.field(default_factory=list)

    def __post_init__(self) -> None:
        self.producer = Producer(self.settings | {"enable.idempotence": True})

    def send(self, count: int) -> bool:
        for index in range(count):
            self.producer.produce(self.topic, f"{time.time_ns()} {index}", partition=index % PARTITIONS, on_delivery=self.note)
        self.producer.poll(0)
        return True

    def write(self, count: int) -> Records:
        self.send(count)
        assert self.producer.flush(60) == 0
        return self.records

    def note(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self.errors.append(error.code())
        else:
            self.records[place(message)], self.times[place(message)] = message.value(), time.time() * 1000


def place(message: Message) -> tuple[int, int]:
    return message.partition() or 0, message.offset() or 0


def address(cluster: Cluster) -> clusters.Settings:
    return cluster.kafka_settings() if cluster.has_tokens else {"bootstrap.servers": cluster.bootstrap_servers(), "log_level": 0}


def read(cluster: Cluster, topic: str) -> Records:
    consumer = Consumer(address(cluster) | {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 50})
    consumer.assign([TopicPartition(topic, partition, -2) for partition in range(PARTITIONS)])
    records: Records = {}
    ended = set[int | None]()
    while len(ended) < PARTITIONS:
        message = consumer.poll(60)
        assert message is not None
        if error := message.error():
            assert error.code() == KafkaError._PARTITION_EOF, error
            ended.add(message.partition())
        else:
            records[place(message)] = message.value()
    consumer.close()
    return records


def status(cluster: Cluster, mirror: str) -> Any:
    return cluster.frontends[0].call("GET", f"/v1/mirrors/{mirror}")


def topics(cluster: Cluster, mirror: str) -> dict[str, Any]:
    return {topic["name"]: topic for topic in status(cluster, mirror)["topics"]}


def is_complete(cluster: Cluster, mirror: str, topic: str, since: float) -> bool:
    return bool((topics(cluster, mirror).get(topic, {}).get("complete_at") or 0) > since * 1000)


def wait_for_copy(cluster: Cluster, mirror: str, topic: str) -> None:
    now = time.time()
    wait_for(f"copy of {topic}", lambda: is_complete(cluster, mirror, topic, now))


def assert_refused(cluster: Cluster, words: str, *arguments: str) -> None:
    code, output = clusters.attempt(cluster, *arguments)
    assert code and words in output, output


def assert_fenced(settings: clusters.Settings, topic: str) -> None:
    load = Load(settings, topic)
    assert not load.write(1) and load.errors == [KafkaError.TOPIC_AUTHORIZATION_FAILED], load.errors


def fail_over(east: Cluster, west: Cluster) -> Records:
    """Returns the records that survive."""
    load, started = Load(address(east), "orders"), time.time()
    west.carnax("mirror", "create", "east", "--topics", "*", "--workers", "2")
    wait_for("writers in the status", lambda: load.send(60) and topics(west, "east").get("orders", {}).get("has_direct_writers"))
    wait_for("copy under load", lambda: load.send(60) and is_complete(west, "east", "orders", started))
    assert_refused(west, "still has writers at the source", "mirror", "promote", "east")

    # The last records are surely lost, and no worker has seen them.
    for frontend in west.frontends:
        frontend.kill()
    load.write(300)
    load.send(300)
    for server in east.servers:
        server.kill()
    load.producer.purge()
    for frontend in west.frontends:
        frontend.start()
    west.wait_until_healthy()
    wait_for("report of the outage", lambda: any("failed to connect" in problem for problem in status(west, "east")["problems"]))
    assert west.leader().metric("carnax_metadata_mirror_lag_seconds") > 0

    assert "may be lost" in west.carnax("mirror", "promote", "east", "--force", "--yes")
    report, kept = topics(west, "east")["orders"], read(west, "orders")
    lost = load.records.keys() - kept.keys()
    assert len(lost) >= 300 and kept and kept.items() <= load.records.items()
    for partition, offset in lost:
        reported = report["partitions"][partition]
        assert reported["copied_end"] <= offset < reported["first_new_offset"], (offset, reported)
        assert load.times[partition, offset] >= report["complete_at"]

    for server in east.servers:
        server.start()
    east.wait_until_healthy()
    wait_for("fence", lambda: not any(topic["fence_pending"] for topic in topics(west, "east").values()))
    assert_fenced(address(east), "orders")
    surplus = len(read(east, "orders")) - len(kept)
    wait_for("report of the surplus", lambda: topics(west, "east")["orders"]["surplus_offsets"] == surplus)
    return kept


def join(cluster: Cluster) -> Consumer:
    consumer = Consumer(address(cluster) | {"group.id": GROUP, "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    return consumer


def receive(consumer: Consumer, count: int) -> Records:
    records: Records = {}

    def has_all() -> bool:
        for message in consumer.consume(1_000, 0.2):
            if not message.error():
                records[place(message)] = message.value()
        return len(records) >= count

    wait_for("records of the group", has_all)
    return records


def has_problem(cluster: Cluster, mirror: str, words: str) -> bool:
    return any(words in problem for problem in status(cluster, mirror)["problems"])


def go_back(east: Cluster, west: Cluster, orders: int) -> None:
    """`quiet` has lost nothing, and is adopted. `orders` must be copied again, but not while a group would repeat it."""
    worker = join(west)
    receive(worker, orders)
    worker.commit(asynchronous=False)
    worker.close()
    returned = join(east)
    receive(returned, 1)

    quiet_id = east.frontends[0].call("GET", "/v1/topics/quiet")["topic_id"]
    east.carnax("mirror", "create", "west", "--topics", "*", "--groups", GROUP)
    wait_for("refusal of the group", lambda: has_problem(east, "west", f"`carnax mirror return west {GROUP} --force`"))
    returned.close()
    east.carnax("mirror", "return", "west", GROUP, "--force")
    wait_for("refusal of orders", lambda: has_problem(east, "west", "orders is not copied: a topic with this name"))
    assert_refused(east, "orders is not copied", "mirror", "promote", "west")
    east.carnax("topic", "delete", "orders")
    wait_for_copy(east, "west", "orders")
    promoted = json.loads(east.carnax("mirror", "promote", "west", "--output", "json", "--yes"))
    assert promoted["state"] == "promoted" and not any(topic["forced"] for topic in promoted["topics"])
    assert east.frontends[0].call("GET", "/v1/topics/quiet")["topic_id"] == quiet_id


def run(programs: pathlib.Path, _source: clusters.Source, short: bool) -> None:
    with clusters.destination(programs, {}) as east, clusters.destination(programs, {"east": address(east)}, 1 if short else 2) as west:
        clusters.describe(east, "west", address(west))
        for topic in ["orders", "quiet"]:
            east.carnax("topic", "create", topic, "--partitions", str(PARTITIONS))
        expected = {"quiet": Load(address(east), "quiet").write(30), "orders": fail_over(east, west)}
        for topic, records in expected.items():
            new = Load(address(west), topic).write(30)
            assert len(new) == 30 and min(offset for _, offset in new) > 1_000_000
            records |= new
        go_back(east, west, len(expected["orders"]))
        for topic, records in expected.items():
            assert_fenced(address(west), topic)
            new = Load(address(east), topic).write(30)
            assert len(new) == 30 and read(east, topic) == records | new
            if topic == "orders":
                worker = join(east)
                assert receive(worker, 30) == new, "the group repeats what it has committed in the west"
                worker.close()
