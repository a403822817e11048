"""One command locks out any kind of principal, and regular expressions, dry runs and new names of topics respect a deny."""

import contextlib
import json
import os
import pathlib
import subprocess
import urllib.parse

import confluent_kafka

import callers
from callers import Caller
from harness import providers
from harness.kafka_protocol import Codec
from harness.network import Loopback
from harness.servers import TOKEN, Cluster
from harness.terminal import without_waits
from harness.waiting import wait_for
from subjects import Subject


def carnax(cluster: Cluster, *arguments: str, token: str = TOKEN, code: int = 0) -> str:
    """Both outputs of the command line."""
    endpoint = f"https://{cluster.frontends[0].http_address}"
    settings = {"PATH": os.environ["PATH"], "CARNAX_ENDPOINT": endpoint, "CARNAX_TOKEN": token, "CARNAX_CA_FILE": str(cluster.folder / "ca.pem")}
    result = subprocess.run([cluster.programs / "carnax", *arguments], env=settings, capture_output=True, text=True)
    assert result.returncode == code, (arguments, result)
    return result.stdout + without_waits(result.stderr)


def statuses(cluster: Cluster, principals: list[Caller]) -> set[int]:
    paths = ["/v1/whoami", "/registry/subjects", "/iceberg/v1/config"]
    return {caller.http(frontend, "GET", path)[0] for caller in principals for frontend in cluster.frontends for path in paths}


def every_kind_of_principal_is_locked_out(cluster: Cluster, issuer: providers.Issuer, authority: providers.Authority) -> None:
    call = cluster.frontends[0].call
    call("PATCH", "/v1/users/billing", {"password": "secret"})
    carnax(cluster, "acl", "add", "Group:platform", "admin")
    bob = callers.with_jwt("User:bob", issuer.token("bob", groups=["platform"]))
    principals = [
        callers.with_token(carnax(cluster, "token", "create", "--grant", "admin").split()[0]),
        callers.with_password("billing", "secret"),
        callers.with_jwt("User:ada", issuer.token("ada", groups=["platform"])),
        callers.with_jwt("Group:contractors", issuer.token("eve", groups=["contractors", "platform"])),
        Caller("User:cert:CN=legacy/1", tls=providers.client_tls(authority.issue("CN=legacy/1"))),
    ]
    wait_for("logins", lambda: statuses(cluster, principals) == {200})
    request = Codec("Metadata", 1).request({})
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(caller.kafka(frontend)) for caller in principals for frontend in cluster.frontends]
        assert all(exchange(request) for exchange in connections)
        for caller in principals:
            assert "warning" not in carnax(cluster, "principal", "disable", caller.principal, "--reason", "left")
        wait_for("lock-out", lambda: statuses(cluster, principals) == {401})
        assert not any(exchange(request) for exchange in connections)
    for caller in principals[:-1]:
        with contextlib.suppress(PermissionError), caller.kafka(cluster.frontends[1]):
            raise AssertionError(f"{caller.principal} has logged in")
    assert statuses(cluster, [bob]) == {200}
    listed = [json.loads(line) for line in carnax(cluster, "principal", "list", "--output", "json").splitlines()]
    assert [(row["principal"], row["reason"]) for row in listed] == sorted((caller.principal, "left") for caller in principals)
    assert [user["name"] for user in call("GET", "/v1/users")["users"] if not user["disabled"]] == ["bob"]
    assert "refused: Group:contractors is disabled" in carnax(cluster, "acl", "explain", "User:eve", "Read", "topic/a")
    wait_for("audit record", lambda: "(User:ada)" in carnax(cluster, "audit", "--principal", "User:ada", "--outcome", "refused"))
    assert "principal.disable" in carnax(cluster, "audit", "--resource", "user/ada")
    the_last_administrator_stays(cluster, issuer.token("bob", groups=["platform"]))
    for caller in principals:
        carnax(cluster, "principal", "enable", caller.principal)
    wait_for("logins", lambda: statuses(cluster, principals) == {200})


