"""Writes the sample of a cluster with the programs of a release: `PYTHONPATH=testing python testing/released/samples/main.py COMMIT`.

The result is testing/acceptance/tests/released/COMMIT/cluster.tar.gz:

    node-1 … node-3   the folders of three voters that were killed under load, each with a snapshot and a log after it
    bucket            their bucket, s3://primary, with its backup
    standby           the bucket of their standby, s3://standby, from version 0.5 on
    history           every archive object and snapshot of the bucket, also those that were deleted
    expected.json     what the release has answered and acknowledged

The same data is written in two rounds, so that each kind is in the snapshot, and also in the log after it.
"""

import dataclasses
import json
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
from typing import Any

import write_kafka
import write_log
import write_queues
import write_tables
from api import Api
from bucket import Bucket, running_store
from contents import Contents
from crash import Load, crash_under_load
from harness.waiting import wait_for
from rows import DownloadedFiles, read_rows
from servers import Servers

RELEASED = pathlib.Path(__file__).resolve().parent.parent
SAMPLES = RELEASED.parent / "acceptance/tests/released"
BACKUP_KEYS = r"\d+/(archive|snapshots|snapshot-parts)/"
# With small limits, a few records are enough for merged objects, manifest pages and key compaction.
SETTINGS = {"merge.slices": "4", "merge.bytes": "1000", "page.slices": "2", "compact.interval.ms": "1000"}


def write_round(servers: Servers, contents: Contents, name: str) -> None:
    api = servers.api
    write_log.write_records(api, contents, name)
    write_log.write_clients(api, contents, name)
    if contents.minor >= 2:
        write_kafka.write_groups(servers, contents, name)
    if contents.minor >= 3:
        write_kafka.write_transactions(servers, contents, name)
        write_queues.write_work(api, contents, name)
        write_tables.write_tables(api, contents, name)
    if contents.minor >= 4:
        write_log.write_administration(api, contents, name)
        write_queues.write_schedule(api, contents, name)
    if contents.minor >= 6:
        write_queues.write_redrive(api, contents, name)
    if contents.minor >= 7:
        write_queues.write_limits(api, contents, name)
    wait_for("maintenance", lambda: is_maintained(api), pause_seconds=0.5)


def is_maintained(api: Api) -> bool:
    jobs = {job["job"]: job for job in api.get("/v1/cluster/maintenance")["jobs"]}
    return all(not jobs[name].get("due_since") for name in ["merge", "compact_keys", "page_out"]) and bool(jobs["merge"].get("last_success"))


def take_checksums(servers: Servers, contents: Contents) -> list[Any]:
    """The checksum of the release's state at a log entry. Version 0.1 reports none, so its snapshots alone show its state."""
    if contents.minor < 2:
        return []
    nodes = servers.api.get("/v1/cluster?checksums=true")["states"]["nodes"]
    [(applied, checksum)] = {(node["state"]["applied"], node["state"]["checksum"]) for node in nodes}
    return [{"applied": applied, "checksum": checksum}]


def take_snapshots(servers: Servers, contents: Contents, history: pathlib.Path) -> None:
    """Causes a snapshot in the bucket and in the folder of each node, and restarts the servers."""
    bucket = servers.bucket
    servers.wait_for_archive(bucket)
    bucket.download(history, BACKUP_KEYS)
    archived = bucket.last_index("archive")

    has_threshold = contents.minor >= 5
    servers.kill()
    servers.start("--backup-snapshot-bytes", "4096", *(["--snapshot-log-bytes", "16384"] if has_threshold else []))
    servers.wait_for_archive(bucket)
    wait_for("snapshot in the bucket", lambda: bucket.last_index("snapshots") >= archived, pause_seconds=0.5)
    servers.kill()
    bucket.download(history, BACKUP_KEYS)

    # Nodes of earlier versions write their first snapshot after 256 MiB of log, but those of a restored cluster begin with one.
    if not has_threshold:
        servers.restore()
        for jobs in contents.jobs:
            jobs.end_leases()
    servers.start()
    for node in servers.nodes:
        assert any((node.folder / "raft/snapshots").iterdir()), f"{node.name} has no snapshot"


