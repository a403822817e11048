"""The audit log names the caller of each change, survives killed frontends, and cannot be changed."""

import concurrent.futures
import contextlib
import http.client
import itertools
import json
import pathlib
import re
import secrets
import signal
import time
import urllib.error
from typing import Any

import confluent_kafka as kafka
from confluent_kafka import admin

from harness import servers
from harness.network import Loopback
from harness.servers import TOKEN, Cluster
from harness.waiting import wait_for

KAFKA_HANDLERS = pathlib.Path(__file__).resolve().parents[2] / "frontend/kafka/src/handlers"
# Handlers of the traffic of applications, and two that are called within a change.
WITHOUT_CHANGES = {"consumer", "membership", "heartbeat", "producer_id", "transaction", "queues", "topic_config"}
RECORD = {"records": [{"value": "confidential"}]}


def search(cluster: Cluster, **wanted: object) -> list[Any]:
    with cluster.frontends[1].open("GET", "/v1/topics/__audit/records?encoding=json") as lines:
        records = [json.loads(line)["value"] for line in lines]
    return [record for record in records if wanted.items() <= record.items()]


def expect(cluster: Cluster, **wanted: object) -> Any:
    return wait_for(f"audit record {wanted}", lambda: search(cluster, **wanted), 30)[-1]


def status(cluster: Cluster, method: str, path: str, body: object = None, token: str = TOKEN) -> int:
    try:
        with cluster.frontends[0].open(method, path, body, {"authorization": f"Bearer {token}"}) as response:
            return response.status
    except urllib.error.HTTPError as error:
        return error.code


def new_token(cluster: Cluster, *grants: str) -> tuple[str, str]:
    """The token and its id."""
    token = cluster.carnax("token", "create", *(f"--grant={grant}" for grant in grants)).split()[-1]
    return token, token.split("_")[1]


def done(futures: Any) -> None:
    for future in futures.values():
        future.result()


def check_changes(cluster: Cluster) -> None:
    call = cluster.frontends[0].call
    call("PUT", "/v1/topics/orders", {"partitions": 2})
    call("POST", "/v1/topics/orders/erasures", {"keys": ["confidential"]})
    for _ in range(2):
        call("POST", "/subjects/orders-value/versions", {"schema": '"string"'})
    call("PUT", "/registry/config/orders-value", {"compatibility": "FULL"})
    call("DELETE", "/subjects/orders-value")
    call("POST", "/v1/cluster/upgrade", {"dry_run": True})
    call("DELETE", "/v1/topics/orders")
    client = admin.AdminClient({**cluster.kafka_settings(), "client.id": "terraform"})
    done(client.create_topics([admin.NewTopic("orders", 1)]))
    done(client.create_partitions([admin.NewPartitions("orders", 3)]))
    entry = admin.ConfigEntry("retention.ms", "5000000", incremental_operation=admin.AlterConfigOpType.SET)
    done(client.incremental_alter_configs([admin.ConfigResource("topic", "orders", incremental_configs=[entry])]))
    start = [kafka.TopicPartition("orders", 0, 0)]
    done(client.delete_records(start))
    done(client.alter_consumer_group_offsets([kafka.ConsumerGroupTopicPartitions("billing", start)]))
    done(client.delete_consumer_groups(["billing"]))
    done(client.delete_topics(["orders"]))
    attempts = search(cluster, outcome="attempt", principal="User:ops", provider="token")
    actual = [(record["protocol"], record["action"], record["resource"]) for record in attempts]
    assert actual == [
        *(("http", f"topic.{verb}", "topic/orders") for verb in ["create", "erase"]),
        *(("registry", f"schema.{verb}", "subject/orders-value") for verb in ["register", "config", "delete"]),
        ("http", "topic.delete", "topic/orders"),
        *(("kafka", f"topic.{verb}", "topic/orders") for verb in ["create", "alter", "alter", "trim"]),
        ("kafka", "group.delete", "group/billing"),
        ("kafka", "topic.delete", "topic/orders"),
    ], actual
    for attempt in attempts:
        assert expect(cluster, id=attempt["id"], outcome="success")["address"].startswith("127.")
    expect(cluster, client="terraform", values={"config": {"retention.ms": "5000000"}})
    expect(cluster, action="group.commit", resource="group/billing")
    assert status(cluster, "DELETE", "/v1/topics/missing") == 404
    assert expect(cluster, outcome="failure", reason="topic_not_found")["request_id"]
    table = cluster.carnax("audit", "--since", "1h", "--resource", "topic/ord*", "--action", "topic.delete")
    assert re.findall(r"User:ops .* (http|kafka) .* (\w+) +1", table) == [("http", "success"), ("kafka", "success")], table
    for path in KAFKA_HANDLERS.rglob("*.rs"):
        if re.search(r"(client|metadata)\s*\.(idempotent_)?command\(", source := path.read_text()):
            assert "Change::new" in source or path.stem in WITHOUT_CHANGES, f"{path} sends a command without an audit record"


