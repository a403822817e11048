"""What every SDK must do. Times are only compared with lower bounds, which hold on a machine of any speed."""

import functools
import re
import signal
import time
from collections.abc import Callable

from harness.process import Process
from harness.waiting import wait_for
from sdk import Sdk

HOUR_MS = 3_600_000
# Longer than the limit, which is inside a character.
ERROR = '<b>"\\\n' + "€" * 400


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def default_attempts_span_ten_minutes_unless_the_queue_has_a_backoff(sdk: Sdk) -> None:
    # The worker gets the first delivery of one job, the second of another, and so on.
    for _ in range(4):
        messages = sdk.call("POST", "/receive", {"max": 4})["messages"]
        if messages:
            sdk.call("POST", "/settle", {"release": [{"receipt": message["receipt"]} for message in messages]})
        sdk.add("fail")
    sdk.start_worker()
    sdk.wait_for(waiting=4)
    assert {start.deliveries for start in sdk.starts()} == {1, 2, 3, 4}
    assert sum(delays_ms(sdk)) >= 600_000, delays_ms(sdk)

    sdk.configure({"backoff.ms": 4 * HOUR_MS, "backoff.max.ms": 4 * HOUR_MS})
    sdk.add("fail")
    sdk.wait_for(waiting=5)
    assert max(delays_ms(sdk)) > HOUR_MS, delays_ms(sdk)


def delays_ms(sdk: Sdk) -> list[int]:
    started = {start.offset: start.time_ms for start in reversed(sdk.starts())}
    return [message["due_at"] - started[message["offset"]] for message in sdk.call("GET", "/messages?state=waiting")["messages"]]


def dead_jobs_have_their_errors_and_are_sent_back(sdk: Sdk) -> None:
    sdk.configure({"deliveries.max": 1})
    sdk.add("wait")
    sdk.add("fail", text=ERROR)
    sdk.add("reject", text="no such user")
    sdk.add("postpone", delay_ms=12 * HOUR_MS + 1)
    worker = sdk.start_worker(time_limit_ms=2_000)
    sdk.wait_for(kept=4)
    slow, failed, rejected, postponed = [error for _, _, error in sorted(sdk.run("list", "dead"))]
    assert "time limit" in slow and rejected == "no such user" and "limit 12 hours" in postponed, (slow, rejected, postponed)
    assert ERROR[:300] in failed and failed.split("\n  at ")[0].endswith("€") and len(failed.encode()) <= 1_024, failed

    sdk.obstacle.unlink()
    assert sdk.run("redrive", "others") == [3, 0]
    sdk.wait_for(kept=1, acknowledged=3)
    assert sdk.run("redrive", "all") == [1, 0]
    sdk.wait_for(kept=0, acknowledged=4)
    worker.stop()


def dead_letters_are_sent_back_in_several_requests(sdk: Sdk) -> None:
    sdk.configure({"dead.letter.topic": sdk.other_topic})
    sdk.add("reject", count=5, text="x" * 600_000)
    worker = sdk.start_worker()
    sdk.wait_for(dead_lettered=5)
    worker.stop()
    assert sdk.run("redrive", "others") == [4, 0]
    assert sdk.call("GET")["backlog"] == 4


def postponing_uses_no_attempt(sdk: Sdk) -> None:
    sdk.add("postpone", delay_ms=100)
    sdk.start_worker()
    wait_for("more deliveries than attempts", lambda: len(sdk.starts()) > 6)
    sdk.obstacle.unlink()
    sdk.wait_for(acknowledged=1)
    assert {start.deliveries for start in sdk.starts()} == {1}


def scheduled_jobs_are_not_early(sdk: Sdk) -> None:
    sdk.start_worker()
    assert "invalid_value" in sdk.attempt("schedule", now_ms() + 400 * 24 * HOUR_MS).stderr
    sdk.run("schedule", later := now_ms() + 360 * 24 * HOUR_MS)
    sdk.run("schedule", soon := now_ms() + 3_000)
    sdk.wait_for(acknowledged=1, scheduled=1)
    [start] = sdk.starts()
    assert start.offset == 1 and start.time_ms >= soon, (start, soon)
    assert sdk.run("list", "scheduled") == [[0, later, None]]


def results_exist_once_after_a_pause(sdk: Sdk) -> None:
    assert sdk.run("pause") is True
    sdk.add("store", count=3, text=sdk.other_topic)
    sdk.start_worker()
    assert not sdk.call("POST", "/receive", {"wait_ms": 1_000})["messages"] and not sdk.starts()
    assert sdk.run("resume") is False
    sdk.wait_for(acknowledged=3, delivered=3, waiting=0)
    records = sdk.frontend.call("GET", f"/v1/topics/{sdk.other_topic}/partitions/0/records")["records"]
    assert [record["value"] for record in records] == ["0", "1", "2"]


