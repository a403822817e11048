"""What `queue.handler` of every SDK must do. A driver invokes it as Lambda would, with two wake-ups."""

import json
import re
import time
from collections.abc import Callable

from harness.process import Process
from harness.waiting import wait_for
from sdk import Sdk

# Longer than a test waits, so an invocation must not last until its timeout.
AMPLE_MS = 900_000
# On a slow machine, an invocation can end before it has started a job.
SHORT_MS = [4_000, 16_000, 64_000]
LATE_MS = 16_000


def returned_wakeups(invocation: Process) -> list[str]:
    invocation.wait()
    [response] = [json.loads(line) for line in invocation.log.read_text().splitlines() if line.startswith('{"batchItemFailures"')]
    return [failure["itemIdentifier"] for failure in response["batchItemFailures"]]


def starts_jobs(invocation: Process) -> bool:
    return wait_for("a job or the response", lambda: re.search("started|batchItemFailures", invocation.log.read_text()))[0] == "started"


def an_invocation_ends_at_an_empty_queue(sdk: Sdk) -> None:
    # Each job waits for the outcome of the previous one, and the last one for a delay.
    sdk.configure({"order": "partition", "backoff.ms": AMPLE_MS})
    for action, count in [("store", 3), ("reject", 2), ("succeed", 10), ("fail", 1)]:
        sdk.add(action, count, text=sdk.other_topic)
    assert returned_wakeups(sdk.invoke(AMPLE_MS)) == []
    assert sdk.has(acknowledged=13, kept=2, waiting=1, leased=0, backlog=0), sdk.call("GET")
    assert returned_wakeups(sdk.invoke(AMPLE_MS)) == []
    assert len(sdk.starts()) == 16


def a_job_that_is_too_long_for_an_invocation_uses_an_attempt(sdk: Sdk) -> None:
    sdk.configure({"deliveries.max": 1, "lease.ms": AMPLE_MS})
    # Nothing ends a Rust handler that blocks its thread.
    sdk.add("wait" if sdk.language == "rust" else "hang", count=2)
    for timeout_ms in SHORT_MS:
        invocation = sdk.invoke(timeout_ms)
        if starts_jobs(invocation):
            wait_for("the end of their leases", lambda: sdk.has(leased=0))
        # It waits for handlers that hang, until Lambda ends it.
        invocation.kill()
        if sdk.has(kept=2):
            break
    errors = [error for _, _, error in sdk.run("list", "dead")]
    assert len(errors) == 2 and all("timeout of the function" in error for error in errors), errors


def a_job_that_starts_late_is_given_back_without_using_an_attempt(sdk: Sdk) -> None:
    # The first job keeps the invocation alive, and each of its renewals is followed by a receive.
    sdk.configure({"deliveries.max": 1, "lease.ms": 3_000})
    sdk.add("wait")
    invocation = sdk.invoke(LATE_MS)
    if starts_jobs(invocation):
        time.sleep(LATE_MS * 3 / 8 / 1_000)
        sdk.add("wait")
    assert returned_wakeups(invocation) == ["second"]
    assert sdk.has(leased=0) and sdk.call("GET")["backlog"], sdk.call("GET")
    sdk.obstacle.unlink()
    assert returned_wakeups(sdk.invoke(AMPLE_MS)) == []
    assert sdk.has(backlog=0) and {start.deliveries for start in sdk.starts()} == {1}, sdk.starts()


def an_invocation_fails_without_its_queue(sdk: Sdk) -> None:
    sdk.call("DELETE")
    result = sdk.attempt("invoke", AMPLE_MS)
    assert result.returncode != 0 and "queue_not_found" in result.stderr, result


INVOCATIONS: list[Callable[[Sdk], None]] = [
    an_invocation_ends_at_an_empty_queue,
    a_job_that_is_too_long_for_an_invocation_uses_an_attempt,
    a_job_that_starts_late_is_given_back_without_using_an_attempt,
    an_invocation_fails_without_its_queue,
]
