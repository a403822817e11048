"""A mirror through changes and losses at its source, a restore of its own cluster, and a planned promotion."""

import json
import pathlib
import time
import urllib.error
from typing import Any

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType
from confluent_kafka.cimpl import NewPartitions, NewTopic

import clusters
from failover import PARTITIONS, Load, assert_fenced, assert_refused, read, status, topics, wait_for_copy
from harness.servers import Cluster
from harness.waiting import wait_for

MIRROR, EVENTS, JOBS, AGAIN = "old", "following-events", "following-jobs", "following-again"


def finish(futures: dict[Any, Any]) -> None:
    for future in futures.values():
        future.result()


def check_queue_and_table(source: clusters.Source, cluster: Cluster) -> None:
    """Both read a following topic, and a delivery time holds although a marker precedes its record."""
    frontend = cluster.frontends[0]
    frontend.call("PUT", "/v1/queues/jobs", {"topics": [JOBS], "start": "earliest"})
    frontend.call("PATCH", f"/v1/topics/{JOBS}", {"config": {"table.mode": "raw", "table.interval.ms": "1000"}})
    producer = Producer(source.application | {"transactional.id": JOBS})
    producer.init_transactions(60)
    for value, delay in [("aborted", 0), ("later", 3_600), ("now", 0)]:
        producer.begin_transaction()
        producer.produce(JOBS, value, "k", partition=0, headers={"carnax-deliver-at": str(int((time.time() + delay) * 1000))})
        producer.flush(60)
        (producer.abort_transaction if value == "aborted" else producer.commit_transaction)(60)
    wait_for_copy(cluster, MIRROR, JOBS)
    received = wait_for("job", lambda: frontend.call("POST", "/v1/queues/jobs/receive", {"max": 10})["messages"])
    assert [message["value"] for message in received] == ["now"], received
    wait_for("export", lambda: frontend.call("GET", f"/v1/tables/{JOBS}")["rows"] == 2)
    try:
        frontend.call("POST", f"/v1/topics/{JOBS}/records", {"records": [{"value": "x"}]})
    except urllib.error.HTTPError as error:
        assert error.code == 503 and "follows a mirror" in json.load(error)["detail"]
        return
    raise AssertionError("a following topic has accepted an append")


def check_losses(admin: AdminClient, cluster: Cluster, load: Load) -> None:
    """The source changes while the mirror is paused."""
    assert status(cluster, MIRROR)["state"] == "paused"
    load.write(30)
    finish(admin.delete_records([TopicPartition(EVENTS, 0, 15), TopicPartition(EVENTS, 1, 5)]))
    load.records = {(partition, offset): value for (partition, offset), value in load.records.items() if offset >= [15, 5, 0][partition]}
    retention = ConfigEntry("retention.ms", "123456789", incremental_operation=AlterConfigOpType.SET)
    finish(admin.incremental_alter_configs([ConfigResource(ResourceType.TOPIC, JOBS, incremental_configs=[retention])]))
    finish(admin.create_partitions([NewPartitions(JOBS, 5)]))
    finish(admin.delete_topics([AGAIN]))
    finish(admin.create_topics([NewTopic(AGAIN, PARTITIONS)]))

    cluster.carnax("mirror", "resume", MIRROR)
    wait_for("stops", lambda: cluster.leader().metric("carnax_metadata_mirror_stopped") == 2)
    text = cluster.carnax("mirror", "status", MIRROR)
    assert f"{EVENTS}/0: the source deleted offsets 10..15" in text and f"{AGAIN}/0: the source has another topic" in text, text
    assert_refused(cluster, "is stopped", "mirror", "promote", MIRROR, EVENTS)
    cluster.carnax("topic", "delete", AGAIN)
    cluster.carnax("mirror", "resume", MIRROR, "--skip-deleted")
    wait_for_copy(cluster, MIRROR, AGAIN)
    wait_for_copy(cluster, MIRROR, EVENTS)
    assert read(cluster, EVENTS) == load.records
    jobs = cluster.frontends[0].call("GET", f"/v1/topics/{JOBS}")
    assert (jobs["partitions"], jobs["config"]["retention.ms"], jobs["config"]["table.mode"]) == (5, "123456789", "raw")


