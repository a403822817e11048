"""A source has one thing of each kind that mirrors do not copy. `check`, `verify` and `promote` must count each of them."""

import pathlib
import time

import clusters
from differences import append, assert_named, create, findings
from failover import status, wait_for_copy
from harness.servers import Server
from harness.waiting import wait_for

QUEUE = "/v1/queues/u-queue"
# The subject, and words of its finding. These make `verify` fail.
LOST = [
    ("u-queue", "finished jobs after the first unfinished one are not copied: the source has 6 in each"),
    ("u-queue", "dead jobs are not copied: the source has 1 in each"),
    ("u-queue", "delays of retries are not copied: the source has 1 in each"),
    ("u-queue", "cancellations of jobs are not copied: the source has 1 in each"),
    ("u-queue", "rescheduled jobs are not copied: the source has 1 in each"),
    ("u-queue", "pauses of queues are not copied"),
    ("u-letters", "dead.letter.topic is u-dead only in the source"),
    ("u-table", "table rows of 100 offsets"),
    ("u-keys", "once keys are not copied: the source has 1 in each"),
    ("u-keys", "fencing tokens are not copied: the source has 1 in each"),
]
NAMED = [
    ("u-queue", "leases are not copied: the source has 1 in each"),
    ("u-keys", "erasures are not copied: the source has 1 in each"),
    ("outside", "groups outside --groups are not copied"),
    *[
        ("", f"{what} are not copied: the source has")
        for what in ["idempotency keys", "users and their passwords", "disabled principals", "quotas of tokens and users"]
    ],
    ("", "sequences and epochs of HTTP producers"),
    ("", "schemas, without schema.registry.url; ACLs, without --acls"),
]


def fill_queue(old: Server) -> None:
    """A reminder comes before all other jobs."""
    create(old, "u-jobs", 0)
    create(old, "u-dead", 0)
    old.call("PUT", QUEUE, {"topics": ["u-jobs"], "start": "earliest"})
    old.call("PUT", "/v1/queues/u-letters", {"topics": ["u-jobs"], "start": "earliest", "config": {"dead.letter.topic": "u-dead"}})
    tomorrow = int(time.time() + 86_400) * 1_000
    old.call("POST", "/v1/topics/u-jobs/records", {"records": [{"value": "reminder", "deliver_at": tomorrow}]})
    append(old, "u-jobs", 8)
    jobs = [old.call("POST", f"{QUEUE}/receive", {"max": 1, "lease_ms": 900_000, "wait_ms": 5_000})["messages"][0]["receipt"] for _ in range(8)]
    # A dead job without a dead-letter topic is finished too.
    old.call("POST", f"{QUEUE}/settle", {"ack": jobs[:5], "reject": [jobs[5]], "release": [{"receipt": jobs[6], "delay_ms": 900_000}]})
    append(old, "u-jobs", 2)
    waiting = [message["id"] for message in old.call("GET", f"{QUEUE}/messages?state=waiting")["messages"] if message["offset"] > 8]
    old.call("POST", f"{QUEUE}/cancel", {"ids": waiting[:1]})
    old.call("POST", f"{QUEUE}/reschedule", {"ids": waiting[1:], "deliver_at": tomorrow})
    old.call("POST", f"{QUEUE}/pause")


def fill(old: Server) -> None:
    fill_queue(old)
    create(old, "u-table", 101, {"table.mode": "raw", "table.interval.ms": "1000"})
    wait_for("export", lambda: old.call("GET", "/v1/tables/u-table")["rows"] == 101)
    old.call("DELETE", "/v1/topics/u-table/partitions/0/records?before=100")
    create(old, "u-keys", 0)
    for query, headers in [("?once=first", {}), ("", {"idempotency-key": "first"})]:
        old.call("POST", f"/v1/topics/u-keys/records{query}", {"records": [{"value": "v"}]}, headers)
    old.call("PUT", "/v1/topics/u-keys/partitions/0/fencing-token", {"token": "writer"})
    old.call("POST", "/v1/topics/u-keys/erasures", {"keys": ["absent"]})
    old.call("POST", "/v1/groups/outside/offsets", {"offsets": [{"topic": "u-keys", "partition": 0, "offset": 1}]})
    old.call("PATCH", "/v1/users/u-user", {"password": "a long enough password", "quotas": {"fetch_requests_per_second": 5}})
    old.call("PUT", "/v1/disabled-principals/User:u-user", {"reason": "left"})


def run(programs: pathlib.Path, source: clusters.Source, _short: bool) -> None:
    if source.cluster is None:
        print("uncopied: left out, because it needs the HTTP API of its source")
        return
    fill(source.cluster.frontends[0])
    with clusters.destination(programs, {"old": source.settings}) as new:
        options = ["old", "--topics", "u-*", "--groups", "u-*"]
        code, found = findings(new, "check", *options)
        assert code == 0, found
        assert_named(found, ["warning"], LOST + NAMED)
        new.carnax("mirror", "create", *options)
        for topic in ["u-jobs", "u-table", "u-keys", "u-dead"]:
            wait_for_copy(new, "old", topic)
        code, found = findings(new, "promote", "old", "--writers-stopped", "--dry-run")
        assert code == 1 and status(new, "old")["state"] == "following", found
        assert_named(found, ["error"], LOST)
        code, output = clusters.attempt(new, "mirror", "promote", "old", "--writers-stopped")
        assert code == 1 and "add --yes" in output and status(new, "old")["state"] == "following", output
        code, output = clusters.attempt(new, "mirror", "promote", "old", "--force")
        assert code == 1 and "add --yes" in output and status(new, "old")["state"] == "following", output
        code, found = findings(new, "promote", "old", "--writers-stopped", "--yes")
        assert code == 0, found
        assert_named(found, ["warning"], LOST + NAMED)
        code, found = findings(new, "verify", "old")
        assert code == 1, found
        assert_named(found, ["error"], LOST)
        assert_named(found, ["warning"], NAMED)
