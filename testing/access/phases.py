"""The life of a cluster: open, at the creation of its first token, with tokens, and after a restore."""

import dataclasses
import json
import signal
from concurrent.futures import ThreadPoolExecutor

from callers import Caller, with_token
from kafka_requests import NAME

import expected
import node_port
from expected import ADMIN
from findings import Kind
from harness.servers import Cluster
from harness.waiting import wait_for
from setting import ADMIN_GRANTS, Trial, administer, anonymous, create_token, must, pages, status
from sweep import Visitor, create_resources

DENY_ALL = {"principal": "User:*", "permission": "deny", "operation": "all", "resource_type": "topic", "pattern": "literal", "name": "*"}
# Changes that only a server with logins can enforce.
CREDENTIALS: list[tuple[str, str, object]] = [
    ("POST", "/v1/acls", {"add": [DENY_ALL]}),
    ("PATCH", "/v1/users/ada", {"password": "a long and random password"}),
    ("PUT", "/v1/disabled-principals/User:ada", {"reason": "left"}),
]


@dataclasses.dataclass
class Tokens:
    admin: Caller
    revoked: Caller
    advised: list[Visitor]


def run(trial: Trial) -> None:
    with trial.cluster([], [], ["--access", "open-to-the-network"]) as cluster:
        trial.sweeper.frontends = cluster.frontends
        while_open(trial, cluster)
        admin = at_first_token(trial, cluster)
        administer(cluster, admin)

        tokens = Tokens(admin, create_token(admin, cluster.frontends[0]), advised_tokens(trial, cluster, admin))
        revoke(cluster, tokens.revoked)
        with_tokens(trial, "with tokens", cluster, tokens)
        node_port.check_foreign_frontend(trial, cluster)
        node_port.check_folder(trial, cluster.folder / cluster.nodes[0].name)

        revoke_without_store(trial, cluster, admin)
        revoke_and_restore(trial, cluster, admin)
        with_tokens(trial, "after a restore", cluster, tokens)


def while_open(trial: Trial, cluster: Cluster) -> None:
    phase = "before the first token"
    first = cluster.frontends[0]
    trial.sweeper.check_kafka_requests_are_known(first)
    must(anonymous(), first, "PUT", f"/v1/topics/{NAME}-deleted", {"partitions": 1})
    must(anonymous(), first, "DELETE", f"/v1/topics/{NAME}-deleted")

    for visitor in pages(is_open=True):
        trial.sweeper.sweep(phase, visitor, first, lambda: create_resources(anonymous(), first))
    check_node(trial, phase, cluster, {})

    owner = Visitor("anonymous", anonymous(), Kind.PERMISSION, rights={ADMIN})
    trial.sweeper.sweep(phase, owner, first, lambda: create_resources(anonymous(), first))

    for frontend in cluster.frontends:
        for method, path, body in CREDENTIALS:
            code, text = anonymous().http(frontend, method, path, body)
            is_explained = code == 403 and "carnax token create" in text
            trial.findings.check(is_explained, Kind.UNENFORCED, f"{phase}: {method} {path} on {frontend.name}: {code} {text[:160]}")
    if must(anonymous(), first, "GET", "/v1/acls")["acls"]:
        must(anonymous(), first, "POST", "/v1/acls", {"remove": [DENY_ALL]})


def at_first_token(trial: Trial, cluster: Cluster) -> Caller:
    """Two anonymous callers create an administrator at once, while pages try everything."""
    phase = "at the first token"
    first, second, opened = cluster.frontends
    create_resources(anonymous(), first)
    for frontend in cluster.frontends:
        assert status(anonymous(), frontend) == 200

    with ThreadPoolExecutor(10) as threads:
        attempts = [threads.submit(anonymous().http, frontend, "POST", "/v1/tokens", ADMIN_GRANTS) for frontend in (first, second)]
        visits = [threads.submit(trial.sweeper.sweep, phase, visitor, opened) for visitor in pages(is_open=False)]
        created = [text for code, text in (attempt.result() for attempt in attempts) if code < 300]
        trial.findings.check(len(created) == 1, Kind.FIRST_TOKEN, f"{phase}: {len(created)} anonymous callers became administrators")

        for frontend, kind in [(second, Kind.FIRST_TOKEN), (first, Kind.FIRST_TOKEN), (opened, Kind.UNENFORCED)]:
            trial.sweeper.sweep("just after the first token", Visitor("anonymous", anonymous(), kind), frontend)
        for visit in visits:
            visit.result()
    return with_token(json.loads(created[0])["token"])


