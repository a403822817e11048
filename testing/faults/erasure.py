"""Deletes a topic, a key and old records beside other records, erases a key, and searches the bucket and the metadata disks for them."""

import argparse
import json
import pathlib
import re
import time
from collections.abc import Iterator
from typing import Any

import pyarrow.fs
import pyarrow.parquet
from confluent_kafka import Consumer, Producer, TopicPartition

from harness import servers
from harness.network import Loopback
from harness.servers import Cluster
from harness.waiting import wait_for

DURABILITIES = ["bucket", "quorum"]
TOPICS = {
    "audit": {"retention.ms": "-1"},
    "clicks": {},
    "customers": {"cleanup.policy": "compact", "max.compaction.lag.ms": "1000"},
    "history": {"retention.ms": "-1"},
}
# As in docs/log/retention.md: the compaction lag, erase.delay.ms and delete.grace.ms, and three minutes.
DOCUMENTED_SECONDS = 1 + 1 + 1 + 180
# Longer than the pause of a worker.
SILENT_SECONDS = 15
BACKUP_SECONDS = 1
# The search for values finds it too.
KEY = "secret-customer-bucket"
KEY_TOPICS = {
    "paged": {"table.mode": "columns"},
    "paused": {"table.mode": "columns"},
    "compacted": {"table.mode": "columns", "cleanup.policy": "compact"},
    "changes": {"table.mode": "cdc"},
    "small": {"append.durability": "quorum"},
    "transactions": {},
}
# Appends to each topic.
ROUNDS = dict.fromkeys(KEY_TOPICS, 2) | {"paged": 10}
QUICK_SETTINGS = ["erase.delay.ms=1000", "delete.grace.ms=1000", "table.grace.ms=1000", "commit.deadline.ms=3000"]


def contents(cluster: Cluster) -> Iterator[tuple[str, bytes]]:
    """All objects, and all files of the metadata nodes. Raises an `OSError` if one is deleted meanwhile."""
    settings = cluster.settings
    login = {"access_key": settings["AWS_ACCESS_KEY_ID"], "secret_key": settings["AWS_SECRET_ACCESS_KEY"], "region": "us-east-1"}
    store = pyarrow.fs.S3FileSystem(endpoint_override=f"http://{cluster.store.address}:{servers.STORE_PORT}", **login)
    for entry in store.get_file_info(pyarrow.fs.FileSelector(settings["CARNAX_OBJECT_STORE"].removeprefix("s3://"), recursive=True)):
        if entry.path.endswith(".parquet"):
            yield entry.path, repr(pyarrow.parquet.ParquetFile(store.open_input_file(entry.path)).read().to_pylist()).encode()
        if entry.is_file:
            yield entry.path, store.open_input_file(entry.path).read()
    for path in cluster.folder.glob("node-?/**/*"):
        if path.is_file():
            yield str(path), path.read_bytes()


def secrets(cluster: Cluster) -> set[tuple[str, bytes]]:
    return {(place, found) for place, content in contents(cluster) for found in re.findall(rb"secret-[a-z]+-(?:bucket|quorum)", content)}


def write(cluster: Cluster, durability: str) -> None:
    """One request, so that all topics share an object."""
    records = []
    for name, config in TOPICS.items():
        topic = f"{name}-{durability}"
        cluster.frontends[0].call("PUT", f"/v1/topics/{topic}", {"partitions": 1, "config": config | {"append.durability": durability}})
        if name != "audit":
            records.append({"topic": topic, "key": "erased", "value": f"secret-{topic}"})
        records.append({"topic": topic, "key": "kept", "value": f"kept-{topic}"})
    # Small appends are uploaded until the backup has their topics.
    wait_for_silence(cluster, BACKUP_SECONDS + 1)
    cluster.frontends[0].call("POST", "/v1/append", {"records": records})


def delete(cluster: Cluster, durability: str) -> None:
    frontend = cluster.frontends[0]
    deleted = frontend.call("DELETE", f"/v1/topics/clicks-{durability}")
    frontend.call("DELETE", f"/v1/deleted-topics/clicks-{durability}/{deleted['topic_id']}")
    frontend.call("POST", f"/v1/topics/customers-{durability}/records", {"records": [{"key": "erased", "value": None}]})
    frontend.call("DELETE", f"/v1/topics/history-{durability}/partitions/0/records?before=1")


def check_other_records(cluster: Cluster) -> None:
    for durability in DURABILITIES:
        for name, offset in [("audit", 0), ("customers", 1), ("history", 1)]:
            topic = f"{name}-{durability}"
            records = cluster.frontends[0].call("GET", f"/v1/topics/{topic}/partitions/0/records")["records"]
            assert [(record["offset"], record["value"]) for record in records if record["value"]] == [(offset, f"kept-{topic}")], records
    cluster.carnax("cluster", "verify", "--deep", "--metadata", cluster.metadata)


