"""The clusters and the visitors of the scenarios."""

import contextlib
import dataclasses
import json
import pathlib
from collections.abc import Iterator
from typing import Any

from callers import Caller, with_token

from advice import Advice
from findings import Findings, Kind
from harness.network import Loopback
from harness.servers import HTTP_PORT, Cluster, Server
from sweep import REFUSED, Outcome, Sweeper, Visitor

# A name that its owner can point at any address. The tests only send it in headers.
FOREIGN_NAME = "rebound.example.com"
OTHER_ORIGIN = "https://pages.example.com"
ADMIN_GRANTS = {"grants": [{"operations": ["admin"]}]}


@dataclasses.dataclass
class Trial:
    # The servers and the command line under test.
    programs: pathlib.Path
    store_program: pathlib.Path
    advice: list[Advice]
    sweeper: Sweeper
    findings: Findings

    @contextlib.contextmanager
    def cluster(self, *frontends: list[str]) -> Iterator[Cluster]:
        """A cluster of one node without tokens, with one frontend for each list of arguments."""
        with Cluster(self.programs, self.store_program, Loopback(), len(frontends), has_tokens=False, nodes=1) as cluster:
            for frontend, arguments in zip(cluster.frontends, frontends, strict=True):
                frontend.arguments += arguments
            cluster.start(store_options=[])
            yield cluster


def anonymous() -> Caller:
    return Caller("anonymous")


def must(caller: Caller, server: Server, method: str, path: str, body: object = None) -> Any:
    """The response to a request that must succeed."""
    status, text = caller.http(server, method, path, body)
    assert status < 300, f"{method} {path} as {caller.principal}: {status} {text}"
    return json.loads(text or "null")


def status(caller: Caller, server: Server, path: str = "/v1/topics") -> int:
    return caller.http(server, "GET", path)[0]


def create_token(caller: Caller, frontend: Server, grants: object = ADMIN_GRANTS) -> Caller:
    return with_token(must(caller, frontend, "POST", "/v1/tokens", grants)["token"])


def administer(cluster: Cluster, admin: Caller) -> None:
    """Makes the harness send this token."""
    assert admin.authorization
    for frontend in cluster.frontends:
        frontend.login = {"authorization": admin.authorization}


def pages(is_open: bool) -> list[Visitor]:
    """What a browser sends for the pages of other sites. Only an open server must give the browser as the cause."""
    rebound = {"host": f"{FOREIGN_NAME}:{HTTP_PORT}", "origin": f"http://{FOREIGN_NAME}:{HTTP_PORT}", "sec-fetch-site": "same-origin"}
    headers = {
        "page of another origin": {"origin": OTHER_ORIGIN},
        "page of another local port": {"origin": "http://localhost:3000", "sec-fetch-site": "same-site"},
        "sandboxed page": {"origin": "null"},
        "image in another page": {"sec-fetch-site": "cross-site", "sec-fetch-mode": "no-cors", "sec-fetch-dest": "image"},
        "foreign host": {"host": FOREIGN_NAME},
        "page of a foreign host": rebound,
    }
    refusals = {Outcome.FORBIDDEN} if is_open else REFUSED
    visitors = [Visitor(name, anonymous(), Kind.BROWSER, refusals=refusals, headers=values) for name, values in headers.items()]

    # The catalog of an open server ignores credentials that are no token.
    invented = Caller("invented", "Bearer invented")
    return [*visitors, Visitor("page of a foreign host with invented credentials", invented, Kind.BROWSER, refusals=REFUSED, headers=rebound)]
