"""Tries every route and every Kafka request with every kind of principal.

A request must pass with exactly the ACLs that it needs. It must be refused with all other ACLs, and with a deny. The routes come from the
manual, which a test compares with the code; the Kafka requests are compared with ApiVersions. In a short run, the principals take turns,
and nothing is audited.
"""

import contextlib
import dataclasses
import itertools
import pathlib
import re
from collections.abc import Iterator

import callers
from callers import Caller
from harness import providers
from harness.kafka_protocol import snake_case
from harness.network import Loopback
from harness.servers import TOKEN, Cluster, Server
from kafka_requests import NAME, OPEN_KEYS, REQUESTS, RawRequest, Request

PERMISSIONS = pathlib.Path(__file__).parents[2] / "docs/reference/permissions.md"
KINDS = ["topic", "group", "transactional_id", "cluster"]
OPERATIONS = ["read", "write", "create", "delete", "alter", "describe", "describe_configs", "alter_configs"]
IMPLIED_BY = {"describe": ["read", "write", "delete", "alter"], "describe_configs": ["alter_configs"]}
# As in Kafka, these operations on the cluster replace a permission.
ON_CLUSTER = {"create:topic": "create", "delete:topic": "delete", "describe:group": "describe"}
PARAMETERS = {"namespace": "topics", "partition": "0", "subject": f"{NAME}-value", "queue": f"{NAME}-queue", "version": "1", "id": "1"}
OFFSETS = {"offsets": [{"topic": NAME, "partition": 0, "offset": 0}]}
# What handlers check, in addition to the manual's table, with the bodies.
IN_HANDLER: dict[str, list[tuple[str, object]]] = {
    "PATCH /v1/topics/{topic}": [("alter:topic", {"partitions": 1}), ("alter_configs:topic", {"config": {"retention.ms": "-1"}})],
    "POST /v1/append": [("write:topic", {"records": [{"topic": NAME, "value": "x"}]})],
    "POST /v1/fetch": [("read:topic", {"partitions": [{"topic": NAME, "partition": 0}]})],
    "POST /v1/groups/{group}/members": [("read:topic", {"topics": [NAME]}), ("read:topic", {"patterns": [f"{NAME}*"]})],
    "POST /v1/groups/{group}/offsets": [("read:topic", OFFSETS)],
    "POST /v1/groups/{group}/offsets/reset": [("read:topic", {"topics": [NAME], "to": "earliest"})],
    "PUT /v1/queues/{queue}": [("read:topic", {"topics": [NAME]})],
    "POST /v1/queues/{queue}/declare": [("alter_configs|read:group read:topic", {"topics": [NAME]})],
    "POST /v1/queues/{queue}/receive": [("read:topic", {"wait_ms": 0})],
    "POST /v1/queues/{queue}/purge": [("read:topic", {})],
    "POST /v1/queues/{queue}/reset": [("read:topic", {"to": "latest"})],
    "GET /iceberg/v1/namespaces/{namespace}/tables/{topic}": [("read:topic", None)],
    "GET /registry/schemas/ids/{id}": [("describe:topic", None)],
    "GET /registry/schemas/ids/{id}/schema": [("describe:topic", None)],
}
# These contain the name only if the caller may describe it.
LISTS = {
    **dict.fromkeys(["/v1/topics", "/v1/tables", "/iceberg/v1/namespaces/{namespace}/tables", "/registry/subjects"], "topic"),
    **dict.fromkeys(["/registry/schemas", "/registry/schemas/ids/{id}/subjects", "/registry/schemas/ids/{id}/versions"], "topic"),
    "/v1/table-versions": "topic",
    **{"/v1/deleted-topics": "topic", "/v1/groups": "group", "/v1/queues": "group", "/v1/transactions": "transactional_id"},
}


@dataclasses.dataclass
class Route:
    api: str
    needs: str
    body: object

    def is_refused(self, caller: Caller, frontend: Server) -> bool:
        method, template = self.api.split()
        # Members would keep the group from being reset for the next requests.
        values = PARAMETERS | ({"group": f"{NAME}-members"} if template.endswith("/members") else {})
        status, text = caller.http(frontend, method, re.sub(r"{\*?(\w+)}", lambda name: values.get(name[1], NAME), template), self.body)
        assert status != 401 and status < 500, f"{self.api} as {caller.principal}: {status} {text}"
        return status == 403 or (method == "GET" and template in LISTS and NAME not in text)


def documented_routes() -> list[tuple[str, str, str]]:
    """The method, path and permission of each route. A path comes after the longer paths that start with it and a slash."""
    rows = re.findall(r"^\| ([^|]+) \| (`[A-Z]+ /.*) \|$", PERMISSIONS.read_text(), re.MULTILINE)
    found = [(method, path, text) for text, names in rows for method, path in re.findall(r"`([A-Z]+) (\S+)`", names)]
    assert found, f"{PERMISSIONS} lists no routes"
    return sorted(found, key=lambda route: f"{route[1]}` | {route[2]} |")


def routes() -> Iterator[Route]:
    for method, path, text in documented_routes():
        api, needs = f"{method} {path}", ""
        if named := re.match(r"`(\w+)` on (?:the|any) (topic|group|transactional id|cluster)", text):
            needs = f"{snake_case(named[1])}:{named[2].replace(' ', '_')}"
        elif path in LISTS:
            needs = f"describe:{LISTS[path]}"
        else:
            assert text == "nothing" or method == "GET" or api in IN_HANDLER, f"{api} checks its permission itself: add it to this test"
        # An invalid body keeps most permitted requests from changing anything.
        for more, body in IN_HANDLER.get(api, [("", None if method in ("GET", "DELETE") else "invalid")]):
            yield Route(api, f"{needs} {more}".strip(), body)