def sigterm_loses_and_repeats_nothing(sdk: Sdk, stops: int = 1) -> None:
    jobs = 5 * stops
    for _ in range(stops):
        sdk.obstacle.touch()
        sdk.add("wait", count=5)
        worker = sdk.start_worker()
        sdk.wait_for(leased=1)
        worker.signal(signal.SIGTERM)
        sdk.obstacle.unlink()
        worker.wait()
        assert sdk.call("GET")["leased"] == 0
    sdk.start_worker()
    sdk.wait_for(acknowledged=jobs, delivered=jobs)
    assert [start.offset for start in sdk.starts()] == list(range(jobs))


def a_stop_timeout_gives_jobs_back_without_using_an_attempt(sdk: Sdk) -> None:
    """Three deployments interrupt two long jobs with one attempt. One handler ignores its cancellation, and its process is killed."""
    sdk.configure({"lease.ms": HOUR_MS, "deliveries.max": 1})
    sdk.add("wait")
    sdk.add("hang")
    for timeout_ms in [2_000, 0, 100]:
        sdk.settings |= {"CONCURRENCY": "3", "STOP_TIMEOUT_MS": str(timeout_ms)}
        worker = start_two_jobs(sdk)
        stopped_ms = now_ms()
        worker.signal(signal.SIGTERM)
        wait_for("the return of the jobs", lambda: sdk.has(backlog=2, leased=0))
        assert now_ms() - stopped_ms >= timeout_ms, "the jobs were given back early"
        # The last receive of the worker can lease them once more.
        wait_for("the end of the worker", functools.partial(has_stopped, worker))
        worker.kill()

    # Jobs that end in time are acknowledged, and the worker does not wait for the timeout.
    sdk.settings["STOP_TIMEOUT_MS"] = str(HOUR_MS)
    worker = start_two_jobs(sdk)
    worker.signal(signal.SIGTERM)
    sdk.obstacle.unlink()
    worker.wait()
    assert sdk.has(acknowledged=2, dropped=0), sdk.call("GET")
    assert [start.deliveries for start in sdk.starts()] == [1] * 8, sdk.starts()


def start_two_jobs(sdk: Sdk) -> Process:
    expected = len(sdk.starts()) + 2
    worker = sdk.start_worker()
    wait_for("the start of both jobs", lambda: worker.running() and len(sdk.starts()) == expected)
    return worker


def has_stopped(worker: Process) -> bool:
    """A driver prints its result when its worker has returned."""
    return re.search(r"^(null|undefined)$", worker.log.read_text(errors="replace"), re.MULTILINE) is not None


def a_job_of_two_leases_runs_once(sdk: Sdk) -> None:
    sdk.configure({"lease.ms": 6_000})
    outlast_lease(sdk, 12)


def outlast_lease(sdk: Sdk, seconds: int) -> None:
    sdk.add("wait")
    worker = sdk.start_worker()
    sdk.wait_for(leased=1)
    for second in range(seconds):
        assert not sdk.call("POST", "/receive", {"wait_ms": 1_000})["messages"]
        # The lease is also renewed while the worker stops.
        if second == seconds // 3:
            worker.signal(signal.SIGTERM)
    sdk.obstacle.unlink()
    worker.wait()
    assert len(sdk.starts()) == sdk.call("GET")["totals"]["acknowledged"] == 1


def a_job_of_ten_leases_runs_once(sdk: Sdk) -> None:
    outlast_lease(sdk, 10 * int(sdk.call("GET")["config"]["lease.ms"]) // 1_000)


def five_minutes_of_failures_lose_no_job(sdk: Sdk) -> None:
    sdk.start_worker()
    for _ in range(30):
        sdk.add("fail", count=5)
        time.sleep(10)
    sdk.obstacle.unlink()
    sdk.wait_for(600, acknowledged=150, dropped=0)


def twenty_sigterms_lose_and_repeat_nothing(sdk: Sdk) -> None:
    sigterm_loses_and_repeats_nothing(sdk, stops=20)


SHORT: list[Callable[[Sdk], None]] = [
    a_job_of_two_leases_runs_once,
    default_attempts_span_ten_minutes_unless_the_queue_has_a_backoff,
    dead_jobs_have_their_errors_and_are_sent_back,
    dead_letters_are_sent_back_in_several_requests,
    postponing_uses_no_attempt,
    scheduled_jobs_are_not_early,
    results_exist_once_after_a_pause,
    sigterm_loses_and_repeats_nothing,
    a_stop_timeout_gives_jobs_back_without_using_an_attempt,
]
# With the default settings of queues and workers.
LONG = [five_minutes_of_failures_lose_no_job, a_job_of_ten_leases_runs_once, twenty_sigterms_lose_and_repeat_nothing]
