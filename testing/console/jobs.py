"""The lists of a queue, the actions on its jobs, its counts, the search, and the form that appends a job."""

import json
import time
from typing import Any

from harness.servers import TOKEN, Server
from harness.waiting import wait_for
from page import Page

DAY_MS = 86_400_000
HTML = "<img src=x onerror=alert(1)>"


class Queue:
    """A new queue, on a new topic with the same name."""

    def __init__(self, server: Server, name: str, config: dict[str, str] | None = None) -> None:
        self.server, self.name, self.path = server, name, f"/v1/queues/{name}"
        server.call("PUT", f"/v1/topics/{name}", {"partitions": 1})
        server.call("PUT", self.path, {"topics": [name], "config": config or {}})

    def append(self, *keys: str, **fields: object) -> list[str]:
        records = [{"key": key, "value": f"value of {key}", **fields} for key in keys]
        return list(self.server.call("POST", f"/v1/topics/{self.name}/records", {"records": records}, {"carnax-ids": "true"})["ids"])

    def receive(self, count: int) -> list[Any]:
        messages = self.server.call("POST", f"{self.path}/receive", {"max": count, "lease_ms": 3_600_000})["messages"]
        assert len(messages) == count, messages
        return list(messages)

    def kill(self, count: int) -> None:
        self.server.call("POST", f"{self.path}/settle", {"reject": [{"receipt": it["receipt"], "error": HTML} for it in self.receive(count)]})

    def find(self, id: str) -> Any:
        return self.server.call("GET", f"{self.path}/messages/{id}")

    def states(self, *ids: str) -> list[str]:
        return [self.find(id)["state"] for id in ids]

    def expect_counts(self, page: Page, waiting: int = 0, scheduled: int = 0, leased: int = 0, dead: int = 0) -> None:
        """Compares the API, and the summary, which stays open."""
        found = self.server.call("GET", self.path)
        assert found["counts"] == {"waiting": waiting, "scheduled": scheduled, "leased": leased, "dead": dead}, found
        page.open(f"queues/{self.name}")
        names = ["acknowledged", "cancelled", "discarded", "dead_lettered", "expired", "forgotten", "skipped"]
        totals = [(found | found["totals"])[name] for name in names]
        page.expect("[data-count]", *map(str, [waiting, scheduled, leased, dead, *totals]))


def run(server: Server, page: Page) -> None:
    produce_and_reschedule(Queue(server, "reminders"), page)
    cancel(Queue(server, "mail"), page)
    redrive_and_discard(Queue(server, "kept"), page)
    server.call("PUT", "/v1/topics/letters", {"partitions": 1})
    redrive_and_discard_letters(Queue(server, "copied", {"dead.letter.topic": "letters"}), page)
    show_limit(Queue(server, "limited", {"concurrency.max": "1"}), page)
    search_texts(Queue(server, "texts"), page)
    list_after_erasure(Queue(server, "erased"), page)
    purge_and_reset(Queue(server, "bulk"), page)
    refuse_restricted_token(Queue(server, "guarded"), page)
    shorten_retention(Queue(server, "short"), page)
    delete_behind_open_pages(Queue(server, "brief"), page)
    page.open("groups/..")
    page.expect(".problem p:first-child", 'Error: a browser cannot send the name "..": use the command line')


def days_ahead(days: int) -> int:
    return int(time.time()) * 1_000 + days * DAY_MS


def select(page: Page, *ids: str) -> None:
    page.click(*(f"Select {id}" for id in ids))


def look_up(page: Page, id: str) -> None:
    page.search(id)
    page.expect_part(".scan .state", "Search finished.")


