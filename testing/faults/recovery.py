"""Follows the steps of docs/operate/recovery.md after bugs that reach all metadata nodes."""

import argparse
import json
import pathlib
import re
import subprocess
import time

from harness.network import Loopback
from harness.servers import NODE_PORT, Cluster, Server
from harness.waiting import DEADLINE_SECONDS, wait_for
from restores import lose_disks, restore, start_nodes, wait_for_backup

BUG = "CARNAX_DELIBERATE_BUG"
FAILED = "new snapshot failed its read-back"
# More than three log entries can change in a queue.
DEAD_JOBS = 7_000


class Records:
    """The acknowledged records of a topic."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.values: list[str] = []
        cluster.frontends[0].call("PUT", "/v1/topics/events", {"partitions": 1, "config": {"append.durability": "quorum"}})

    def append(self, count: int = 1) -> None:
        values = [f"record-{len(self.values) + number}" for number in range(count)]
        body, key = {"records": [{"value": value} for value in values]}, {"idempotency-key": values[0]}
        wait_for("append", lambda: self.cluster.frontends[0].call("POST", "/v1/topics/events/records", body, key))
        self.values += values

    def check(self) -> None:
        for server in self.cluster.servers:
            server.wait_until_ready()
        self.append()
        assert self.cluster.carnax("consume", "events", "--output", "text").split() == self.values
        self.cluster.carnax("cluster", "status", "--checksums")


def new_cluster(programs: pathlib.Path) -> Cluster:
    cluster = Cluster(programs, programs / "carnax-s3-test-server", Loopback(), 1, has_tokens=False)
    for node in cluster.nodes:
        node.arguments += ["--backup-interval-ms", "300"]
    return cluster


def log(node: Server) -> str:
    return node.log.read_text()


def last_run(node: Server) -> str:
    return log(node).rpartition(": listening ")[2]


def disk_snapshots(cluster: Cluster) -> list[pathlib.Path]:
    return sorted(cluster.folder.glob("node-*/raft/snapshots/*.snapshot"))


def backup_snapshots(cluster: Cluster) -> list[pathlib.Path]:
    return sorted(cluster.folder.glob("objects/*/snapshots/[0-9]*[0-9]"))


def applied(cluster: Cluster) -> int:
    return int(cluster.frontends[0].call("GET", "/v1/cluster")["metadata"]["applied"])


def snapshot_concerns(frontend: Server) -> list[str]:
    return [concern["detail"] for concern in frontend.call("GET", "/v1/cluster")["concerns"] if concern["kind"] == "snapshot"]


def failed_start(node: Server) -> str:
    """The output of a start that fails."""
    before = len(log(node))
    node.start()
    assert node.process is not None and node.process.wait(DEADLINE_SECONDS) != 0
    return log(node)[before:]


def restart(cluster: Cluster) -> None:
    for node in cluster.nodes:
        node.kill()
    start_nodes(cluster)


def replace_history(cluster: Cluster, records: Records) -> None:
    """Cuts the log until the disks and the backup have nothing from before this call."""
    start = applied(cluster)
    set_delays(cluster, erase_millis=1_000, grace_millis=1_000)

    def is_replaced() -> bool:
        records.append()
        disks, backup = disk_snapshots(cluster), backup_snapshots(cluster)
        firsts = [path.name.split("-")[0] for path in cluster.folder.glob("objects/*/archive/[0-9]*[0-9]")]
        markers = [path.read_text() or "0" for path in cluster.folder.glob("node-*/raft/log-erased")]
        indexes = [*markers, *firsts, *(path.stem for path in disks + backup)]
        return len(markers) == len(cluster.nodes) and len(backup) > 1 and min(map(int, indexes)) > start

    wait_for("cut of the log", is_replaced)
    set_delays(cluster, erase_millis=86_400_000, grace_millis=900_000)


def set_delays(cluster: Cluster, erase_millis: int, grace_millis: int) -> None:
    """Uses HTTP, because the command line does not support the servers of old releases."""
    settings = {"erase.delay.ms": str(erase_millis), "delete.grace.ms": str(grace_millis)}
    cluster.frontends[0].call("PATCH", "/v1/cluster/settings", {"settings": settings})


def check_destroyed(programs: pathlib.Path, released: pathlib.Path) -> None:
    """A checkpoint of version 0.4.0 leaves error texts without their jobs, so that 0.4.0 cannot read its own snapshots."""
    with new_cluster(programs) as cluster:
        for server in cluster.servers:
            server.program = released / server.program.name
        cluster.start(store_options=cluster.folder_store())
        frontend, records = cluster.frontends[0], Records(cluster)
        frontend.timeout = DEADLINE_SECONDS
        frontend.call("PUT", "/v1/topics/dead", {"partitions": 1})
        frontend.call("PUT", "/v1/queues/work", {"topics": ["events"], "config": {"dead.letter.topic": "dead", "lease.ms": 600_000}})
        frontend.call("DELETE", "/v1/topics/dead")
        for _ in range(DEAD_JOBS // 1_000):
            records.append(1_000)
        while messages := frontend.call("POST", "/v1/queues/work/receive", {"max": 1_000})["messages"]:
            rejected = [{"receipt": message["receipt"], "error": f"error {message['offset']}"} for message in messages]
            frontend.call("POST", "/v1/queues/work/settle", {"reject": rejected})
        frontend.call("PUT", "/v1/queues/work", {"topics": ["events"]})
        frontend.call("GET", "/v1/cluster?checksums=true")
        wait_for_backup(cluster)
        old, first = cluster.nodes[0].program, cluster.nodes[0]
        first.program = programs / old.name
        assert "error texts of queue work" in restore(cluster, "scratch", "--dry-run"), "from the archive"
        first.program = old
        replace_history(cluster, records)
        wait_for_backup(cluster)
        for node in cluster.nodes:
            node.kill()
        for node in cluster.nodes:
            assert "an invalid error text" in failed_start(node)
        assert "no usable snapshot" in restore(cluster, "scratch", "--dry-run", code=1)

        frontend.kill()
        for server in cluster.servers:
            server.program = programs / server.program.name
        assert "error texts of queue work" in restore(cluster, "scratch", "--dry-run"), "from the snapshot"
        (cluster.folder / "copy").mkdir()
        copy = f"file://{cluster.folder}/copy"
        restore(cluster, "restored", "--into", copy, "--voters", "1")
        archived = list(records.values)
        for server in cluster.servers:
            server.start()
        records.check()
        assert all("dropped inconsistent rows" in log(node) for node in cluster.nodes)

        for server in cluster.servers:
            server.kill()
        first.arguments = ["--node-listen", f"{first.address}:{NODE_PORT}", "--http-listen", first.http_address]
        first.arguments += ["--dir", str(cluster.folder / "restored")]
        for server in [first, frontend]:
            server.settings["CARNAX_OBJECT_STORE"] = copy
            server.start()
        frontend.wait_until_ready()
        assert cluster.carnax("consume", "events", "--output", "text").split() == archived
    print(f"The cluster that version 0.4.0 could not start has all {len(records.values)} records, and its backup restores.")


def check_bad_snapshots(programs: pathlib.Path) -> None:
    with new_cluster(programs) as cluster:
        for node in cluster.nodes:
            node.settings[BUG] = "write-bad-snapshots"
        cluster.start(store_options=cluster.folder_store())
        frontend, records = cluster.frontends[0], Records(cluster)
        replace_history(cluster, records)
        frontend.call("PUT", "/v1/queues/poison", {"topics": ["events"]})
        poisoned = applied(cluster)
        records.append()
        cluster.carnax("cluster", "settings", "erase.delay.ms=1000", "delete.grace.ms=1000")
        on_disk, in_backup = (f"{FAILED}.*{place}.*queue poison.*state is inconsistent" for place in ["disk", "backup"])
        wait_for("failed read-backs", lambda: all(re.search(on_disk, log(node)) for node in cluster.nodes))
        wait_for("failed read-back of the backup", lambda: any(re.search(in_backup, log(node)) for node in cluster.nodes))
        wait_for("concerns of each disk and the backup", lambda: len(snapshot_concerns(frontend)) > len(cluster.nodes))
        assert all(re.search("queue poison.*state is inconsistent", detail) for detail in snapshot_concerns(frontend))
        for _ in range(20):
            records.append()
        wait_for_backup(cluster)
        assert len(disk_snapshots(cluster)) == len(cluster.nodes) and len(backup_snapshots(cluster)) > 1
        assert all(int(path.stem) < poisoned for path in disk_snapshots(cluster) + backup_snapshots(cluster))
        assert "queue poison" in restore(cluster, "scratch", "--dry-run", code=1), "the restore has the bug too"
        assert "would restore" in restore(cluster, "scratch", "--dry-run", "--drop-inconsistent")
        restart(cluster)
        records.check()

        wait_for("failed read-backs after the restart", lambda: all(re.search(on_disk, last_run(node)) for node in cluster.nodes))
        cluster.carnax("queue", "delete", "poison")
        wait_for("readable snapshots", lambda: all(re.search("snapshots are readable again.*disk", log(node)) for node in cluster.nodes))
        wait_for("snapshot in the backup", lambda: int(backup_snapshots(cluster)[-1].stem) > poisoned)
        restart(cluster)
        records.check()
        cluster.wait_until_healthy()
    print(f"Unreadable snapshots replaced nothing, and all {len(records.values)} records survived two restarts.")


def check_panic(programs: pathlib.Path) -> None:
    with new_cluster(programs) as cluster:
        for node in cluster.nodes:
            node.settings[BUG] = "panic-in-apply"
        cluster.start(store_options=cluster.folder_store())
        frontend, records = cluster.frontends[0], Records(cluster)
        for _ in range(10):
            records.append()
        create = [str(programs / "carnax"), "topic", "create", "poison", "--endpoint", f"http://{frontend.http_address}", "--timeout", "2"]
        assert subprocess.run(create, check=False, capture_output=True).returncode != 0
        advice = r"log entry (\d+) panics in its command CreateTopic.*--skip-entry \1.*recovery\.md#a-command-panics"

        def named_entries() -> set[str]:
            return {entry for node in cluster.nodes for entry in re.findall(advice, log(node))}

        def has_failed_or_finished() -> bool:
            finished = f"--skip-entry is no longer needed.*entry={max(map(int, skipped))}"
            has_failed = any(node.process is not None and node.process.poll() is not None for node in cluster.nodes)
            return has_failed or all(re.search(finished, log(node)) for node in cluster.nodes)

        wait_for("panics", lambda: sum(bool(re.search(advice, log(node))) for node in cluster.nodes) > 1)
        # The steps of the manual. The frontend may have sent the command again.
        frontend.kill()
        skipped: set[str] = set()
        while skipped != named_entries():
            skipped = named_entries()
            for node in cluster.nodes:
                node.kill()
                # An entry that does not panic is applied all the same.
                node.settings["CARNAX_SKIP_ENTRY"] = ",".join([*skipped, str(min(map(int, skipped)) - 1)])
            start_nodes(cluster)
            wait_for("restart", has_failed_or_finished)
        frontend.start()
        records.check()
        for node in cluster.nodes:
            assert set(re.findall(r"skipped a log entry that panics.*entry=(\d+).*1 CreateTopic", log(node))) == skipped
            del node.settings["CARNAX_SKIP_ENTRY"]
        assert "poison" not in cluster.carnax("topic", "list")
        restart(cluster)
        records.check()
        wait_for_backup(cluster)
        assert "would restore" in restore(cluster, "scratch", "--dry-run"), "the archive lacks the entry too"
        check_until(cluster)
    print(f"The cluster lost only the log entries {sorted(skipped)}, and has all {len(records.values)} records.")


def check_until(cluster: Cluster) -> None:
    """The backup ends with an entry that panics only in the restore."""
    for node in cluster.nodes:
        del node.settings[BUG]
    restart(cluster)
    cluster.wait_until_healthy()
    until = f"@{time.time_ns() // 1_000_000}"
    cluster.carnax("topic", "create", "poison")
    wait_for_backup(cluster)
    cluster.nodes[0].settings[BUG] = "panic-in-apply"
    assert re.search(r"log entry \d+ of .* panics", restore(cluster, "scratch", "--dry-run", code=1))
    assert "later offsets are estimated" in restore(cluster, "scratch", "--dry-run", "--until", until)


def crc32c(data: bytes) -> int:
    crc = 0xFFFF_FFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F6_3B78 * (crc & 1))
    return crc ^ 0xFFFF_FFFF


def without_queue_versions(snapshot: bytes) -> bytes:
    """A snapshot with correct checksums, in which no queue has an assigned version."""
    frames, rest = [], snapshot[12:]
    while rest:
        end = 8 + int.from_bytes(rest[:4])
        frames.append(rest[8:end])
        rest = rest[end:]
    frames = [frame for frame in frames[:-1] if not frame.startswith(b"\x81\xa6queues")]
    frames.append(b"\x81\xa3end\x82\xa6frames\xce" + len(frames).to_bytes(4) + b"\xa8checksum\xce" + crc32c(b"".join(frames)).to_bytes(4))
    return snapshot[:12] + b"".join(len(frame).to_bytes(4) + crc32c(frame).to_bytes(4) + frame for frame in frames)


def spoil_in_backup(index: pathlib.Path) -> None:
    document = json.loads(index.read_text())
    part = index.parent.parent / "snapshot-parts" / f"{index.name}-{document['attempt']}" / "000000"
    snapshot = without_queue_versions(part.read_bytes())
    part.write_bytes(snapshot)
    index.write_text(json.dumps(document | {"parts": [{"bytes": len(snapshot), "crc32c": crc32c(snapshot)}]}))


def check_inconsistent(programs: pathlib.Path) -> None:
    """Inconsistent snapshots that a version without the read-back has stored."""
    with new_cluster(programs) as cluster:
        cluster.start(store_options=cluster.folder_store())
        frontend, records, first = cluster.frontends[0], Records(cluster), cluster.nodes[0]
        frontend.call("PUT", "/v1/queues/work", {"topics": ["events"]})
        replace_history(cluster, records)
        records.append(5)
        wait_for_backup(cluster)
        for node in cluster.nodes:
            node.kill()
        path = max(cluster.folder.glob(f"{first.name}/raft/snapshots/*.snapshot"))
        head, magic, state = path.read_bytes().partition(b"CARNAXST")
        path.write_bytes(head + without_queue_versions(magic + state))
        message = failed_start(first)
        assert "(queue work)" in message and "the disk is intact" in message and "move the whole" not in message, message

        lose_disks(cluster)
        *older, newest = backup_snapshots(cluster)
        spoil_in_backup(newest)
        report = restore(cluster, first.name, "--dry-run")
        assert f"snapshot {int(older[-1].name)} " in report and "dropped" not in report, report
        for index in older:
            spoil_in_backup(index)
        assert re.search("inconsistent in 1 parts: queue work .*--drop-inconsistent", restore(cluster, first.name, code=1))
        assert re.search(r"dropped +1 inconsistent parts\s+queue work", restore(cluster, first.name, "--drop-inconsistent"))
        start_nodes(cluster)
        records.check()
        assert "work" not in cluster.carnax("queue", "list").split()
    print(f"The restore dropped one queue on request, and has all {len(records.values)} records.")


def main() -> None:
    checks = {"bad-snapshots": check_bad_snapshots, "panic": check_panic, "inconsistent": check_inconsistent}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with programs that have the deliberate bugs, such as target/debug")
    parser.add_argument("check", choices=[*checks, "destroyed"])
    parser.add_argument("--released", type=pathlib.Path, help="folder with the servers of version 0.4.0, which `destroyed` needs")
    arguments = parser.parse_args()
    if arguments.check in checks:
        checks[arguments.check](arguments.programs.resolve())
    elif arguments.released is None:
        parser.error("destroyed needs --released")
    else:
        check_destroyed(arguments.programs.resolve(), arguments.released.resolve())


if __name__ == "__main__":
    main()