def the_last_administrator_stays(cluster: Cluster, bob: str) -> None:
    assert "last administrator" in carnax(cluster, "principal", "disable", "User:ops", code=1)
    carnax(cluster, "principal", "disable", "User:ops", token=bob)
    for own in ["User:bob", "Group:platform"]:
        assert "last administrator" in carnax(cluster, "principal", "disable", own, token=bob, code=1)
    carnax(cluster, "principal", "enable", "User:ops", token=bob)
    assert "User:ada can still log in" in carnax(cluster, "principal", "disable", "User:Ada")
    for invalid in ["User:*", "ada", f"User:{TOKEN}"]:
        path = f"/v1/disabled-principals/{urllib.parse.quote(invalid)}"
        assert callers.with_token(TOKEN).http(cluster.frontends[0], "PUT", path, {})[0] == 422


def a_regular_expression_follows_the_acls(cluster: Cluster) -> None:
    call = cluster.frontends[0].call
    for topic in ["orders.eu", "orders.raw", "invoices.a", "invoices.b"]:
        call("PUT", f"/v1/topics/{topic}", {"partitions": 1})
    carnax(cluster, "acl", "add", "User:billing", "read,alter:topic/orders*", "read:topic/invoices.a", "group:group/billing")
    carnax(cluster, "acl", "add", "User:billing", "--deny", "read:topic/orders.raw")
    billing = callers.with_password("billing", "secret")
    wait_for("ACLs", lambda: all("Deny" in billing.http(frontend, "GET", "/v1/whoami")[1] for frontend in cluster.frontends))
    login = {"security.protocol": "SASL_SSL", "ssl.ca.location": str(cluster.folder / "ca.pem")}
    login |= {"sasl.username": "billing", "sasl.password": "secret"}
    settings = cluster.kafka_settings() | login | {"group.id": "billing", "group.protocol": "consumer"}
    with contextlib.closing(confluent_kafka.Consumer(settings)) as consumer:

        def expect(*topics: str) -> None:
            def has_them() -> bool:
                consumer.poll(0.1)
                return {partition.topic for partition in consumer.assignment()} == set(topics)

            wait_for(f"assignment of {topics}", has_them)

        consumer.subscribe(["^orders.*", "^invoices.*"])
        expect("orders.eu", "invoices.a")
        call("PUT", "/v1/topics/orders.us", {"partitions": 1})
        allow, deny = (Subject.acl("User:billing", "topic", topic, "read") for topic in ["invoices.b", "orders.eu"])
        call("POST", "/v1/acls", {"add": [allow, deny | {"permission": "deny"}]})
        expect("orders.us", "invoices.a", "invoices.b")


def side_effects_respect_a_deny(cluster: Cluster) -> None:
    billing, frontend = callers.with_password("billing", "secret"), cluster.frontends[0]
    for topic, status in [("orders.raw", 403), ("orders.us", 202)]:
        assert billing.http(frontend, "POST", f"/v1/topics/{topic}/erasures", {"keys": ["a"], "dry_run": True})[0] == status
    for topic, is_warned in [("orders.raw", True), ("orders.us", False)]:
        frontend.call("DELETE", f"/v1/topics/{topic}")
        output = carnax(cluster, "topic", "undelete", topic, "--as", f"{topic}-old")
        assert (f"User:billing is denied reading {topic}" in output) == is_warned, output


def run(programs: pathlib.Path, short: bool) -> None:
    with Cluster(programs, programs / "carnax-s3-test-server", Loopback(), nodes=1 if short else 3) as cluster:
        cluster.require_tls()
        issuer, authority = providers.Issuer(), providers.Authority(cluster.folder)
        providers.configure(cluster, issuer.entry, authority.entry)
        cluster.start(store_options=cluster.folder_store())
        every_kind_of_principal_is_locked_out(cluster, issuer, authority)
        a_regular_expression_follows_the_acls(cluster)
        side_effects_respect_a_deny(cluster)
