"""A group that is in use on both sides prevents a promotion, and a forced one states its losses and skips no work."""

import pathlib

import clusters
from differences import append, commit, create
from failover import assert_refused, status, topics, wait_for_copy
from harness.servers import Cluster, Server
from harness.waiting import wait_for

OPTIONS = ["mirror", "create", "old", "--topics", "p-*", "--groups", "p-*"]
PROMOTE = ["mirror", "promote", "old", "--writers-stopped"]


def position(server: Server, group: str) -> list[int]:
    return [one["offset"] for one in server.call("GET", f"/v1/groups/{group}/offsets")["offsets"]]


def both_sides(old: Server, new: Cluster) -> None:
    """A drill takes a group and reads further than its consumers at the source, which then go on."""
    here = new.frontends[0]
    commit(old, "p-drill", "p-input", 5)
    new.carnax("mirror", "take", "old", "p-drill")
    commit(here, "p-drill", "p-input", 30)
    member = old.call("POST", "/v1/groups/p-drill/members", {"topics": ["p-input"], "session_timeout_ms": 120_000})
    assert_refused(new, "has members at the source", *PROMOTE)
    old.call("DELETE", f"/v1/groups/p-drill/members/{member['member']}?epoch={member['epoch']}")
    commit(old, "p-drill", "p-input", 10)
    assert_refused(new, "has advanced at the source", *PROMOTE)
    wait_for("report", lambda: any("mirror return old p-drill --force" in problem for problem in status(new, "old")["problems"]))
    new.carnax("mirror", "return", "old", "p-drill", "--force")
    wait_for("copy of the position", lambda: position(here, "p-drill") == [10])


def forced(old: Server, new: Cluster) -> None:
    """A pipeline has committed all its input, but the copy of its output takes minutes for each record."""
    here = new.frontends[0]
    for _ in range(10):
        append(old, "p-output", 1, "x" * 300_000)
    commit(old, "p-pipeline", "p-input", 30)
    assert wait_for("position", lambda: position(here, "p-pipeline")) == [0]
    old.call("DELETE", "/v1/topics/p-again")
    create(old, "p-again", 3)
    wait_for("stop", lambda: topics(new, "old")["p-again"]["partitions"][0]["stopped"])
    lines = new.carnax("mirror", "promote", "old", "--force", "--yes").splitlines()
    assert topics(new, "old")["p-output"]["partitions"][0]["copied_end"] < 10 and position(here, "p-pipeline") == [0]
    assert [line.split()[1] for line in lines if line.startswith("p-again/0")] == ["0"], lines


def run(programs: pathlib.Path, source: clusters.Source, _short: bool) -> None:
    if source.cluster is None:
        print("positions: left out, because it needs the HTTP API of its source")
        return
    old, counts = source.cluster.frontends[0], {"p-input": 30, "p-output": 0, "p-again": 10}
    for topic, count in counts.items():
        create(old, topic, count)
    with clusters.destination(programs, {"old": source.settings}) as new:
        new.carnax(*OPTIONS, "--bytes-per-second", "1024")
        for topic in counts:
            wait_for_copy(new, "old", topic)
        both_sides(old, new)
        forced(old, new)
