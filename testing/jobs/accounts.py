"""Compares the end of a run with its model, and the counts of the API, the SDK, the command line and the console with each other."""

import contextlib
import json
import re
from collections.abc import Iterator
from typing import Any

from harness.browser import Browser, chromium
from harness.servers import TOKEN, Cluster
from harness.waiting import wait_for
from model import Fate, Model

READ_COUNTS = """return Object.fromEntries(
  [...document.querySelectorAll("[data-count]")].map((it) => [it.dataset.count, Number(it.textContent.replaceAll(",", ""))]))"""


def check_jobs(model: Model) -> None:
    """The workers have stopped. Three further jobs stay waiting, so that the counts differ from each other."""
    application = model.application
    for job in model.enqueue(["store"] * 3):
        job.fate, job.may_have_run = Fate.WAITING, False
    for job in model.jobs.values():
        assert (state := model.state(job)) == job.state, (application.name, job, state)
    check_keys(model)
    model.check_starts()
    with application.cluster.frontends[0].open("GET", f"/v1/topics/{application.name}-results/records?encoding=json") as lines:
        model.check_results([json.loads(line)["value"] for line in lines])
    for fate in [Fate.WAITING, Fate.SCHEDULED]:
        listed = sorted((id, key) for id, key, _ in application.call("list", fate))
        assert listed == sorted((job.id, job.name) for job in model.with_fate(fate)), (application.name, fate, listed)
    check_totals(model)


def check_counts(model: Model, browser: Browser) -> None:
    application, expected = model.application, model.counts()
    cluster, name = application.cluster, application.name
    summary = cluster.carnax("queue", "describe", name).partition("\n")[0]
    printed = {word: int(count) for word, count in re.findall(r", (\w+) (\d+)", summary)}
    actual = {
        "API": describe(model)["counts"],
        "SDK": application.call("counts"),
        "command line": json.loads(cluster.carnax("queue", "describe", name, "--output", "json"))["counts"],
        "text of the command line": {state: printed.get(state, 0) for state in expected},
    }
    # The page of the previous queue must not answer.
    browser.open("about:blank")
    browser.open(f"http://{cluster.frontends[0].http_address}/console#/queues/{name}")
    shown = wait_for("counts in the console", lambda: run_script(browser, READ_COUNTS))
    assert all(shown[f"totals.{total}"] == count for total, count in model.totals().items()), (name, shown, model.totals())
    actual["console"] = {state: shown.get(f"counts.{state}") for state in expected}
    assert all(counts == expected for counts in actual.values()), f"{name}: expected {expected}, actual {actual}"


def check_purge_and_reset(model: Model) -> None:
    application, none = model.application, dict.fromkeys(model.counts(), 0)
    job = model.with_fate(Fate.DONE)[0]
    assert [application.call(call, job.id) for call in ["cancel", "run_now", "discard"]] == [False] * 3, job
    topic_id = job.id.partition("-")[0]
    errors = {"17": "invalid message id", f"{'0' * 26}-0-0": "not from a topic of the queue", f"{topic_id}-0-1000000": "unknown message"}
    for id, text in errors.items():
        for call in ["job", "cancel"]:
            assert text in (error := application.refusal(call, id)), error

    application.call("purge")
    for job in model.with_fate(Fate.WAITING, Fate.SCHEDULED, Fate.DEAD):
        job.fate = Fate.DISCARDED if job.fate == Fate.DEAD else Fate.CANCELLED
    model.wait_for("end of the purge", lambda: application.call("counts") == none)
    check_totals(model)
    check_keys(model)

    records = len(model.jobs) + sum(job.has_letter for job in model.with_fate(Fate.DONE))
    application.call("reset", "earliest")
    model.wait_for(f"{records} jobs after a reset", lambda: sum(application.call("counts").values()) == records)
    application.call("reset", "latest")
    model.wait_for("no jobs after a reset", lambda: application.call("counts") == none)


def check_keys(model: Model) -> None:
    for job in model.jobs.values():
        if job.once:
            model.check_key(job)


def check_totals(model: Model) -> None:
    queue = describe(model)
    totals = queue["totals"] | {total: queue[total] for total in ["cancelled", "discarded"]}
    assert model.totals().items() <= totals.items(), f"{model.application.name}: expected {model.totals()}, actual {totals}"


def describe(model: Model) -> Any:
    return model.application.cluster.frontends[-1].call("GET", f"/v1/queues/{model.application.name}")


@contextlib.contextmanager
def console(cluster: Cluster) -> Iterator[Browser]:
    with chromium(cluster.folder) as browser:
        browser.open(f"http://{cluster.frontends[0].http_address}/console")
        # The refusal of the first request removes the token, also one that was stored since.
        wait_for("the sign-in form", lambda: run_script(browser, "return document.title.startsWith('Sign in')"))
        run_script(browser, f"sessionStorage.setItem('carnax-token', '{TOKEN}')")
        yield browser


def run_script(browser: Browser, script: str) -> Any:
    return browser.call("POST", "/execute/sync", {"script": script, "args": []})