def wait_for_silence(cluster: Cluster, seconds: float) -> None:
    last_request = time.monotonic()

    def is_silent() -> bool:
        nonlocal last_request
        if any(cluster.take_store_requests().values()):
            last_request = time.monotonic()
        return time.monotonic() - last_request > seconds

    wait_for("end of the requests to the store", is_silent)


def overdue(cluster: Cluster) -> float:
    return sum(node.metric("carnax_metadata_erasure_overdue_seconds", must_exist=True) for node in cluster.nodes)


def check(cluster: Cluster) -> None:
    for durability in DURABILITIES:
        write(cluster, durability)
    wait_for("small appends in the backup", lambda: any("/archive/" in place for place, _ in secrets(cluster)))
    found = secrets(cluster)
    assert len({secret for _, secret in found}) == 6, found
    assert all(any(part in place for place, _ in found) for part in ["/segments/", ".wal"]), found

    leader, absent = cluster.leader(), cluster.followers()[0]
    absent.kill()
    cluster.carnax("cluster", "settings", "erase.delay.ms=1000", "delete.grace.ms=1000")
    wait_for("flush of small appends", lambda: leader.metric("carnax_metadata_inline_bytes") == 0)
    for durability in DURABILITIES:
        delete(cluster, durability)
    absent.start()
    wait_for("overdue erasure without a worker", lambda: overdue(cluster) > 5)

    cluster.add_frontend("worker", "--roles", "maintain").start()
    started = time.monotonic()
    wait_for("erasure", lambda: overdue(cluster) == 0 and not secrets(cluster), DOCUMENTED_SECONDS)
    seconds = time.monotonic() - started
    wait_for_silence(cluster, SILENT_SECONDS)
    assert not secrets(cluster), secrets(cluster)
    check_other_records(cluster)
    print(f"No object or metadata disk has an erased value after {seconds:.0f} s, and the cluster becomes silent.", flush=True)

    cluster.restore()
    check_other_records(cluster)
    wait_for("deletion of the former backup", lambda: not any(re.search("/1/(archive|snapshot)", place) for place, _ in contents(cluster)))
    print("The remaining backup restores the other records, and is then deleted.")


def write_keys(cluster: Cluster, topic: str, number: int) -> None:
    """The erased key is first and last in each partition."""
    values = [(KEY, "secret-key-bucket"), (f"kept-{number}", "kept"), (KEY, "secret-key-bucket")]
    records = [{"partition": partition, "key": key, "value": json.dumps({"v": value})} for partition in [0, 1] for key, value in values]
    cluster.frontends[0].call("POST", f"/v1/topics/{topic}/records", {"records": records})


def prepare_keys(cluster: Cluster) -> Producer:
    """Returns the producer of an open transaction, which follows an aborted one."""
    frontend = cluster.frontends[0]
    for topic, config in KEY_TOPICS.items():
        frontend.call("PUT", f"/v1/topics/{topic}", {"partitions": 2, "config": {"retention.ms": "-1"} | config})
    frontend.call("PUT", "/v1/topics/dead", {"partitions": 1})
    frontend.call("PUT", "/v1/queues/jobs", {"topics": ["paged"], "start": "earliest", "config": {"dead.letter.topic": "dead"}})
    wait_for_silence(cluster, BACKUP_SECONDS + 1)
    for topic, config in KEY_TOPICS.items():
        for number in range(ROUNDS[topic]):
            write_keys(cluster, topic, number)
            if "table.mode" in config:
                frontend.call("GET", f"/iceberg/v1/namespaces/topics/tables/{topic}")
    cluster.carnax("topic", "alter", "paused", "--config", "table.mode=off")
    assert frontend.call("POST", "/v1/queues/jobs/receive", {"max": 3, "lease_ms": 1_000})["messages"]
    producer = Producer(cluster.kafka_settings() | {"transactional.id": "t", "transaction.timeout.ms": 600_000})
    producer.init_transactions()
    for is_aborted in [True, False]:
        producer.begin_transaction()
        producer.produce("transactions", key="kept-0", value="kept", partition=0)
        producer.produce("transactions", key=KEY, value="secret-key-bucket", partition=0)
        producer.flush()
        if is_aborted:
            producer.abort_transaction()
    return producer


