"""An old and a new frontend give the same results in each phase of an upgrade: `mixed.py OLD_PROGRAMS NEW_PROGRAMS`.

Each check depends on a value that version 0.3 sends in a call of its own. The old version must be 0.3 or later.
"""

import contextlib
import pathlib
import secrets
import sys
import urllib.error

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from harness.network import Loopback
from harness.servers import Cluster, Server
from harness.waiting import DEADLINE_SECONDS, wait_for

# Frontends of earlier levels ignore ACLs.
ACL_LEVEL = 13


def check_queue(frontend: Server, name: str) -> None:
    topic, queue = f"/v1/topics/{name}", f"/v1/queues/{name}"
    frontend.call("PUT", topic, {"partitions": 1})
    frontend.call("PUT", queue, {"topics": [name], "config": {"lease.ms": "5m"}})
    # The topic is empty, so nothing is sent to the URL.
    frontend.call("PUT", f"{topic}/wakeups/workers", {"queue": f"http://{frontend.http_address}/1/unused", "for_queue": name})
    assert frontend.call("GET", f"{topic}/wakeups")["wakeups"][0]["for_queue"] == name
    frontend.call("DELETE", f"{topic}/wakeups/workers")
    records = [{"topic": name, "value": "job"}]
    frontend.call("POST", "/v1/append", {"records": records})
    [message] = frontend.call("POST", f"{queue}/receive", {})["messages"]
    frontend.call("POST", "/v1/append", {"records": records, "ack": [message["receipt"]]})
    assert frontend.call("GET", queue)["leased"] == 0


def check_transaction(cluster: Cluster, frontend: Server, name: str) -> None:
    frontend.call("PUT", f"/v1/topics/{name}", {"partitions": 1})
    token = frontend.call("POST", "/v1/tokens", {"grants": frontend.call("GET", "/v1/tokens")["tokens"][0]["grants"]})
    login = {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": token["id"], "sasl.password": token["token"]}
    settings = cluster.kafka_settings() | login | {"bootstrap.servers": frontend.kafka_address}
    producer, partition = Producer(settings | {"transactional.id": name}), TopicPartition(name, 0, 0)
    with (
        contextlib.closing(Consumer(settings | {"group.id": name})) as group,
        contextlib.closing(Consumer(settings | {"group.id": "reader", "isolation.level": "read_uncommitted"})) as reader,
    ):
        producer.init_transactions(DEADLINE_SECONDS)
        assert group.committed([partition], DEADLINE_SECONDS)[0].offset < 0
        producer.begin_transaction()
        producer.produce(name, b"open")
        assert producer.flush(DEADLINE_SECONDS) == 0
        producer.send_offsets_to_transaction([partition], group.consumer_group_metadata(), DEADLINE_SECONDS)
        [bounds] = frontend.call("GET", f"/v1/topics/{name}")["partition_offsets"]
        assert (bounds["high_watermark"], bounds["end_offset"]) == (0, 1), bounds
        assert reader.get_watermark_offsets(partition, DEADLINE_SECONDS) == (0, 1)
        with contextlib.suppress(KafkaException):
            raise AssertionError(f"an offset is pending, but the group got {group.committed([partition], 1)}")
        producer.commit_transaction(DEADLINE_SECONDS)
        assert group.committed([partition], DEADLINE_SECONDS)[0].offset == 0


def replace(server: Server, programs: pathlib.Path, cluster: Cluster) -> None:
    server.stop()
    server.program = programs / server.program.name
    server.start()
    cluster.wait_until_healthy()


def check(cluster: Cluster, versions: list[pathlib.Path], phase: str) -> None:
    """One frontend runs at a time, so that Kafka clients cannot use another one."""
    [frontend] = cluster.frontends
    for programs in versions:
        replace(frontend, programs, cluster)
        check_queue(frontend, secrets.token_hex(8))
        check_transaction(cluster, frontend, secrets.token_hex(8))
        [broker] = frontend.call("GET", "/v1/cluster/frontends")["frontends"]
        assert broker["load_percent"] is not None, broker
        cluster.wait_until_healthy()
        print(f"The frontend in {programs} works with {phase}.")


def check_denies(cluster: Cluster, old: pathlib.Path, knows_acls: bool) -> None:
    """An old frontend either applies a deny, or refuses the token."""
    [frontend] = cluster.frontends
    frontend.call("PUT", "/v1/topics/secret", {"partitions": 1})
    token = cluster.carnax("token", "create", "--grant", "read:topic/*").strip()
    cluster.carnax("acl", "add", "User:*", "--deny", "read:topic/secret")
    replace(frontend, old, cluster)
    try:
        raise AssertionError(frontend.call("GET", "/v1/topics/secret/partitions/0/records?at=earliest", headers={"authorization": f"Bearer {token}"}))
    except urllib.error.HTTPError as refusal:
        problem = refusal.read()
        assert (b"too old for the ACLs" in problem) != knows_acls, problem
        assert not knows_acls or refusal.code == 403, problem


def main() -> None:
    old, new = map(pathlib.Path, sys.argv[1:])
    with Cluster(old, new / "carnax-s3-test-server", Loopback(), frontends=1) as cluster:
        cluster.start(store_options=cluster.folder_store())
        cluster.programs = new
        [frontend] = cluster.frontends
        knows_acls = frontend.call("GET", "/v1/cluster")["metadata"]["feature_level"] >= ACL_LEVEL
        check(cluster, [new], "old nodes")
        first, *others = cluster.nodes
        replace(first, new, cluster)
        if cluster.leader() is not first:
            cluster.carnax("cluster", "transfer-leader", "--to", str(first.call("GET", "/v1/cluster")["answered_by"]))
        wait_for("leadership of the new node", lambda: cluster.leader() is first)
        check(cluster, [old, new], "a new leader of old nodes")
        for node in others:
            replace(node, new, cluster)
        if not knows_acls:
            replace(frontend, old, cluster)
            wait_for("refusal of the upgrade", lambda: "ignore ACLs" in str(frontend.call("POST", "/v1/cluster/upgrade", {"dry_run": True})))
            replace(frontend, new, cluster)
        cluster.carnax("cluster", "upgrade")
        check(cluster, [old, new], "the new feature level")
        check_denies(cluster, old, knows_acls)


if __name__ == "__main__":
    main()
