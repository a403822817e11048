"""With --acls, both clusters decide alike, also about names that are created after the promotion."""

import itertools
import pathlib

import clusters
from belongings import acl
from differences import create
from failover import wait_for_copy
from harness.servers import Cluster

ROWS = [
    acl("ann", "a-", "all", pattern="prefixed"),
    acl("*", "a-frozen", "write", "deny"),
    acl("*", "a-public"),
    acl("bob", "a-orders.", pattern="prefixed"),
    acl("bob", "a-orders.secret", permission="deny", pattern="prefixed"),
    acl("bob", "a-", pattern="prefixed") | {"resource_type": "group"},
    acl("bob", "a-", "write", pattern="prefixed") | {"resource_type": "transactional_id"},
    acl("eve", "*"),
]
TOPICS = ["a-frozen", "a-public", "a-orders.eu", "a-orders.secret"]
QUESTIONS = [
    *itertools.product(["read", "write"], [f"topic/{name}" for name in [*TOPICS, "a-orders.later", "a-orders.secret2"]]),
    ("read", "group/a-later"),
    ("write", "transactional_id/a-later"),
]


def decisions(cluster: Cluster) -> dict[tuple[str, str, str], bool]:
    return {(user, *question): may(cluster, user, *question) for user in ["ann", "bob", "eve"] for question in QUESTIONS}


def may(cluster: Cluster, user: str, operation: str, resource: str) -> bool:
    kind, name = resource.split("/")
    query = f"principal=User:{user}&operation={operation}&resource_type={kind}&name={name}"
    return bool(cluster.frontends[0].call("GET", f"/v1/acls/explain?{query}")["allowed"])


def run(programs: pathlib.Path, source: clusters.Source, _short: bool) -> None:
    if source.cluster is None:
        print("decisions: left out, because it needs the HTTP API of its source")
        return
    old = source.cluster.frontends[0]
    for topic in TOPICS:
        create(old, topic, 0)
    old.call("POST", "/v1/acls", {"add": ROWS})
    with clusters.prepared(programs, 1, has_tokens=True) as new:
        clusters.describe(new, "old", source.settings)
        new.start(store_options=new.folder_store())
        create(new.frontends[0], "salaries", 0)
        new.carnax("mirror", "create", "old", "--topics", "a-*", "--groups", "a-*", "--acls")
        for topic in TOPICS:
            wait_for_copy(new, "old", topic)
        new.carnax("mirror", "promote", "old", "--writers-stopped", "--yes")
        expected = decisions(source.cluster)
        assert decisions(new) == expected and len(set(expected.values())) == 2
        assert not may(new, "eve", "read", "topic/salaries")
    old.call("POST", "/v1/acls", {"remove": ROWS})