def record_answers(api: Api, contents: Contents) -> dict[str, Any]:
    topics = [api.get(f"/v1/topics/{topic['name']}") for topic in api.get("/v1/topics?limit=1000")["topics"] if not topic["name"].startswith("__")]
    contents.expect("topic", *(f"/v1/topics/{topic['name']}" for topic in topics))
    contents.expect("stable", "/v1/tokens")
    if contents.minor >= 3:
        contents.expect("transaction", "/v1/transactions/second-payer")
    if contents.minor >= 4:
        contents.expect("stable", "/v1/users", "/v1/acls")
        contents.expect("deleted_topics", "/v1/deleted-topics")
    if contents.minor >= 5:
        contents.expect("stable", "/v1/disabled-principals")

    partitions = [
        {
            "topic": topic["name"],
            "partition": partition,
            "is_compacted": "compact" in topic["config"]["cleanup.policy"],
            "records": api.read(topic["name"], partition),
        }
        for topic in topics
        for partition in range(topic["partitions"])
    ]
    return {
        "minor": contents.minor,
        "partitions": partitions,
        "tables": [{"topic": topic, "metadata_location": api.get(write_tables.table_path(topic))["metadata-location"]} for topic in contents.tables],
        "exchanges": [request.record(api) for request in contents.requests],
        "jobs": [dataclasses.asdict(jobs) for jobs in contents.jobs],
        "tokens": contents.tokens,
    }


def write_sample(servers: Servers, standby: Bucket | None, contents: Contents, sample: pathlib.Path) -> None:
    api = servers.api
    servers.start()
    api.call("PATCH", "/v1/cluster/settings", {"settings": SETTINGS})
    if contents.minor >= 3:
        write_tables.write_similar_keys(api, contents)
    write_round(servers, contents, "first")
    checksums = take_checksums(servers, contents)
    take_snapshots(servers, contents, sample / "history")

    if standby is not None:
        servers.start_follower(standby)
    write_round(servers, contents, "second")
    expected = record_answers(api, contents)

    loads = [Load("load")]
    api.create_topic("load")
    if contents.minor >= 2:
        loads.append(Load("small-load"))
        api.create_topic("small-load", {"append.durability": "quorum"})
    checksums += take_checksums(servers, contents)
    buckets = [servers.bucket] if standby is None else [servers.bucket, standby]
    leader = crash_under_load(servers, loads, buckets)

    expected |= {
        "killed": int(time.time() * 1_000),
        "nodes": {node.name: node.address for node in servers.nodes},
        "leader": leader,
        "loads": [dataclasses.asdict(load) for load in loads],
        "checksums": checksums,
    }
    servers.bucket.download(sample / "bucket")
    servers.bucket.download(sample / "history", BACKUP_KEYS)
    if standby is not None:
        standby.download(sample / "standby")

    files = DownloadedFiles(servers.bucket.url, sample / "bucket")
    for table in expected["tables"]:
        table["rows"] = read_rows(files, table["metadata_location"])
    (sample / "expected.json").write_text(json.dumps(expected, sort_keys=True))


def pack(sample: pathlib.Path, archive: pathlib.Path) -> None:
    """Equal objects become hard links, which tar stores once. The test never changes these files."""
    originals: dict[bytes, pathlib.Path] = {}
    for file in [file for name in ["bucket", "history", "standby"] for file in (sample / name).rglob("*") if file.is_file()]:
        original = originals.setdefault(file.read_bytes(), file)
        if original != file:
            file.unlink()
            file.hardlink_to(original)

    archive.parent.mkdir(exist_ok=True)
    options = ["--owner=0", "--group=0", "--numeric-owner", "--sort=name", "--mtime=@0", "--use-compress-program=gzip -9n"]
    names = sorted(entry.name for entry in sample.iterdir())
    subprocess.run(["tar", "--create", *options, "--file", archive, "--directory", sample, *names], check=True)


def main() -> None:
    [commit] = sys.argv[1:]
    versions = dict(line.split() for line in (RELEASED / "releases.txt").read_text().splitlines())
    contents = Contents(minor=int(versions[commit].split(".")[1]))
    programs = pathlib.Path(subprocess.check_output([RELEASED / "servers.sh", commit], text=True).strip())

    folder = pathlib.Path(tempfile.mkdtemp(prefix="carnax-sample-"))
    print(f"The logs are in {folder} until the sample is complete.", file=sys.stderr)
    with running_store() as endpoint:
        servers = Servers(programs, folder, Bucket(endpoint, "primary"), has_kafka=contents.minor >= 2)
        try:
            write_sample(servers, Bucket(endpoint, "standby") if contents.minor >= 5 else None, contents, folder / "sample")
        finally:
            servers.kill()

    pack(folder / "sample", SAMPLES / commit / "cluster.tar.gz")
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
