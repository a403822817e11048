"""Checks that the offsets which a recovery skips count as no records, in the API, the command line and the console."""

import contextlib
import re
from collections.abc import Iterator
from typing import Any

from harness.browser import Browser, chromium
from harness.servers import TOKEN, Cluster
from harness.waiting import wait_for

TOPIC = "counted"
# More than a page of the console.
BEFORE = 130


def call(cluster: Cluster, method: str, path: str, body: object = None) -> Any:
    return cluster.frontends[0].call(method, f"/v1/{path}", body)


def append(cluster: Cluster, numbers: range) -> None:
    records = [{"value": f"record-{number}"} for number in numbers]
    # The first attempt can have the session of a former incarnation.
    wait_for("append", lambda: call(cluster, "POST", f"topics/{TOPIC}/records", {"records": records}))


def prepare(cluster: Cluster) -> None:
    """Creates a topic with a queue, and a group that has read all of it."""
    call(cluster, "PUT", f"topics/{TOPIC}", {"partitions": 1})
    call(cluster, "PUT", f"queues/{TOPIC}-queue", {"topics": [TOPIC]})
    append(cluster, range(BEFORE))
    call(cluster, "POST", f"groups/{TOPIC}-group/offsets", {"offsets": [{"topic": TOPIC, "partition": 0, "offset": BEFORE}]})


def check(cluster: Cluster) -> None:
    """Checks a recovered cluster while the gap is at the end of the partition, and with records behind it."""
    assert call(cluster, "GET", f"topics/{TOPIC}")["partition_offsets"][0]["high_watermark"] >= BEFORE + 10_000
    with console(cluster) as browser:
        check_numbers(cluster, BEFORE)
        check_console(cluster, browser, BEFORE)
        append(cluster, range(BEFORE, BEFORE + 2))
        check_numbers(cluster, BEFORE + 2)
        check_console(cluster, browser, BEFORE + 2)


def check_numbers(cluster: Cluster, records: int) -> None:
    assert call(cluster, "GET", f"topics/{TOPIC}?counts=true")["counts"][0]["records"] == records
    assert call(cluster, "GET", f"queues/{TOPIC}-queue")["backlog"] == records
    assert call(cluster, "DELETE", f"topics/{TOPIC}?dry_run=true")["removes"]["records"] == records

    [listed] = call(cluster, "GET", f"groups?topic={TOPIC}")["groups"]
    assert listed["lag"] == call(cluster, "GET", f"groups/{TOPIC}-group/offsets")["lag"] == records - BEFORE

    last = [f"record-{number}" for number in range(records - 5, records)]
    assert cluster.carnax("consume", TOPIC, "--last", "5", "--output", "text").split() == last
    assert call(cluster, "GET", f"topics/{TOPIC}/partitions/0/records?last=5")["records"][0]["value"] == last[0]


def check_console(cluster: Cluster, browser: Browser, records: int) -> None:
    def expect(summary: str, numbers: range) -> None:
        def is_shown() -> bool:
            text = browser.text()
            return summary in text and sorted(map(int, re.findall(r"record-(\d+)", text))) == list(numbers)

        wait_for(f"{summary!r} in the console", is_shown)

    def click(label: str) -> None:
        run(browser, "[...document.querySelectorAll('button')].find((it) => it.textContent === arguments[0]).click()", label)

    page = f"http://{cluster.frontends[0].http_address}/console#/topics/{TOPIC}"
    browser.open(page)
    expect(f"Records, at most\n{records}\n", range(0))
    browser.open(f"{page}/records")
    expect("Live. 20 records.", range(records - 20, records))
    click("Earlier records")
    expect(f"Records {records - 119} to {records - 20} of at most {records}.", range(records - 120, records - 20))
    click("Last")
    expect(f"Records {records - 99} to {records} of at most {records}.", range(records - 100, records))


def run(browser: Browser, script: str, *arguments: object) -> None:
    browser.call("POST", "/execute/sync", {"script": script, "args": arguments})


@contextlib.contextmanager
def console(cluster: Cluster) -> Iterator[Browser]:
    with chromium(cluster.folder) as browser:
        if cluster.has_tokens:
            browser.open(f"http://{cluster.frontends[0].http_address}/console/icon.svg")
            run(browser, "sessionStorage.setItem('carnax-token', arguments[0])", TOKEN)
        yield browser
