"""The scenarios for handlers and keys, in which the gateway plays hardly any part."""

import signal

from harness.waiting import DEADLINE_SECONDS
from sdk import KEY
from trial import LONG_LEASE_MS, Trial

ACCOUNTS = 20


def outcomes_fit_into_small_limits(trial: Trial) -> None:
    """The jobs exceed `queue.unfinished.max` of the cluster, and their errors the size that the gateway accepts."""
    sdk, jobs = trial.sdk, 120
    sdk.configure({"lease.ms": LONG_LEASE_MS, "deliveries.max": 1})
    sdk.settings["CONCURRENCY"] = "100"
    trial.gateway.body_bytes_max = 4_096
    sdk.add("postpone", count=10, delay_ms=LONG_LEASE_MS)
    sdk.add("fail", count=30, text="x" * 900)
    sdk.add("succeed", count=jobs - 40)
    sdk.start_worker()
    sdk.wait_for(waiting=10, kept=30, acknowledged=jobs - 40)
    assert all("x" * 800 in (error or "") for _, _, error in sdk.run("list", "dead")), "an error is missing"


def ctrl_c_gives_jobs_back(trial: Trial) -> None:
    sdk = trial.sdk
    sdk.configure({"lease.ms": LONG_LEASE_MS, "deliveries.max": 1})
    sdk.add("wait")
    worker = sdk.start_worker()
    trial.wait_for("the start of the job", sdk.starts)
    process = worker.running()
    process.send_signal(signal.SIGINT)
    process.wait(DEADLINE_SECONDS)
    assert sdk.has(backlog=1, leased=0, acknowledged=0), sdk.call("GET")
    assert [message["deliveries"] for message in sdk.call("POST", "/receive", {})["messages"]] == [1]


def a_cancelled_handler_holds_up_its_key(trial: Trial) -> None:
    start_ordered_jobs(trial, None)
    [job] = trial.sdk.call("GET", "/messages?state=leased")["messages"]
    trial.sdk.call("POST", "/cancel", {"ids": [job["id"]]})
    check_order(trial)


def a_handler_beyond_its_time_limit_holds_up_its_key(trial: Trial) -> None:
    start_ordered_jobs(trial, 1_000)
    check_order(trial)


def start_ordered_jobs(trial: Trial, time_limit_ms: int | None) -> None:
    trial.sdk.configure({"order": "key", "lease.ms": 6_000, "deliveries.max": 1})
    trial.sdk.settings["CONCURRENCY"] = "2"
    trial.sdk.add("hang", key=KEY)
    trial.sdk.start_worker(time_limit_ms)
    trial.wait_for("the start of the job", trial.sdk.starts)


def check_order(trial: Trial) -> None:
    sdk = trial.sdk
    sdk.add("succeed", key=KEY)
    trial.wait_for("the postponement of the next job", lambda: len(sdk.starts()) > 1 or sdk.has(waiting=1))
    sdk.add("succeed", key="another")
    trial.wait_for("the job of another key", lambda: len(sdk.starts()) > 1)
    assert [start.offset for start in sdk.starts()] == [0, 2], sdk.starts()
    sdk.obstacle.unlink()
    trial.wait_for("the next job", lambda: len(sdk.starts()) == 3)


def a_key_that_has_moved_is_not_empty(trial: Trial) -> None:
    sdk, path = trial.sdk, f"/v1/topics/{trial.sdk.name}"
    sdk.frontend.call("PATCH", path, {"partitions": 4})
    sdk.frontend.call("POST", f"{path}/records", {"records": [{"key": f"account-{number}", "value": "1"} for number in range(ACCOUNTS)]})
    sdk.frontend.call("PATCH", path, {"partitions": 8})
    outcomes = [" ".join(account) for account in sdk.run("accounts", ACCOUNTS + 5)]
    assert set(outcomes[:ACCOUNTS]) == {"found found condition_failed", "stale_routing stale_routing stale_routing"}, outcomes
    assert set(outcomes[ACCOUNTS:]) == {"empty empty stored"}, outcomes
