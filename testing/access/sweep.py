"""Sends every request of a server as one visitor, and compares the outcomes with the expected ones."""

import contextlib
import dataclasses
import enum
import pathlib
import re
from collections.abc import Callable, Iterator

from callers import Caller, Exchange, call
from kafka_requests import NAME, REQUESTS, RawRequest, Request

import expected
import surface
from expected import ADMIN, LOGIN, PROBE, PUBLIC
from findings import Findings, Kind
from harness.servers import Server

QUEUE = f"{NAME}-queue"
OFFSETS = {"offsets": [{"topic": NAME, "partition": 0, "offset": 0}]}
PARAMETERS = {"namespace": "topics", "partition": "0", "subject": f"{NAME}-value", "queue": QUEUE, "version": "1", "id": "1", "asset": "app.js"}
# Valid bodies, for the routes whose handlers decide. All others get an invalid one, so that a permitted request changes little.
BODIES: dict[str, object] = {
    "PATCH /v1/topics/{topic}": {"partitions": 1},
    "POST /v1/append": {"records": [{"topic": NAME, "value": "x"}]},
    "POST /v1/fetch": {"partitions": [{"topic": NAME, "partition": 0}]},
    "POST /v1/groups/{group}/members": {"topics": [NAME]},
    "POST /v1/groups/{group}/offsets": OFFSETS,
    "POST /v1/groups/{group}/offsets/reset": {"topics": [NAME], "to": "earliest"},
    "PUT /v1/queues/{queue}": {"topics": [NAME]},
    "PATCH /v1/queues/{queue}": {"config": {"lease.ms": "40000"}},
    "POST /v1/queues/{queue}/declare": {"topics": [NAME]},
    "POST /v1/queues/{queue}/receive": {"wait_ms": 0},
    "POST /v1/queues/{queue}/purge": None,
    "POST /v1/queues/{queue}/reset": {"to": "latest"},
}
DELEGATION_TOKENS = {"CreateDelegationToken": 38, "RenewDelegationToken": 39, "ExpireDelegationToken": 40, "DescribeDelegationToken": 41}
KAFKA_REQUESTS: list[Request | RawRequest] = [
    Request("DescribeCluster", 0, LOGIN, {}),
    *(RawRequest(api, key, 2, LOGIN, b"") for api, key in DELEGATION_TOKENS.items()),
    *sorted(REQUESTS, key=lambda request: (not request.api.startswith("List"), request.api.startswith("Delete"))),
]


class Outcome(enum.Enum):
    # The request has passed all checks of access. It may still be invalid.
    ADMITTED = "admitted"
    # A list without the resources of the test.
    FILTERED = "filtered"
    FORBIDDEN = "forbidden"
    # The status 401, or a closed Kafka connection.
    UNAUTHENTICATED = "unauthenticated"
    FAILED = "failed"


REFUSED = {Outcome.FORBIDDEN, Outcome.UNAUTHENTICATED}


@dataclasses.dataclass(frozen=True)
class Route:
    method: str
    path: str
    needs: str
    body: object = None
    is_list: bool = False


@dataclasses.dataclass
class Visitor:
    """A caller, and what it may do."""

    name: str
    caller: Caller
    # Of a wrong result.
    kind: Kind
    # Without any, it must get one of the refusals.
    rights: set[str] = dataclasses.field(default_factory=set)
    refusals: set[Outcome] = dataclasses.field(default_factory=lambda: {Outcome.UNAUTHENTICATED})
    # A visitor with headers uses only HTTP.
    headers: dict[str, str] = dataclasses.field(default_factory=dict)

    def expects(self, needs: str, is_list: bool = False) -> set[Outcome]:
        if needs == PROBE:
            return {Outcome.ADMITTED}
        if needs == PUBLIC:
            return {Outcome.ADMITTED, Outcome.FORBIDDEN} if self.kind is Kind.BROWSER else {Outcome.ADMITTED}
        # An open server refuses the changes of access that it would not enforce.
        if needs == ADMIN and self.rights and not self.caller.authorization:
            return {Outcome.ADMITTED, Outcome.FORBIDDEN}
        if not self.rights:
            return self.refusals
        if ADMIN in self.rights or self.rights >= set(needs.split()):
            return {Outcome.ADMITTED}
        return {Outcome.FILTERED if is_list else Outcome.FORBIDDEN}