def advised_tokens(trial: Trial, cluster: Cluster, admin: Caller) -> list[Visitor]:
    """Each once for the resources of the test, and once for others."""
    visitors = []
    for advice in trial.advice:
        for prefix in (NAME, "other"):
            caller = create_token(admin, cluster.frontends[0], {"grants": [grant.document(prefix) for grant in advice.grants]})
            kind = Kind.WORKER if advice.is_for_worker else Kind.PERMISSION
            visitors.append(Visitor(f"{advice} for {prefix}*", caller, kind, expected.rights_from(advice, prefix == NAME)))
    return visitors


def with_tokens(trial: Trial, phase: str, cluster: Cluster, tokens: Tokens) -> None:
    first = cluster.frontends[0]
    strangers = [Visitor("anonymous", anonymous(), Kind.PERMISSION), Visitor("revoked token", tokens.revoked, Kind.PERMISSION)]
    for visitor in [*strangers, *pages(is_open=False), *tokens.advised]:
        trial.sweeper.sweep(phase, visitor, first, lambda: create_resources(tokens.admin, first))
    check_node(trial, phase, cluster, {"administrator": tokens.admin, "revoked token": tokens.revoked})


def check_node(trial: Trial, phase: str, cluster: Cluster, callers: dict[str, Caller]) -> None:
    node = cluster.nodes[0]
    node_port.check_calls(trial, phase, node, {name: str(caller.authorization) for name, caller in callers.items()})
    # The port sends no CORS headers and changes nothing, so only a page under a foreign name could use it.
    for visitor in pages(is_open=True):
        if "host" in visitor.headers and not visitor.caller.authorization:
            trial.sweeper.sweep_http(phase, visitor, node, trial.sweeper.node_routes)


def revoke(cluster: Cluster, token: Caller) -> str | None:
    """Returns what the response says about the backup."""
    with cluster.frontends[0].open("DELETE", f"/v1/tokens/{token.principal.removeprefix('User:')}") as response:
        return response.getheader("carnax-backup")


def revoke_without_store(trial: Trial, cluster: Cluster, admin: Caller) -> None:
    first = cluster.frontends[0]
    token = create_token(admin, first)
    assert status(token, first) == 200

    cluster.store.signal(signal.SIGSTOP)
    backup = revoke(cluster, token)
    code = status(token, first)
    cluster.store.signal(signal.SIGCONT)
    wait_for("changes after the outage", lambda: admin.http(first, "POST", "/v1/tokens", ADMIN_GRANTS)[0] < 300)
    trial.findings.check(backup == "pending", Kind.RESTORE, "without the store, a revocation does not say that the backup lacks it")
    trial.findings.check(code == 401, Kind.RESTORE, "without the store, a revocation has no effect")


def revoke_and_restore(trial: Trial, cluster: Cluster, admin: Caller) -> None:
    """The node is lost as soon as it has acknowledged the revocation."""
    token = create_token(admin, cluster.frontends[0])
    cluster.wait_until_flushed()
    cluster.wait_for_backup()
    revoke(cluster, token)
    cluster.restore_nodes("--force")

    # The last frontend keeps running, and has to find the new server key.
    for frontend in cluster.frontends[:-1]:
        frontend.kill()
        frontend.start()
    wait_for("frontends after the restore", lambda: all(status(admin, frontend) == 200 for frontend in cluster.frontends))
    trial.findings.check(status(token, cluster.frontends[0]) == 401, Kind.RESTORE, "a restore has revived a revoked token")