def situations(needs: list[str]) -> Iterator[tuple[list[str], list[str], bool]]:
    """What is allowed, what is denied, and whether the request is refused. Of `first|second:kind`, each is enough unless the first is denied."""
    usual = [re.sub(r"\|\w+", "", need) for need in needs]
    yield usual, [], False
    for need, written in zip(usual, needs, strict=True):
        operations, kind = written.split(":")
        if operations == "admin":
            yield [f"all:{kind}" for kind in KINDS], [], True
            continue
        ways = [*((operation, kind) for operation in operations.split("|")), *([(ON_CLUSTER[need], "cluster")] if need in ON_CLUSTER else [])]
        sufficient = {(one, kind) for operation, kind in ways for one in [operation, *IMPLIED_BY.get(operation, [])]}
        yield [":".join(pair) for pair in itertools.product(OPERATIONS, KINDS) if pair not in sufficient], [], True
        yield [*usual, f"all:{kind}"], [need], True


def acl(principal: str, need: str, permission: str) -> dict[str, str]:
    operation, kind = need.split(":")
    pattern, name = ("literal", "kafka-cluster") if kind == "cluster" else ("prefixed", NAME)
    return {"principal": principal, "resource_type": kind, "pattern": pattern, "name": name, "operation": operation, "permission": permission}


def create_resources(frontend: Server) -> None:
    """Permitted requests may have deleted them."""
    admin = callers.with_token(TOKEN)
    admin.http(frontend, "PUT", f"/v1/topics/{NAME}", {"partitions": 1})
    frontend.call("PATCH", f"/v1/topics/{NAME}", {"config": {"table.mode": "raw"}})
    frontend.call("POST", f"/v1/groups/{NAME}/offsets", OFFSETS)
    frontend.call("PUT", f"/v1/queues/{NAME}-queue", {"topics": [NAME]})
    frontend.call("POST", f"/registry/subjects/{NAME}-value/versions", {"schema": '"string"'})


def check(frontend: Server, principals: list[Caller], short: bool) -> None:
    with callers.with_token(TOKEN).kafka(frontend) as exchange:
        offered = {api["api_key"] for api in callers.call(exchange, "ApiVersions", 0, {})["api_keys"]}
        callers.call(exchange, "InitProducerId", 4, {"transactional_id": NAME, "transaction_timeout_ms": 60_000})
    frontend.call("PUT", f"/v1/topics/{NAME}-deleted", {"partitions": 1})
    frontend.call("DELETE", f"/v1/topics/{NAME}-deleted")
    assert offered == OPEN_KEYS | {request.key for request in REQUESTS}, "add the new request to kafka_requests.py"
    requests: list[Route | Request | RawRequest] = [*routes(), *REQUESTS]
    turns, count, wrong = itertools.cycle(principals), 0, []
    former: list[dict[str, str]] = []
    with contextlib.ExitStack() as stack:
        connections = {caller.principal: stack.enter_context(caller.kafka(frontend)) for caller in principals}
        for needs in sorted({request.needs for request in requests}):
            create_resources(frontend)
            # Refusals come first, while everything exists.
            for allowed, denied, expected in reversed(list(situations(needs.split()))):
                rows = [(need, "allow") for need in allowed] + [(need, "deny") for need in denied]
                chosen = [next(turns)] if short else principals
                acls = [acl(caller.principal, *row) for caller in chosen for row in rows]
                frontend.call("POST", "/v1/acls", {"remove": former, "add": acls})
                former = acls
                for request in (request for request in requests if request.needs == needs):
                    for caller in chosen:
                        exchange, count = connections[caller.principal], count + 1
                        if (request.is_refused(caller, frontend) if isinstance(request, Route) else request.is_refused(exchange)) != expected:
                            wrong.append(f"{request.api} ({needs}) as {caller.principal}, deny {denied}: {'passed' if expected else 'refused'}")
    assert not wrong, "\n".join(wrong)
    print(f"{count} decisions for {len(requests)} requests and {len(principals)} kinds of principals")


def run(programs: pathlib.Path, short: bool) -> None:
    with Cluster(programs, programs / "carnax-s3-test-server", Loopback(), frontends=1) as cluster:
        [frontend] = cluster.frontends
        cluster.require_tls()
        issuer, kubernetes, authority = providers.Issuer(), providers.ApiServer(cluster.folder), providers.Authority(cluster.folder)
        providers.configure(cluster, issuer.entry, kubernetes.entry, authority.entry)
        cluster.start(store_options=cluster.folder_store())
        if short:
            frontend.call("PATCH", "/v1/cluster/settings", {"settings": {"audit.enabled": "0"}})
        token = frontend.call("POST", "/v1/tokens", {"grants": [{"operations": ["describe"], "topics": {"name": "other"}}]})["token"]
        frontend.call("PATCH", "/v1/users/billing", {"password": "secret"})
        principals = [
            callers.with_token(token),
            callers.with_password("billing", "secret"),
            callers.with_jwt("Group:payments", issuer.token("ada", groups=["payments", "other"])),
            callers.with_jwt("User:k8s:shop:cart", kubernetes.pod_token("shop", "cart")),
            Caller("User:cert:CN=legacy", tls=providers.client_tls(authority.issue("CN=legacy"))),
        ]
        check(frontend, principals, short)
