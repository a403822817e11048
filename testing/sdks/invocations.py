"""What `queue.handler` of every SDK must do. A driver invokes it as Lambda would, with two wake-ups."""

import json
from collections.abc import Callable

from harness.process import Process
from harness.waiting import wait_for
from sdk import Sdk

# Longer than a test waits, so an invocation must not last until its timeout.
AMPLE_MS = 900_000
# On a slow machine, an invocation can end before it has started a job.
SHORT_MS = [4_000, 16_000, 64_000]


def returned_wakeups(invocation: Process) -> list[str]:
    invocation.wait()
    [response] = [json.loads(line) for line in invocation.log.read_text().splitlines() if line.startswith('{"batchItemFailures"')]
    return [failure["itemIdentifier"] for failure in response["batchItemFailures"]]


def starts_jobs(sdk: Sdk, invocation: Process) -> bool:
    wait_for("a job or the response", lambda: sdk.starts() or "batchItemFailures" in invocation.log.read_text())
    return bool(sdk.starts())


def an_invocation_ends_at_an_empty_queue(sdk: Sdk) -> None:
    # Each job waits for the outcome of the previous one, and the last one for a delay.
    sdk.configure({"order": "partition", "backoff.ms": AMPLE_MS})
    for action, count in [("store", 3), ("reject", 2), ("succeed", 10), ("fail", 1)]:
        sdk.add(action, count, text=sdk.other_topic)
    assert returned_wakeups(sdk.invoke(AMPLE_MS)) == []
    assert sdk.has(acknowledged=13, kept=2, waiting=1, leased=0, backlog=0), sdk.call("GET")
    assert returned_wakeups(sdk.invoke(AMPLE_MS)) == []
    assert len(sdk.starts()) == 16


def unfinished_jobs_are_given_back_without_using_an_attempt(sdk: Sdk) -> None:
    sdk.configure({"deliveries.max": 1, "lease.ms": AMPLE_MS})
    sdk.add("wait", count=3)
    invocation = next(invocation for invocation in map(sdk.invoke, SHORT_MS) if starts_jobs(sdk, invocation))
    wait_for("the end of their leases", lambda: sdk.has(leased=0))
    # A thread of Python ends only now.
    sdk.obstacle.unlink()
    assert returned_wakeups(invocation) == ["second"]
    assert sdk.has(backlog=3, acknowledged=0, kept=0), sdk.call("GET")
    assert returned_wakeups(sdk.invoke(AMPLE_MS)) == []
    assert sdk.has(acknowledged=3) and [start.deliveries for start in sdk.starts()] == [1] * 5, sdk.starts()


def an_invocation_fails_without_its_queue(sdk: Sdk) -> None:
    sdk.call("DELETE")
    result = sdk.attempt("invoke", AMPLE_MS)
    assert result.returncode != 0 and "queue_not_found" in result.stderr, result


INVOCATIONS: list[Callable[[Sdk], None]] = [
    an_invocation_ends_at_an_empty_queue,
    unfinished_jobs_are_given_back_without_using_an_attempt,
    an_invocation_fails_without_its_queue,
]