def check_accesses_and_refusals(cluster: Cluster) -> None:
    cluster.carnax("topic", "create", "payments")
    token, name = new_token(cluster, "write:topic/payments")
    expect(cluster, action="token.create", resource=f"token/{name}", outcome="success")
    for _ in range(5):
        assert status(cluster, "POST", "/v1/topics/payments/records", RECORD, token) == 200
    assert status(cluster, "DELETE", "/v1/topics/payments", token=token) == 403
    assert status(cluster, "DELETE", f"/v1/tokens/{token}") >= 400
    foreign = f"carnax_other_{secrets.token_hex(32)}"
    expired = cluster.carnax("token", "create", "--grant", "read:topic/a", "--expires-in", "1s").split()[-1]
    wait_for("expiry", lambda: status(cluster, "GET", "/v1/topics", token=expired) == 401)
    assert [status(cluster, "GET", "/v1/topics", token=wrong) for wrong in [foreign, "confidential"]] == [401, 401]
    with contextlib.suppress(kafka.KafkaException):
        admin.AdminClient({**cluster.kafka_settings(), "sasl.password": foreign}).list_topics(timeout=2)
    expect(cluster, protocol="kafka", action="login", outcome="refused", principal=None)
    # A shutdown writes the counts.
    cluster.frontends[0].stop()
    cluster.frontends[0].start()
    cluster.wait_until_healthy()
    assert [record["count"] for record in search(cluster, principal=f"User:{name}", action="Write", resource="topic/payments")] == [1, 4]
    assert search(cluster, principal=f"User:{name}", action="Delete", outcome="refused")
    assert len({record["reason"] for record in search(cluster, protocol="http", action="login", outcome="refused")}) == 3
    log = cluster.carnax("audit", "--output", "json")
    assert json.loads(log.splitlines()[0]) == search(cluster)[0]
    assert not any(secret.split("_")[-1] in log for secret in [TOKEN, token, foreign, expired, "confidential"])


def check_protection(cluster: Cluster) -> None:
    call, log = cluster.frontends[0].call, "/v1/topics/__audit"
    for method, path, body in [
        ("PUT", log, {"partitions": 1}),
        ("PATCH", log, {"config": {"retention.ms": "1"}}),
        ("DELETE", log, None),
        ("DELETE", f"{log}/partitions/0/records?before=1", None),
        ("POST", f"{log}/records", RECORD),
        ("POST", f"{log}/erasures", {"keys": ["a"]}),
        ("POST", "/v1/append", {"records": [{"topic": "__audit", "value": "x"}]}),
        ("PUT", "/v1/queues/q", {"topics": ["payments"], "config": {"dead.letter.topic": "__audit"}}),
    ]:
        assert (actual := status(cluster, method, path, body)) == 403, (method, path, actual)
    call("PATCH", log, {"config": {"table.mode": "columns"}})
    (wide, _), (auditor, _) = new_token(cluster, "read:topic/*", "group:group/*", "alter:cluster"), new_token(cluster, "read:topic/__audit")
    assert "principal" in json.dumps(call("GET", "/iceberg/v1/namespaces/topics/tables/__audit"))
    for path in [f"{log}/partitions/0/records?offset=0", "/v1/tables/__audit/rows", "/iceberg/v1/namespaces/topics/tables/__audit"]:
        assert status(cluster, "GET", path, token=wide) in (403, 404) and status(cluster, "GET", path, token=auditor) == 200, path
    call("PATCH", log, {"config": {"table.mode": "off"}})
    assert status(cluster, "PUT", "/v1/queues/q", {"topics": ["__audit"]}, wide) == 403
    assert status(cluster, "PATCH", "/v1/cluster/settings", {"settings": {"audit.enabled": "0"}}, wide) == 403
    member = call("POST", "/v1/groups/all/members", {"patterns": ["*"]})
    for listing in map(json.dumps, [member, call("GET", "/v1/topics"), call("GET", "/v1/usage")]):
        assert "payments" in listing and "__audit" not in listing, listing
    settings = {**cluster.kafka_settings(), "group.id": "siem", "auto.offset.reset": "earliest"}
    with contextlib.closing(kafka.Consumer(settings)) as consumer:
        assert list(consumer.list_topics().topics) == ["payments"]
        consumer.subscribe(["__audit"])
        assert json.loads(wait_for("record", lambda: consumer.poll(1)).value() or "") == search(cluster)[0]