def produce_and_reschedule(queue: Queue, page: Page) -> None:
    due, later = days_ahead(1), days_ahead(2)
    page.open(f"topics/{queue.name}/records")
    page.click("Produce a record")
    page.fill({"Key": HTML, "Value": "first", "Enqueue once for": "order 7&x"})
    page.set_time("Delivery time", due)
    page.click("Produce the record")
    id = page.expect_part(".success code", "-0-0")
    page.fill({"Value": "second"})
    page.click("Produce the record")
    page.expect(".success p:first-child, .success code", "Nothing new was stored. The record was already written to partition 0 at offset 0.", id)
    assert (queue.find(id)["value"], queue.find(id)["due_at"]) == ("first", due)
    queue.expect_counts(page, scheduled=1)
    page.expect("[data-status]", "no workers")

    page.click("Scheduled")
    page.expect("tbody .id, tbody [data-title=Key], main img", "…0-0", HTML)
    page.expect(".selection button")
    select(page, id)
    page.click("Run at…")
    page.set_time("Delivery time", days_ahead(400))
    page.click("Reschedule")
    page.expect_part("dialog .problem", "invalid_value")
    page.set_time("Delivery time", later)
    page.click("Reschedule")
    page.expect_part(".success", "1 job was rescheduled to ")
    assert queue.find(id)["due_at"] == later
    for text in ["order 7&x", f"{queue.name}/0/0"]:
        look_up(page, text)
        page.expect_column("State", "scheduled")
    page.open(f"topics/{queue.name}/records")
    page.click("first", f"Show its job in {queue.name}")
    page.expect("dl > :first-child dd", "scheduled")
    page.click("Run now")
    page.expect("dl > :first-child dd", "waiting")
    assert queue.receive(1)[0]["id"] == id
    queue.expect_counts(page, leased=1)
    page.expect("[data-status]", "running")


def cancel(queue: Queue, page: Page) -> None:
    ids = done, leased, waiting, alone = queue.append("a", "b", "c", "d")
    page.open(f"queues/{queue.name}/messages?state=waiting")
    select(page, done, leased, waiting)
    # A worker is faster than the user.
    queue.server.call("POST", f"{queue.path}/settle", {"ack": [queue.receive(2)[0]["receipt"]]})
    page.click("Cancel…", "Cancel 3 jobs")
    page.expect(".outcome .notice p", "1 of 3 jobs were cancelled in time.")
    page.expect_part(".outcome li", f"{done} is done.")
    page.expect_part(".outcome li", f"{leased} is interrupted.")
    page.expect_column("Key", "d")

    for wrong, reason in [("nonsense", "invalid_value"), (f"{alone}00", "unknown_message"), (f"{'0' * 26}-0-0", "foreign_message")]:
        look_up(page, wrong)
        page.expect_part(".empty", "No job was found.")
        page.open(f"queues/{queue.name}/message?id={wrong}")
        page.expect_part(".problem", reason)
    look_up(page, done)
    page.expect_column("State", "done")
    look_up(page, f" {alone} ")
    page.click(f"Details of {alone}", "Cancel…", "Close")
    assert queue.states(alone) == ["waiting"]
    page.click(f"Cancel {alone}", "Cancel this job")
    page.expect(".success, [data-title=State]", "1 job was cancelled in time.", "cancelled")
    assert queue.states(*ids) == ["done", "interrupted", "cancelled", "cancelled"]
    queue.expect_counts(page)