def check_given_up(source: clusters.Source, cluster: Cluster) -> None:
    """An open transaction outlasts the promotion, and the fence is lifted."""
    producer = Producer(source.application | {"transactional.id": JOBS, "transaction.timeout.ms": 300_000})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(JOBS, "open", partition=0)
    producer.flush(60)
    assert_refused(cluster, "open transaction", "mirror", "promote", MIRROR, JOBS, "--writers-stopped")
    producer.commit_transaction(60)
    wait_for("lifted fence", lambda: not topics(cluster, MIRROR)[JOBS]["fence_pending"] and Load(source.application, JOBS).write(1))


def check_truncation(source: clusters.Source, cluster: Cluster) -> None:
    """Kafka loses copied records, and has others at their offsets before the mirror looks again."""
    copied = Load(source.application, AGAIN).write(30)
    wait_for_copy(cluster, MIRROR, AGAIN)
    cluster.carnax("mirror", "pause", MIRROR)
    for broker in source.brokers:
        broker.kill()
    for segment in source.folder.glob(f"data-*/{AGAIN}-0/*.log"):
        segment.write_bytes(b"")
    for broker in source.brokers:
        broker.start()
    assert Load(source.application, AGAIN).write(60).keys() & copied.keys()
    cluster.carnax("mirror", "resume", MIRROR)
    wait_for("stop", lambda: "truncated" in (topics(cluster, MIRROR)[AGAIN]["partitions"][0]["stopped"] or ""))
    assert all(copied.get(place) == value for place, value in read(cluster, AGAIN).items() if place[0] == 0)


def check_skipped_offsets(cluster: Cluster) -> None:
    """A queue, a table and an erasure pass the offsets that a forced promotion has skipped."""
    frontend = cluster.frontends[0]
    cluster.carnax("mirror", "promote", MIRROR, JOBS, "--force", "--yes")
    frontend.call("POST", f"/v1/topics/{JOBS}/partitions/0/records", {"records": [{"key": "k", "value": "new"}]})
    wait_for("job", lambda: "new" in [job["value"] for job in frontend.call("POST", "/v1/queues/jobs/receive", {"max": 10})["messages"]], 30)
    wait_for("export", lambda: frontend.call("GET", f"/v1/tables/{JOBS}")["backlog"] == 0)
    path = f"/v1/topics/{JOBS}/erasures"
    path += f"/{frontend.call('POST', path, {'keys': ['k']})['id']}"
    wait_for("erasure", lambda: frontend.call("GET", path)["state"] == "copies")
    assert [frontend.call("GET", path)[count] for count in ["records", "rows", "skipped_offsets"]] == [3, 3, 0]
    cluster.carnax("cluster", "verify", "--metadata", cluster.metadata)


def run(programs: pathlib.Path, source: clusters.Source, short: bool) -> None:
    admin = AdminClient(source.settings)
    finish(admin.create_topics([NewTopic(name, PARTITIONS) for name in [EVENTS, JOBS, AGAIN]]))
    load = Load(source.application, EVENTS)
    load.write(30)
    with clusters.destination(programs, {MIRROR: source.settings}) as cluster:
        assert_refused(cluster, "other.properties", "mirror", "create", "other", "--topics", "*")
        assert_refused(cluster, "source matches status", "mirror", "status", "--to", f"http://{cluster.frontends[0].http_address}")
        cluster.carnax("mirror", "create", MIRROR, "--topics", "following-*", "--topics", "__audit")
        wait_for_copy(cluster, MIRROR, EVENTS)
        assert topics(cluster, MIRROR).keys() == {EVENTS, JOBS, AGAIN}
        check_queue_and_table(source, cluster)
        if short:
            cluster.carnax("mirror", "pause", MIRROR)
        else:
            cluster.restore()
        check_losses(admin, cluster, load)
        if not short:
            check_given_up(source, cluster)
        load.write(30)
        cluster.carnax("mirror", "promote", MIRROR, EVENTS, "--writers-stopped", "--yes")
        assert read(cluster, EVENTS) == load.records
        assert_fenced(source.application, EVENTS)
        if source.cluster is None:
            check_truncation(source, cluster)
        check_skipped_offsets(cluster)
        assert "read.only=true is now set" in cluster.carnax("mirror", "delete", MIRROR)