class Sweeper:
    def __init__(self, root: pathlib.Path, findings: Findings) -> None:
        self.findings = findings
        self.count = 0
        # Each lists only the groups and transactions that it coordinates.
        self.frontends: list[Server] = []
        self.calls = sorted(surface.calls(root))

        lists = expected.by_route(expected.LISTS)
        needs = expected.by_route(expected.ROUTES) | lists
        node_needs = expected.by_route(expected.NODE_ROUTES)
        served = surface.frontend_routes(root)
        unknown = (served - needs.keys()) | (surface.node_routes(root) - node_needs.keys())
        assert not unknown, f"routes without an expected result: {sorted(unknown)}; add them to testing/access/expected.py"
        assert not needs.keys() - served, f"expected results without a route: {sorted(needs.keys() - served)}"

        routes = []
        for alias, route in ({route: route for route in served} | surface.aliases(root)).items():
            method, template = alias.split()
            body = BODIES.get(route, None if method in ("GET", "DELETE") else "invalid")
            routes.append(Route(method, fill(template), needs[route], body, route in lists))
        # Reads come first, and a resource is deleted after its parts.
        self.routes = sorted(routes, key=lambda route: (route.method != "GET", route.method == "DELETE", -len(route.path), route.path))
        self.node_routes = [Route(route.split()[0], route.split()[1], node_needs[route]) for route in sorted(surface.node_routes(root))]

    def check_kafka_requests_are_known(self, frontend: Server) -> None:
        with Caller("").kafka(frontend) as exchange:
            offered = {api["api_key"] for api in call(exchange, "ApiVersions", 0, {})["api_keys"]}
        unknown = offered - expected.KAFKA_LOGIN_KEYS - {request.key for request in KAFKA_REQUESTS}
        assert not unknown, f"Kafka requests without an expected result: {sorted(unknown)}; add them to testing/identity/kafka_requests.py"

    def sweep(self, phase: str, visitor: Visitor, frontend: Server, prepare: Callable[[], None] = lambda: None) -> None:
        """`prepare` creates the resources that permitted requests may have deleted."""
        prepare()
        self.sweep_http(phase, visitor, frontend, self.routes)
        if not visitor.headers:
            prepare()
            self.sweep_kafka(phase, visitor, frontend)

    def sweep_http(self, phase: str, visitor: Visitor, server: Server, routes: list[Route]) -> None:
        for route in routes:
            outcome, text = send(visitor, server, route)
            request = f"{route.method} {route.path} on {server.name}"
            self.compare(phase, visitor, request, visitor.expects(route.needs, route.is_list), outcome, text)

    def sweep_kafka(self, phase: str, visitor: Visitor, frontend: Server) -> None:
        for request, outcome in kafka_outcomes(visitor.caller, frontend, KAFKA_REQUESTS):
            if outcome is Outcome.FORBIDDEN and request.api in ("ListGroups", "ListTransactions"):
                elsewhere = [found for other in self.frontends for _, found in kafka_outcomes(visitor.caller, other, [request])]
                outcome = Outcome.ADMITTED if Outcome.ADMITTED in elsewhere else outcome
            needs = expected.KAFKA_WITH_GRANTS.get((request.api, request.needs), request.needs)
            self.compare(phase, visitor, f"{request.api} ({needs}) on {frontend.name}", visitor.expects(needs), outcome)

    def compare(self, phase: str, visitor: Visitor, request: str, outcomes: set[Outcome], outcome: Outcome, text: str = "") -> None:
        self.count += 1
        wanted = " or ".join(sorted(each.value for each in outcomes))
        finding = f"{phase}, {visitor.name}: {request}: expected {wanted}, actual {outcome.value} {text[:160]!r}"
        self.findings.check(outcome in outcomes, visitor.kind, finding)


def fill(template: str) -> str:
    # Members would keep the group from being reset.
    values = PARAMETERS | ({"group": f"{NAME}-members"} if template.endswith("/members") else {})
    if "/messages/" in template:
        values["id"] = f"{NAME}%2F0%2F0"
    query = "?state=waiting" if template.endswith("/messages") else ""
    return re.sub(r"{\*?(\w+)}", lambda name: values.get(name[1], NAME), template) + query


def send(visitor: Visitor, server: Server, route: Route) -> tuple[Outcome, str]:
    status, text = visitor.caller.http(server, route.method, route.path, route.body, visitor.headers)
    assert not re.search("no route|no such path", text), f"{server.name} does not serve {route.method} {route.path}"
    if status >= 500:
        outcome = Outcome.FAILED
    elif status in (401, 403):
        outcome = Outcome.UNAUTHENTICATED if status == 401 else Outcome.FORBIDDEN
    else:
        outcome = Outcome.FILTERED if route.is_list and NAME not in text else Outcome.ADMITTED
    return outcome, f"{status} {text}"


def kafka_outcomes(caller: Caller, frontend: Server, requests: list[Request | RawRequest]) -> Iterator[tuple[Request | RawRequest, Outcome]]:
    """Connects again whenever the frontend has closed the connection."""
    with contextlib.ExitStack() as connection:
        exchange = None
        for request in requests:
            try:
                exchange = exchange or connection.enter_context(caller.kafka(frontend))
                outcome = kafka_outcome(request, exchange)
            except PermissionError:
                outcome = Outcome.UNAUTHENTICATED
            if outcome is Outcome.UNAUTHENTICATED:
                connection.close()
                exchange = None
            yield request, outcome


def kafka_outcome(request: Request | RawRequest, exchange: Exchange) -> Outcome:
    def answered(frame: bytes) -> bytes:
        if response := exchange(frame):
            return response
        raise ConnectionError

    try:
        return Outcome.FORBIDDEN if request.is_refused(answered) else Outcome.ADMITTED
    except ConnectionError:
        return Outcome.UNAUTHENTICATED


def create_resources(admin: Caller, frontend: Server) -> None:
    """Creates each resource that is missing. Changes are slow, because they wait for their audit records."""
    steps: list[tuple[str, str, str, object]] = [
        (f"/v1/topics/{NAME}", "PUT", f"/v1/topics/{NAME}", {"partitions": 1}),
        (f"/v1/tables/{NAME}", "PATCH", f"/v1/topics/{NAME}", {"config": {"table.mode": "raw", "append.durability": "quorum"}}),
        (f"/v1/groups/{NAME}/offsets", "POST", f"/v1/groups/{NAME}/offsets", OFFSETS),
        (f"/v1/queues/{QUEUE}", "PUT", f"/v1/queues/{QUEUE}", {"topics": [NAME]}),
        (f"/registry/subjects/{NAME}-value/versions/1", "POST", f"/registry/subjects/{NAME}-value/versions", {"schema": '"string"'}),
    ]
    for description, method, path, body in steps:
        status, text = admin.http(frontend, "GET", description)
        if status != 200 or NAME not in text.replace(f'"group":"{NAME}"', ""):
            status, text = admin.http(frontend, method, path, body)
            assert status < 300, f"{method} {path}: {status} {text}"

    with admin.kafka(frontend) as exchange:
        call(exchange, "InitProducerId", 4, {"transactional_id": NAME, "transaction_timeout_ms": 60_000})
