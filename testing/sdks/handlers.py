"""The scenarios for handlers and keys, in which the gateway plays hardly any part."""

import secrets
import signal

from harness.waiting import DEADLINE_SECONDS
from sdk import KEY, Sdk
from trial import LONG_LEASE_MS, Trial

ACCOUNTS = 8
# What `latest`, `records` and a first append do.
FOUND, REFUSED = "found found condition_failed", "stale_routing stale_routing stale_routing"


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
    append_to_accounts(sdk, "1")
    sdk.frontend.call("PATCH", path, {"partitions": 8})
    assert outcomes(sdk) == {FOUND, REFUSED}

    # The newest record is right, but the history is in two partitions.
    append_to_accounts(sdk, "2")
    assert outcomes(sdk, 0) == {FOUND, "found stale_routing condition_failed"}
    for number in range(ACCOUNTS):
        mark_as_moved(sdk, f"account-{number}")

    # A tombstone elsewhere may be meant for the value, until that is appended again.
    assert outcomes(sdk, 0) == {FOUND, "stale_routing stale_routing condition_failed"}
    append_to_accounts(sdk, "2")
    assert outcomes(sdk, 0) == {FOUND}


def a_key_that_has_moved_is_found_behind_other_records(trial: Trial) -> None:
    sdk, path = trial.sdk, f"/v1/topics/{trial.sdk.name}"
    for _ in range(4):
        sdk.frontend.call("POST", f"{path}/records", {"records": [{"value": secrets.token_hex(300_000)}]})
    append_to_accounts(sdk, "1")
    sdk.frontend.call("PATCH", path, {"partitions": 2})
    assert outcomes(sdk) == {FOUND, REFUSED}


def a_key_in_a_chosen_partition_is_not_empty(trial: Trial) -> None:
    sdk = trial.sdk
    sdk.frontend.call("PATCH", f"/v1/topics/{sdk.name}", {"partitions": 2})
    append_to_accounts(sdk, "1", partition=0)
    assert outcomes(sdk) == {FOUND, REFUSED}

    # The record in the partition of the key is no longer its newest one.
    append_to_accounts(sdk, "2")
    append_to_accounts(sdk, "3", partition=0)
    assert outcomes(sdk, 0) == {FOUND, "stale_routing stale_routing condition_failed"}


def mark_as_moved(sdk: Sdk, key: str) -> None:
    """Appends the tombstone that a refusal advises, if the key was in another one of four partitions."""
    own = sdk.frontend.call("GET", f"/v1/topics/{sdk.name}/records?key={key}&at=latest")
    if own["partition"] >= 4:
        headers = [["carnax-moved-to", f"{own['partition']}:{own['high_watermark']}"]]
        tombstone = {"key": key, "value": None, "partition": own["partition"] - 4, "headers": headers}
        sdk.frontend.call("POST", f"/v1/topics/{sdk.name}/records", {"records": [tombstone]})


def append_to_accounts(sdk: Sdk, value: str | None, **place: int) -> None:
    records = [{"topic": sdk.name, "key": f"account-{number}", "value": value, **place} for number in range(ACCOUNTS)]
    sdk.frontend.call("POST", "/v1/append", {"records": records})


def outcomes(sdk: Sdk, new_accounts: int = 3) -> set[str]:
    """Those of the accounts that have records. New ones must work as usual."""
    results = [" ".join(account) for account in sdk.run("accounts", ACCOUNTS + new_accounts)]
    assert results[ACCOUNTS:] == ["empty empty stored"] * new_accounts, results
    return set(results[:ACCOUNTS])
