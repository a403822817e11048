"""Stops each kind of background work, and checks that the status, `carnax doctor` and an alert of a real Prometheus name it."""

import argparse
import contextlib
import http.server
import json
import pathlib
import shutil
import threading
import time
import urllib.error
from collections.abc import Iterator
from typing import Any

from confluent_kafka import Producer

import alerts
from harness import servers
from harness.network import Loopback
from harness.servers import Cluster, Server
from harness.waiting import DEADLINE_SECONDS, wait_for

SETTINGS = ["health.overdue.ms=2000", "erase.delay.ms=1000", "delete.grace.ms=1000", "topic.undelete.ms=0", "merge.slices=2"]
SETTINGS += ["compact.interval.ms=1000", "commit.deadline.ms=5000", "orphan.age.ms=5001", "orphan.scan.interval.ms=1000", "table.grace.ms=1000"]
# All resources have it in their names.
SECRET = "secret"


class MissingQueue(http.server.BaseHTTPRequestHandler):
    """An SQS without queues."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        body = b'{"__type":"com.amazonaws.sqs#QueueDoesNotExist"}'
        self.send_response(400)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def sqs() -> Iterator[str]:
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), MissingQueue) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


class Operator:
    def __init__(self, cluster: Cluster, monitor: Server) -> None:
        self.cluster, self.monitor, self.call = cluster, monitor, cluster.frontends[0].call

    def concerns(self, kind: str) -> list[str]:
        return [concern["detail"] for concern in self.call("GET", "/v1/cluster")["concerns"] if concern["kind"] == kind]

    def alerts(self) -> set[str]:
        firing = [alert["labels"] for alert in self.monitor.call("GET", "/api/v1/alerts")["data"]["alerts"] if alert["state"] == "firing"]
        return {labels["kind"] for labels in firing if labels["alertname"] == "CarnaxUnhealthy"}

    def expect(self, kind: str, text: str) -> None:
        detail = wait_for(f"concern {kind}", lambda: next((detail for detail in self.concerns(kind) if text in detail), None))
        assert not self.call("GET", "/v1/cluster")["healthy"]
        assert text in self.cluster.carnax("cluster", "status")
        doctor = self.cluster.attempt("doctor", "--read-only").stdout
        assert any(line.startswith("WARN  cluster: ") and text in line for line in doctor.splitlines()), doctor
        wait_for(f"alert for {kind}", lambda: kind in self.alerts())
        print(f"{kind}: {detail}", flush=True)

    def expect_health(self) -> None:
        wait_for("health", lambda: self.call("GET", "/v1/cluster")["healthy"] and not self.alerts())

    def create(self, name: str, config: dict[str, str] | None = None) -> None:
        self.call("PUT", f"/v1/topics/{SECRET}-{name}", {"partitions": 1, "config": config or {}})

    def append(self, *names: str, **fields: object) -> None:
        """The records of all topics share one object."""
        self.call("POST", "/v1/append", {"records": [{"topic": f"{SECRET}-{name}", "key": "k", "value": f"in {name}", **fields} for name in names]})

    def erase(self, name: str) -> None:
        self.call("POST", f"/v1/topics/{SECRET}-{name}/erasures", {"keys": ["k"]})


def check_workers(operator: Operator, worker: Server, queue_url: str) -> None:
    call = operator.call
    operator.cluster.carnax("mirror", "create", "old", "--topics", f"{SECRET}-mirrored")
    wait_for("mirrored topic", lambda: call("GET", f"/v1/topics/{SECRET}-mirrored"))
    operator.expect_health()
    worker.stop()
    for name in ["merged", "erased", "deleted", "dead", "kept", "jobs", "letters", "woken"]:
        operator.create(name)
    operator.create("compacted", {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"})
    operator.create("table", {"table.mode": "raw", "table.interval.ms": "1000"})
    call("PUT", f"/v1/topics/{SECRET}-woken/wakeups/{SECRET}", {"queue": queue_url})
    queue = f"/v1/queues/{SECRET}-queue"
    call("PUT", queue, {"topics": [f"{SECRET}-jobs"], "config": {"dead.letter.topic": f"{SECRET}-letters"}})
    for names in [*[["merged"], ["compacted"]] * 4, ["erased"], ["deleted", "kept"], ["dead"], ["table"], ["jobs"], ["woken"]]:
        operator.append(*names)
    [message] = call("POST", f"{queue}/receive", {})["messages"]
    call("POST", f"{queue}/settle", {"reject": [message["receipt"]]})
    operator.append("jobs", deliver_at=int(time.time() * 1_000) + 3_000)
    operator.erase("erased")
    for name in ["deleted", "dead"]:
        call("DELETE", f"/v1/topics/{SECRET}-{name}")
    for kind, text in {
        "key_erasure": f"topic {SECRET}-erased: erased keys are still readable",
        "erasure": "the rewrite of an object with deleted records",
        "dead_objects": "the deletion of dead objects",
        "table": f"topic {SECRET}-table: ",
        "wakeup": f"topic {SECRET}-woken: the announcement of commits",
        "dead_letters": f"queue {SECRET}-queue: dead messages",
        "mirror": f"topic {SECRET}-mirrored: mirror old",
        "merge": "a merge has been due",
        "compaction": "key compaction has been due",
        "orphans": "the search for orphans",
        "schedule": f"queue {SECRET}-queue: a scheduled message",
    }.items():
        operator.expect(kind, text)
    assert "FAIL  cluster: " in operator.cluster.attempt("doctor", "--read-only", "--production").stdout
    token = operator.cluster.carnax("token", "create", "--grant", "describe:cluster", "--grant", f"describe:topic/{SECRET}-table").strip()
    seen = json.dumps(call("GET", "/v1/cluster", headers={"authorization": f"Bearer {token}"}))
    assert f"topic {SECRET}-table" in seen and "a queue that this token may not describe" in seen, seen
    assert SECRET not in seen.replace(f"{SECRET}-table", ""), seen
    worker.start()
    call("DELETE", f"/v1/topics/{SECRET}-woken/wakeups/{SECRET}")
    wait_for("scheduled message", lambda: call("POST", f"{queue}/receive", {})["messages"])
    operator.expect_health()


def check_store(operator: Operator) -> None:
    """The folder of the objects is replaced by a file."""
    cluster = operator.cluster
    operator.create("small", {"append.durability": "quorum"})
    objects, aside = cluster.folder / "objects", cluster.folder / "aside"
    objects.rename(aside)
    objects.touch()
    operator.append("small")
    operator.expect("flush", "the upload of small appends")
    operator.expect("backup", "the backup is")
    cluster.carnax("cluster", "settings", "inline.bytes=0")
    with contextlib.suppress(urllib.error.HTTPError):
        operator.call("GET", "/v1/topics", headers={"authorization": "Bearer wrong"})
    operator.expect("audit", "has not stored its audit records")
    objects.unlink()
    aside.rename(objects)
    cluster.carnax("cluster", "settings", "--reset", "inline.bytes")
    operator.expect_health()


def check_transaction(operator: Operator) -> None:
    """A new leader waits for half a minute before it aborts transactions."""
    cluster = operator.cluster
    producer = Producer(cluster.kafka_settings() | {"transactional.id": SECRET, "transaction.timeout.ms": 5_000})
    producer.init_transactions(DEADLINE_SECONDS)
    cluster.carnax("cluster", "transfer-leader")
    producer.begin_transaction()
    producer.produce(f"{SECRET}-kept", b"open")
    assert producer.flush(DEADLINE_SECONDS) == 0
    operator.expect("transaction", f"transactional id {SECRET}: ")
    operator.expect_health()


def check_damage(operator: Operator, worker: Server) -> None:
    """A damaged batch keeps an object from being rewritten that may have an erased key of another topic."""
    worker.stop()
    operator.create("broken")
    operator.create("beside")
    operator.append("broken", "beside")
    [shared] = [path for path in (operator.cluster.folder / "objects").rglob("*") if path.is_file() and b"in broken" in path.read_bytes()]
    shared.write_bytes(shared.read_bytes().replace(b"in broken", b"in BROKEN"))
    operator.erase("beside")
    worker.start()

    def erasure() -> Any:
        return operator.call("GET", f"/v1/topics/{SECRET}-beside/erasures")["erasures"][0]

    wait_for("name of the object", lambda: shared.name in erasure().get("error", ""))
    assert shared.name in erasure()["waits_for"]
    operator.expect("key_erasure", shared.name)
    operator.call("DELETE", f"/v1/topics/{SECRET}-broken")
    wait_for("end of the erasure", lambda: erasure()["state"] == "done")
    operator.expect_health()


def check_full_disks(operator: Operator) -> None:
    """No node proposes commands, so retention stops."""
    cluster = operator.cluster
    operator.create("expiring", {"retention.ms": "20000"})
    operator.append("expiring")
    for node in cluster.nodes:
        node.kill()
        node.settings["CARNAX_DISK_FREE_MIN"] = str(2 * shutil.disk_usage(cluster.folder).total)
    for node in cluster.nodes:
        node.start()
    operator.expect("retention", f"topic {SECRET}-expiring: the removal of expired records")
    wait_for("concern of each disk", lambda: len(operator.concerns("disk_full")) == len(cluster.nodes))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    programs, network = parser.parse_args().programs, Loopback()
    with sqs() as endpoint, servers.on_folder(programs, 1) as source, Cluster(programs, programs / "carnax-s3-test-server", network, 1) as cluster:
        source.frontends[0].call("PUT", f"/v1/topics/{SECRET}-mirrored", {"partitions": 1})
        (cluster.folder / "old.properties").write_text(f"bootstrap.servers={source.bootstrap_servers()}\n")
        sources = ["--mirror-sources", str(cluster.folder)]
        cluster.frontends[0].arguments += ["--roles", "serve", *sources]
        worker = cluster.add_frontend("worker", "--roles", "maintain", *sources)
        cluster.settings |= {"AWS_ENDPOINT_URL_SQS": endpoint, "AWS_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"}
        cluster.settings |= {"CARNAX_BACKUP_INTERVAL_MS": "500"}
        cluster.start(store_options=cluster.folder_store())
        cluster.carnax("cluster", "settings", *SETTINGS)
        with alerts.prometheus(cluster, network, alerts.RULES.read_text().replace("for: 1m", "for: 1s")) as monitor:
            operator = Operator(cluster, monitor)
            check_workers(operator, worker, f"{endpoint}/1/missing")
            check_store(operator)
            check_transaction(operator)
            check_damage(operator, worker)
            check_full_disks(operator)


if __name__ == "__main__":
    main()