def read_with_kafka(cluster: Cluster, topic: str) -> list[str]:
    """The keys of both partitions, whose ends the client must reach."""
    consumer = Consumer(cluster.kafka_settings() | {"group.id": "g", "enable.partition.eof": True, "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in [0, 1]])
    keys: list[str] = []
    ends = 0
    while ends < 2:
        message = consumer.poll(30)
        assert message is not None, f"{topic}: no end after {keys}"
        if message.error():
            ends += 1
        else:
            keys.append((message.key() or b"").decode())
    consumer.close()
    return keys


def check_other_keys(cluster: Cluster) -> None:
    frontend = cluster.frontends[0]
    for topic, config in KEY_TOPICS.items():
        expected = [f"kept-{number}" for number in [*range(ROUNDS[topic])] * 2 + [0] * (topic == "transactions")]
        lines = cluster.carnax("consume", topic, "--from", "earliest", "--output", "json").splitlines()
        readers = [[json.loads(line)["key"] for line in lines], read_with_kafka(cluster, topic)]
        if topic == "paged":
            readers.append([])
            while messages := frontend.call("POST", "/v1/queues/jobs/receive", {"max": 100, "wait_ms": 500})["messages"]:
                readers[-1] += [message["key"] for message in messages]
        assert all(sorted(keys) == sorted(expected) for keys in readers), (topic, readers)
        if "table.mode" in config:
            assert {row[3] for row in frontend.call("GET", f"/v1/tables/{topic}/rows?max=100")["rows"]} == set(expected), topic
    cluster.carnax("cluster", "verify", "--deep", "--metadata", cluster.metadata)


def check_keys(cluster: Cluster, kills: bool) -> None:
    producer = prepare_keys(cluster)
    cluster.carnax("cluster", "settings", "merge.slices=2", "merge.bytes=512", "page.slices=2")
    worker = cluster.add_frontend("worker", "--roles", "maintain")
    worker.start()
    wait_for("manifest page", lambda: worker.metric("carnax_frontend_pages_total") >= 2)
    counted = json.loads(cluster.carnax("topic", "erase", "paged", "--key", KEY, "--dry-run", "--output", "json"))
    assert (counted["records"], counted["rows"]) == (40, 40) and "dead-letter topic dead" not in counted["not_reached"], counted
    found = wait_for("copies", lambda: secrets(cluster))
    assert all(any(part in place for place, _ in found) for part in ["/segments/", "/archive/", ".parquet", ".wal"]), found

    for topic in KEY_TOPICS:
        cluster.carnax("topic", "erase", topic, "--key", KEY, "--wait", "started")
    cluster.carnax("cluster", "settings", *QUICK_SETTINGS)

    def progress() -> dict[str, Any]:
        time.sleep(1)
        return {topic: cluster.frontends[0].call("GET", f"/v1/topics/{topic}/erasures")["erasures"][-1] for topic in KEY_TOPICS}

    if kills:
        wait_for("first step", lambda: any(erasure["records"] for erasure in progress().values()))
        for server in [cluster.leader(), worker]:
            server.kill()
            server.start()
    # Each search for orphans lists hundreds of folders, so they start last.
    wait_for("last step", lambda: all("orphan" in erasure.get("waits_for", "") for erasure in progress().values()), 60 + DOCUMENTED_SECONDS)
    cluster.carnax("cluster", "settings", "orphan.age.ms=3001", "orphan.scan.interval.ms=10000")
    wait_for("end of the erasures", lambda: all(erasure["state"] == "done" for erasure in progress().values()))
    # Nothing may be deleted any more.
    worker.kill()
    assert not wait_for("search", lambda: [secrets(cluster)])[0], secrets(cluster)
    assert not any(KEY in server.log.read_text() for server in cluster.servers)
    counts = [progress()[topic]["records"] for topic in ["paged", "paused", "small", "transactions"]]
    assert counts == [40, 8, 8, 9], counts
    producer.commit_transaction()
    check_other_keys(cluster)
    print("When the erasures of a key are done, no object, disk or log has it, and all readers get the other keys.", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder of the servers, such as target/debug")
    parts = ["deletions", "keys"]
    parser.add_argument("--only", choices=parts)
    parser.add_argument("--short", action="store_true", help="kill no worker, whose lease would last a minute")
    arguments = parser.parse_args()
    for part in [arguments.only] if arguments.only else parts:
        with Cluster(arguments.programs, arguments.programs / "carnax-s3-test-server", Loopback(), frontends=1) as cluster:
            cluster.frontends[0].arguments += ["--roles", "serve"]
            for node in cluster.nodes:
                node.settings["CARNAX_BACKUP_INTERVAL_MS"] = str(BACKUP_SECONDS * 1_000)
            cluster.start(store_options=[])
            if part == "keys":
                check_keys(cluster, kills=not arguments.short)
            else:
                check(cluster)


if __name__ == "__main__":
    main()