def redrive_and_discard(queue: Queue, page: Page) -> None:
    ids = queue.append("a", "b", "c", "d")
    queue.kill(4)
    page.open(f"queues/{queue.name}/messages?state=dead")
    page.expect_column("Error", *[HTML] * 4)
    # The browser is five and a half hours ahead.
    failed = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(queue.find(ids[0])["failed_at"] // 1_000 + 19_800))
    page.click(f"Details of {ids[0]}")
    page.expect_part("dialog dl", f"Died{failed} +05:30")
    page.click("Close")
    select(page, ids[0])
    page.click("Redrive")
    page.expect_column("Key", "b", "c", "d")
    queue.expect_counts(page, waiting=1, dead=3)
    page.click("Queues")
    page.expect(f"tr:has([href$='/{queue.name}']) [data-title=Dead]", "3")

    page.click(queue.name, "Dead")
    select(page, ids[1])
    page.click("Discard…", "Discard this job")
    page.expect(".success, td[data-title=Key]", "1 job was discarded.", "c", "d")
    page.click("Redrive all…", "Redrive all")
    page.expect(".success", "2 jobs were sent back.")
    assert queue.states(*ids) == ["waiting", "discarded", "waiting", "waiting"]


def redrive_and_discard_letters(queue: Queue, page: Page) -> None:
    queue.append("a", "b", "c", "d")
    queue.kill(4)
    page.open(f"queues/{queue.name}")
    page.expect("[data-count='totals.dead_lettered']", "4")
    letters = [it["id"] for it in queue.server.call("GET", f"{queue.path}/messages?state=dead")["messages"]]
    page.click("Dead", f"Details of {letters[0]}")
    page.expect("dl > :first-child dd", "dead")
    page.click("Redrive")
    page.expect(".success", "1 job was sent back.")
    # The queue that records the redrive has the other letters as waiting jobs.
    page.open("jobs?q=value of d")
    page.expect_part(".scan .state", "Search finished.")
    page.expect("tr:has([href*=copied]) [data-title=Queue]", "copied")
    queue.expect_counts(page, waiting=1, dead=3)
    assert queue.server.call("DELETE", "/dry-run/v1/topics/letters")["removes"]["messages_of_queues"] == 3
    page.click("Dead", "Select all", "Discard…", "Discard 3 jobs")
    page.expect(".success", "3 jobs were discarded.")
    queue.expect_counts(page, waiting=1)


def search_texts(queue: Queue, page: Page) -> None:
    due = days_ahead(1)
    for key, value in [("escaped", json.dumps({"name": "Müller"})), ("cyrillic", "Иванов"), ("number", str(due)[-9:])]:
        queue.append(key, value=value, deliver_at=due)
    page.open(f"queues/{queue.name}")
    for text, key in [("müller", "escaped"), ("иванов", "cyrillic"), (str(due)[-9:], "number")]:
        look_up(page, text)
        page.expect_column("Key", key)


def list_after_erasure(queue: Queue, page: Page) -> None:
    queue.append(*["gone"] * 60, deliver_at=days_ahead(1))
    queue.append("stays", deliver_at=days_ahead(2))
    queue.server.call("POST", f"/v1/topics/{queue.name}/erasures", {"keys": ["gone"]})
    wait_for("erasure", lambda: len(queue.server.call("GET", f"{queue.path}/messages?state=scheduled")["messages"]) == 1)
    page.open(f"queues/{queue.name}/messages?state=scheduled")
    page.expect_column("Key", "stays")


def purge_and_reset(queue: Queue, page: Page) -> None:
    queue.append(*map(str, range(54)))
    queue.append("later", deliver_at=days_ahead(1))
    queue.kill(1)
    queue.receive(2)
    page.open(f"queues/{queue.name}/messages?state=waiting")
    page.click("Next page")
    page.expect_column("Key", "53")
    page.click("Summary", "Purge…")
    page.expect(".removal li", "51 waiting jobs", "1 scheduled job", "2 leased jobs", "1 dead job")
    page.fill({"Name of the queue": "other"})
    page.click("Purge the queue")
    page.expect_part("dialog .problem", "wrong name")
    assert queue.server.call("GET", queue.path)["counts"]["waiting"] == 51
    page.fill({"Name of the queue": queue.name})
    page.click("Purge the queue")
    page.expect(".success p:first-child", "The queue was purged.")
    queue.expect_counts(page)
    resets = [("the log start: run all jobs again", "cancelled", (54, 1)), ("the end: skip all jobs", "54 waiting", (0, 0))]
    for position, loss, counts in resets:
        page.click("Reset…")
        page.fill({"New position": position, "Name of the queue": queue.name})
        page.expect_part(".removal", loss)
        page.click("Reset the queue")
        page.expect(".success p:first-child", "The queue was reset.")
        queue.expect_counts(page, *counts)


def refuse_restricted_token(queue: Queue, page: Page) -> None:
    (id,) = queue.append("a")
    own = Queue(queue.server, "own")
    (own_id,) = own.append("a")
    grants = [{"operations": ["read"], "topics": {"name": it.name}} for it in [queue, own]]
    grants += [{"operations": ["describe"], "groups": {"prefix": "gu"}}, {"operations": ["group"], "groups": {"name": own.name}}]
    page.sign_in(queue.server.call("POST", "/v1/tokens", {"grants": grants})["token"])
    page.click("Queues")
    page.expect_column("Queue", queue.name, own.name)
    page.click(queue.name, "Waiting")
    select(page, id)
    page.click("Cancel…", "Cancel this job")
    page.expect_part("dialog .problem", "status 403")
    assert queue.states(id) == ["waiting"]
    page.click("Close")

    page.open("jobs?q=a")
    page.expect_part(".scan .state", "Search finished.")
    page.click("Select all", "Cancel…", "Cancel 2 jobs")
    page.expect(".outcome .notice p", "1 of 2 jobs were cancelled in time.")
    page.expect_part(".outcome li", f"The request for {queue.name} has failed")
    assert queue.states(id) + own.states(own_id) == ["waiting", "cancelled"]
    page.sign_in(TOKEN)


def continue_search(server: Server, page: Page) -> None:
    """Each queue needs a request for the once key, so the search reaches its limit before the lists."""
    queue = Queue(server, "hidden")
    queue.append("a\u202eb")
    queue.server.call("POST", f"{queue.path}/settle", {"reject": [{"receipt": queue.receive(1)[0]["receipt"], "error": "rare\x07\u2066"}]})
    for number in range(200):
        Queue(queue.server, f"idle-{number}")
    page.open("jobs?q=rare")
    page.expect(".scan .state", "Paused. 0 matches.")
    with page.disconnected():
        page.click("Continue")
        page.expect_part(".scan .problem", "unreachable")
    page.click("Try again")
    page.expect_part(".scan .state", "Search finished. 1 match in")
    page.expect(".jobs tbody :is(.key, .content)", "aU+202Eb", "rareU+0007U+2066")


def show_limit(queue: Queue, page: Page) -> None:
    queue.append("first", "second")
    queue.receive(1)
    queue.expect_counts(page, waiting=1, leased=1)
    page.expect("[data-status]", "running, limited by concurrency.max")
    queue.server.call("DELETE", queue.path)


def shorten_retention(queue: Queue, page: Page) -> None:
    queue.append("a", "b")
    path = f"/v1/topics/{queue.name}"
    page.open(f"topics/{queue.name}")
    page.expect_part("tbody tr", "retention.ms7 days")
    page.click("Edit the configuration")
    page.fill({"retention.ms": "1ms"})
    page.click("Save")
    page.expect(".removal li", "up to 2 records")
    page.click("Close")
    assert queue.server.call("GET", path)["config"]["retention.ms"] == "604800000"
    page.fill({"retention.ms": "36h"})
    page.click("Save")
    page.expect_part("tbody tr", "retention.ms1 day 12 h")
    assert queue.server.call("GET", path)["config"]["retention.ms"] == "129600000"
    page.click("Delete the topic")
    page.expect_part(".removal li", "up to 2 records")
    page.expect_part(".removal li", "up to 2 unfinished or dead jobs")
    page.expect_part(".removal p", f"These queues lose their messages in the topic: {queue.name}.")
    token = queue.server.call("POST", "/v1/tokens", {"grants": [{"operations": ["alter"], "topics": {"name": queue.name}}]})["token"]
    assert "queues" not in str(queue.server.call("DELETE", f"/dry-run{path}", headers={"authorization": f"Bearer {token}"}))


def delete_behind_open_pages(queue: Queue, page: Page) -> None:
    queue.server.call("POST", "/v1/groups/readers/offsets", {"offsets": [{"topic": queue.name, "partition": 0, "offset": 0}]})
    for address in ["groups/readers", f"queues/{queue.name}", f"topics/{queue.name}"]:
        page.open(address)
        page.expect_part("main dl", "")
        queue.server.call("DELETE", f"/v1/{address}")
        page.expect("main dl, main table, main form:not([role=search])")
        page.expect_part(".problem", "status 404")
