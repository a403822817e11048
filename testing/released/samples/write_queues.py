"""Writes queues, which need version 0.3. All names start with the name of the round."""

import time

from api import Api
from contents import Contents, Jobs, Request
from harness.waiting import wait_for

HOUR_MS = 3_600_000


def hours_from_now(hours: int) -> int:
    return int(time.time() * 1_000) + hours * HOUR_MS


def write_work(api: Api, contents: Contents, name: str) -> None:
    queue = f"{name}-work"
    letters = f"{name}-dead"
    api.create_topic(queue)
    api.create_topic(letters)
    api.call("PUT", f"/v1/queues/{queue}", {"topics": [queue], "config": {"dead.letter.topic": letters}})
    api.append(queue, *({"value": value} for value in ["acknowledged", "dead", "leased", "waiting"]))

    acknowledged, dead, leased = api.call("POST", f"/v1/queues/{queue}/receive", {"max": 3, "lease_ms": HOUR_MS})["messages"]
    api.call("POST", f"/v1/queues/{queue}/settle", {"ack": [acknowledged["receipt"]], "reject": [dead["receipt"]]})
    wait_for("dead letter", lambda: api.read(letters, 0))

    contents.jobs.append(Jobs(queue, waiting=["waiting"], leased={leased["value"]: leased["receipt"]}))
    contents.expect("queue", f"/v1/queues/{queue}")
    if contents.minor >= 6:
        contents.expect("jobs", f"/v1/queues/{queue}/messages?state=dead")


def write_schedule(api: Api, contents: Contents, name: str) -> None:
    """Needs version 0.4."""
    queue = f"{name}-reminders"
    api.create_topic(queue)
    api.call("PUT", f"/v1/queues/{queue}", {"topics": [queue]})
    topic_id = api.append(queue, {"value": "tomorrow", "deliver_at": hours_from_now(24)})["topic_id"]
    api.call("POST", f"/v1/queues/{queue}/receive", {})

    jobs = Jobs(queue, scheduled=["tomorrow"])
    contents.jobs.append(jobs)
    contents.expect("jobs", f"/v1/queues/{queue}/messages?state=scheduled")
    if contents.minor < 5:
        return

    for key in ["cancelled", "moved"]:
        api.append(queue, {"value": key, "deliver_at": hours_from_now(2)}, query=f"?once={key}")
    api.call("POST", f"/v1/queues/{queue}/cancel", {"ids": [f"{topic_id}-0-1"]})
    api.call("POST", f"/v1/queues/{queue}/reschedule", {"ids": [f"{topic_id}-0-2"], "deliver_at": hours_from_now(72)})

    jobs.scheduled.append("moved")
    contents.expect("jobs", *(f"/v1/queues/{queue}/messages/{topic_id}-0-{offset}" for offset in (1, 2)))
    contents.requests.append(Request("duplicate", f"/v1/topics/{queue}/records?once=moved", {"records": [{"value": "a duplicate"}]}))


def write_redrive(api: Api, contents: Contents, name: str) -> None:
    """Of three jobs with once keys, one has a dead letter, one is redriven from its letter, and one has ended. Needs version 0.6."""
    queue = f"{name}-mail"
    letters = f"{name}-mail-dead"
    api.create_topic(queue)
    api.create_topic(letters)
    api.call("PUT", f"/v1/queues/{queue}", {"topics": [queue], "config": {"dead.letter.topic": letters}})
    api.append(queue, {"value": "dead"}, query="?once=dead")
    for key in ["redriven", "ended"]:
        api.append(queue, {"value": key}, query=f"?once={key}&once_ms=0")

    dead, redriven, ended = api.call("POST", f"/v1/queues/{queue}/receive", {"max": 3})["messages"]
    api.call("POST", f"/v1/queues/{queue}/settle", {"reject": [dead["receipt"], redriven["receipt"]], "ack": [ended["receipt"]]})
    wait_for("dead letters", lambda: len(api.read(letters, 0)) == 2)
    api.call("POST", f"/v1/queues/{queue}/redrive", {"ids": [redriven["id"]]})

    contents.jobs.append(Jobs(queue, waiting=["redriven"]))
    contents.expect("jobs", *(f"/v1/queues/{queue}/messages?{query}" for query in ["state=dead", "once=dead", "once=redriven", "once=ended"]))


def write_limits(api: Api, contents: Contents, name: str) -> None:
    """The rate limit holds two of three jobs back. The one that has started has ended its once key. Needs version 0.7."""
    queue = f"{name}-hooks"
    api.create_topic(queue, {"key.placement.enforced": "true"}, partitions=4)
    limits = {"rate.max": "1", "rate.period.ms": str(24 * HOUR_MS), "partition.concurrency.max": "5"}
    api.call("PUT", f"/v1/queues/{queue}", {"topics": [queue], "config": limits})

    for tenant in range(3):
        api.append(queue, {"key": f"tenant-{tenant}", "value": "hook"}, query=f"?once=hook-{tenant}&once_until=start")
        if tenant == 0:
            api.call("POST", f"/v1/queues/{queue}/receive", {"lease_ms": HOUR_MS})

    contents.expect("queue", f"/v1/queues/{queue}")
    contents.expect("jobs", *(f"/v1/queues/{queue}/messages?once=hook-{tenant}" for tenant in range(3)))
