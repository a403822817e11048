"""Deletes a topic, a key and old records beside a topic without retention, and searches the bucket and the metadata disks for them."""

import argparse
import pathlib
import re
import time
from collections.abc import Iterator

import pyarrow.fs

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
# As in docs/operate/retention.md: the compaction lag, erase.delay.ms and delete.grace.ms, and three minutes.
DOCUMENTED_SECONDS = 1 + 1 + 1 + 180
# Longer than the pause of a worker.
SILENT_SECONDS = 15
BACKUP_SECONDS = 1


def contents(cluster: Cluster) -> Iterator[tuple[str, bytes]]:
    """All objects, and all files of the metadata nodes. Raises an `OSError` if one is deleted meanwhile."""
    settings = cluster.settings
    login = {"access_key": settings["AWS_ACCESS_KEY_ID"], "secret_key": settings["AWS_SECRET_ACCESS_KEY"], "region": "us-east-1"}
    store = pyarrow.fs.S3FileSystem(endpoint_override=f"http://{cluster.store.address}:{servers.STORE_PORT}", **login)
    for entry in store.get_file_info(pyarrow.fs.FileSelector(settings["CARNAX_OBJECT_STORE"].removeprefix("s3://"), recursive=True)):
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
    frontend.call("DELETE", f"/v1/topics/clicks-{durability}")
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


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder of the servers, such as target/debug")
    programs = parser.parse_args().programs
    with Cluster(programs, programs / "carnax-s3-test-server", Loopback(), frontends=1) as cluster:
        cluster.frontends[0].arguments += ["--roles", "serve"]
        for node in cluster.nodes:
            node.settings["CARNAX_BACKUP_INTERVAL_MS"] = str(BACKUP_SECONDS * 1_000)
        cluster.start(store_options=[])
        check(cluster)


if __name__ == "__main__":
    main()