def check_killed_frontends(cluster: Cluster, kills: int) -> None:
    victim = cluster.frontends[0]
    numbers = itertools.count()

    def create_topics() -> None:
        with contextlib.suppress(OSError, http.client.HTTPException):
            while True:
                victim.call("PUT", f"/v1/topics/killed-{next(numbers)}", {"partitions": 1})

    def created() -> set[str]:
        return {f"topic/{json.loads(line)['name']}" for line in cluster.carnax("topic", "list", "--output", "json").splitlines()}

    def wait_for_topics() -> None:
        before = len(created())
        wait_for("new topics", lambda: len(created()) > before + 5)

    for _ in range(kills):
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            for _ in range(8):
                pool.submit(create_topics)
            try:
                wait_for_topics()
            finally:
                victim.kill()
        victim.start()
        cluster.wait_until_healthy()
    attempts, outcomes = ({record["resource"] for record in search(cluster, action="topic.create", outcome=kind)} for kind in ["attempt", "success"])
    assert created() <= attempts, created() - attempts
    assert attempts - outcomes, "no frontend was killed during a change"


def check_outage(cluster: Cluster) -> None:
    """Without the object store and without small appends, no attempt can be stored."""
    _, name = new_token(cluster, "read:topic/a")
    cluster.carnax("cluster", "settings", "inline.bytes=0")
    cluster.store.signal(signal.SIGSTOP)
    assert status(cluster, "DELETE", "/v1/topics/payments") == 503 and status(cluster, "GET", "/v1/topics/payments") == 200
    assert cluster.frontends[0].metric("carnax_frontend_audit_failures_total") > 0
    assert status(cluster, "DELETE", f"/v1/tokens/{name}") == 200
    assert f"token/{name}" in cluster.frontends[0].log.read_text()
    assert status(cluster, "PATCH", "/v1/cluster/settings", {"settings": {"audit.enabled": "0"}}) == 200
    assert status(cluster, "DELETE", "/v1/topics/payments") == 200
    cluster.store.signal(signal.SIGCONT)
    expect(cluster, action="token.revoke", resource=f"token/{name}", outcome="success")
    expect(cluster, values={"settings": {"audit.enabled": "0"}}, outcome="success")
    assert failed_checks(cluster) == {"encryption", "audit log"}
    cluster.carnax("cluster", "settings", "audit.enabled=1")
    expect(cluster, action="audit.start", outcome="success")
    assert failed_checks(cluster) == {"encryption"}


def failed_checks(cluster: Cluster) -> set[str]:
    cluster.wait_until_healthy()
    try:
        output = cluster.carnax("doctor", "--production", "--read-only")
    except AssertionError as failure:
        output = str(failure)
    return set(re.findall(r"FAIL  ([^:]+):", output))


def check_monitoring_writes_nothing(cluster: Cluster) -> None:
    """So far, the cluster has only been asked for its status. Buffered events would be written after a second."""
    time.sleep(1.5)
    assert cluster.frontends[0].metric("carnax_frontend_segments_total", must_exist=True) == 0


def run(programs: pathlib.Path, short: bool) -> None:
    with servers.running(programs, programs / "carnax-s3-test-server", Loopback(), store_options=()) as cluster:
        cluster.frontends[0].timeout = 60
        check_monitoring_writes_nothing(cluster)
        check_changes(cluster)
        check_accesses_and_refusals(cluster)
        check_protection(cluster)
        check_killed_frontends(cluster, 3 if short else 20)
        check_outage(cluster)
