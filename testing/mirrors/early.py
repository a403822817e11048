"""Clients and retention are faster than the copy: no record is repeated, kept from the source, or skipped unnoticed."""

import pathlib
import urllib.error

from confluent_kafka import Consumer, Producer, TopicPartition

import clusters
from differences import append, create
from failover import address, topics, wait_for_copy
from harness.servers import Cluster, Server
from harness.waiting import wait_for

OPTIONS = ["mirror", "create", "old", "--topics", "early-*", "--forward"]


def status_of(server: Server, method: str, path: str, body: object = None) -> int:
    try:
        with server.open(method, path, body) as response:
            return response.status
    except urllib.error.HTTPError as error:
        return error.code


def retention_during_the_first_copy(old: Server, new: Cluster) -> None:
    """At this rate, the copy takes minutes for each record."""
    create(old, "early-large", 0)
    for _ in range(10):
        append(old, "early-large", 1, "x" * 300_000)
    new.carnax(*OPTIONS, "--bytes-per-second", "1024")
    wait_for("first record", lambda: any(topic["partitions"][0]["end"] for topic in topics(new, "old").values()))
    old.call("DELETE", "/v1/topics/early-large/partitions/0/records?before=8")
    new.carnax(*OPTIONS)
    partition = wait_for(
        "end of the copy", lambda: [one for one in topics(new, "old")["early-large"]["partitions"] if one["end"] == 10 or one["stopped"]]
    )[0]
    assert not partition["stopped"] and 0 < partition["skipped_from"] < partition["skipped_to"] == 8, partition
    assert "skipped: early-large/0" in new.carnax("mirror", "status", "old")


def clients_before_the_copy(old: Server, new: Cluster) -> None:
    here = new.frontends[0]
    create(old, "early-read", 10)
    wait_for_copy(new, "old", "early-read")
    new.carnax("mirror", "pause", "old")
    append(old, "early-read", 10)
    assert here.call("GET", "/v1/topics/early-read/partitions/0/records?offset=15")["records"] == []
    consumer = Consumer(address(new) | {"group.id": "checkpoint", "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    consumer.assign([TopicPartition("early-read", 0, 15)])
    # The source does not have the topic either, until the producer has asked for it here.
    producer = Producer(address(new) | {"topic.metadata.propagation.max.ms": 120_000})
    assert producer.list_topics("early-new", 60).topics["early-new"].error
    producer.produce("early-new", "first", partition=0)
    assert consumer.poll(2) is None
    create(old, "early-new", 0)
    assert status_of(here, "PUT", "/v1/topics/early-new", {"partitions": 1}) == 503
    assert status_of(here, "PUT", "/v1/topics/early-own", {"partitions": 1}) == 201

    new.carnax("mirror", "resume", "old")
    assert [message.offset() for message in consumer.consume(5, 60)] == list(range(15, 20))
    consumer.close()
    assert producer.flush(120) == 0
    assert [one["value"] for one in old.call("GET", "/v1/topics/early-new/partitions/0/records?offset=0")["records"]] == ["first"]


def configuration(old: Server, new: Cluster) -> None:
    """An operator's `read.only` is copied, but not the fence of a promotion, and not Kafka's number for no limit."""
    old.call("PATCH", "/v1/topics/early-large", {"config": {"read.only": "true"}})
    wait_for("read.only", lambda: new.frontends[0].call("GET", "/v1/topics/early-large")["config"].get("read.only") == "true")
    new.carnax("mirror", "promote", "old", "--writers-stopped", "--yes")
    records = {"records": [{"value": "v"}]}
    assert [status_of(new.frontends[0], "POST", f"/v1/topics/early-{name}/records", records) for name in ["large", "read"]] == [403, 200]
    assert new.frontends[0].call("GET", "/v1/topics/early-read")["config"].get("max.compaction.lag.ms", "-1") == "-1"


def run(programs: pathlib.Path, source: clusters.Source, _short: bool) -> None:
    if source.cluster is None:
        print("early: left out, because it needs the HTTP API of its source")
        return
    old = source.cluster.frontends[0]
    with clusters.destination(programs, {"old": source.settings}) as new:
        retention_during_the_first_copy(old, new)
        clients_before_the_copy(old, new)
        configuration(old, new)
