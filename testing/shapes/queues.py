"""Queues: the measured part is the work of one worker on a backlog."""

import contextlib
import itertools
import math
import time
from collections.abc import Callable, Iterator

from confluent_kafka import AcknowledgeType, ShareConsumer

from harness.waiting import wait_for
from load import Load
from measurement import Run
from records import DAY_MS, Record, append, arranged, now_ms, number_of, value

RECEIVE_MAX = 1_000
SMALL_BYTES, COLD_BYTES = 200, 1_000
# A cold job is one of this many in the log, and so is a failing one.
SPARSENESS = 20
# Leases must not expire on a slow machine.
LEASE_MS = 3_600_000
RETRY_SPREAD_MS = 1_000
# Jobs that become due in a millisecond. A worker can keep up with the second rate.
BACKLOG_RATE, LIVE_RATE = 100, 20
CLOCK_MARGIN_MS = 100


def create_queue(run: Run, config: dict[str, object] | None = None, topics: tuple[str, ...] = ("jobs",)) -> None:
    for topic in topics:
        run.create_topic(topic, 1)
    run.call("PUT", "queues/work", {"topics": topics, "start": "earliest", "config": {"lease.ms": LEASE_MS, **(config or {})}})


def schedule(run: Run, due: int, value_bytes: int, is_live: bool = False) -> list[int]:
    """Appends the jobs, and returns the numbers of the `due` earliest ones when their time has come, or is about to. The others are due tomorrow.

    Jobs that are due before a worker has asked are delivered in the order of the log, which is much easier. So an idle worker asks after each
    append. If the machine is too slow for that, the jobs are purged and scheduled later.
    """
    ranks = arranged(run, run.size)
    spread_ms, lead_ms = max(500, due // (LIVE_RATE if is_live else BACKLOG_RATE)), 1_000 + run.size // 25
    while True:
        start = now_ms() + lead_ms
        times = (start + (rank * spread_ms // due if rank < due else DAY_MS + rank) for rank in ranks)
        jobs = ({"value": value(job, value_bytes), "deliver_at": at} for job, at in enumerate(times))
        for _ in range(0, run.size, RECEIVE_MAX):
            append(run, "jobs", itertools.islice(jobs, RECEIVE_MAX))
            run.call("POST", "queues/work/receive", {"max": 1, "wait_ms": 0})
        if now_ms() < start - CLOCK_MARGIN_MS:
            break
        lead_ms = 2 * (now_ms() - start + lead_ms)
        run.call("POST", "queues/work/purge", {})
    time.sleep(max(0, start + (0 if is_live else spread_ms + CLOCK_MARGIN_MS) - now_ms()) / 1_000)
    return [job for job, rank in enumerate(ranks) if rank < due]


@contextlib.contextmanager
def deliveries(run: Run, expected: list[int], receive_max: int) -> Iterator[list[list[int]]]:
    """Measures a worker, which adds the jobs of each response to the list, and checks that it got those that were expected."""
    responses: list[list[int]] = []
    with run.measure():
        try:
            yield responses
        finally:
            delivered = run.result.units = sum(map(len, responses))
            returned = run.frontend.metric("carnax_frontend_queue_returned_messages_total", must_exist=True)
            run.note("fill %", 100 * math.ceil(delivered / receive_max) / max(1, len(responses)))
            run.note("given back %", 100 * returned / max(1, returned + delivered))
    assert sorted(job for jobs in responses for job in jobs) == sorted(expected), "jobs were lost or duplicated"
    queue = run.call("GET", "queues/work")
    assert queue["leased"] == queue["dead"] == 0, queue


def receive(run: Run, receive_max: int, receipts: list[str]) -> list[Record]:
    messages: list[Record] = run.call("POST", "queues/work/receive", {"max": receive_max, "wait_ms": 20_000, "ack": receipts})["messages"]
    assert messages, "no job arrives"
    return messages


def work(run: Run, expected: list[int], receive_max: int = RECEIVE_MAX, handle: Callable[[list[Record]], None] = lambda _: None) -> None:
    receipts: list[str] = []
    left = len(expected)
    with deliveries(run, expected, receive_max) as responses:
        while left > 0:
            messages = receive(run, receive_max, receipts)
            handle(messages)
            receipts = [message["receipt"] for message in messages]
            responses.append([number_of(message["value"]) for message in messages if message["topic"] == "jobs"])
            left -= len(responses[-1])
        run.call("POST", "queues/work/settle", {"ack": receipts})


def scheduled(run: Run) -> None:
    """All jobs are due. They fit into the cache, so that the CPU time is that of the queue."""
    run.start(None)
    create_queue(run)
    work(run, schedule(run, run.size, SMALL_BYTES))


def half_due(run: Run) -> None:
    run.start(None)
    create_queue(run)
    work(run, schedule(run, run.size // 2, SMALL_BYTES))


def live(run: Run) -> None:
    """The jobs become due while the worker runs, so the counts depend on its speed."""
    run.start(None)
    create_queue(run)
    work(run, schedule(run, run.size, SMALL_BYTES, is_live=True))


def cold(run: Run) -> None:
    """Few of the scheduled jobs are due."""
    run.start(run.size * COLD_BYTES)
    create_queue(run)
    work(run, schedule(run, run.size // SPARSENESS, COLD_BYTES), receive_max=100)


def retried(run: Run) -> None:
    """Some jobs of a backlog fail, and return after different delays. Only their second delivery is measured."""
    run.start(run.size * COLD_BYTES)
    create_queue(run)
    append(run, "jobs", ({"value": value(job, COLD_BYTES)} for job in range(run.size)))
    failing = arranged(run, run.size)[: run.size // SPARSENESS]
    delays = {job: 1 + rank * RETRY_SPREAD_MS // len(failing) for rank, job in enumerate(failing)}
    releases: list[Record] = []
    receipts: list[str] = []
    left = run.size
    while left > 0:
        messages, receipts = receive(run, RECEIVE_MAX, receipts), []
        for message in messages:
            if delay := delays.get(number_of(message["value"])):
                releases.append({"receipt": message["receipt"], "delay_ms": delay})
            else:
                receipts.append(message["receipt"])
        left -= len(messages)
    run.call("POST", "queues/work/settle", {"ack": receipts})
    for first in range(0, len(releases), RECEIVE_MAX):
        run.call("POST", "queues/work/settle", {"release": releases[first : first + RECEIVE_MAX]})
    time.sleep((RETRY_SPREAD_MS + CLOCK_MARGIN_MS) / 1_000)
    work(run, failing, receive_max=100)


def urgent(run: Run) -> None:
    """Jobs of a higher priority arrive one at a time, while a backlog of scheduled jobs is due. The limit of the queue is in proportion."""
    run.start(None)
    run.configure({"queue.unfinished.max": run.size // 10})
    create_queue(run, {"priorities": "urgent,jobs"}, ("jobs", "urgent"))
    expected = schedule(run, run.size, SMALL_BYTES)
    waited: int | None = None

    def handle(messages: list[Record]) -> None:
        nonlocal waited
        if waited is None:
            append(run, "urgent", [{"value": "urgent"}])
            waited = 0
            return
        waited += 1
        is_delivered = any(message["topic"] == "urgent" for message in messages)
        run.note("receives until urgent", max(waited + (not is_delivered), run.result.facts.get("receives until urgent", 0)))
        if is_delivered:
            waited = None

    work(run, expected, handle=handle)


def keyed(run: Run) -> None:
    """A queue with `order=key`. The input is sorted by key, or shuffled, or skewed: the jobs of a frequent key arrive one at a time."""
    run.start(run.size * COLD_BYTES)
    create_queue(run, {"order": "key"})
    keys = [number // 10 for number in arranged(run, run.size)]
    append(run, "jobs", ({"key": str(key), "value": value(job, COLD_BYTES)} for job, key in enumerate(keys)))
    latest: dict[str, int] = {}

    def check_order(messages: list[Record]) -> None:
        for message in messages:
            job = number_of(message["value"])
            assert job > latest.get(message["key"], -1), f"job {job} of key {message['key']} is out of order"
            latest[message["key"]] = job

    work(run, list(range(run.size)), 100, check_order)


def shared(run: Run) -> None:
    """A member of a Kafka share group works on scheduled jobs."""
    run.start(None)
    create_queue(run)
    expected = schedule(run, run.size, SMALL_BYTES)
    settings = {"group.id": "work", "share.acknowledgement.mode": "explicit", "max.poll.records": RECEIVE_MAX, "log_level": 0}
    left = len(expected)
    settings["bootstrap.servers"] = run.cluster.bootstrap_servers()
    with deliveries(run, expected, RECEIVE_MAX) as responses, ShareConsumer(settings) as member:
        member.subscribe(["jobs"])
        while left > 0:
            run.check()
            messages = wait_for("jobs of the member", lambda: member.poll(1), pause_seconds=0)
            responses.append([number_of((message.value() or b"").decode()) for message in messages])
            for message in messages:
                member.acknowledge(message, AcknowledgeType.ACCEPT)
            left -= len(messages)
        member.commit_sync()
    run.note("sent per job", run.frontend.metric("carnax_frontend_fetched_bytes_total", must_exist=True) / len(expected))


FULL = {"fill %": 50.0}
# Unless all jobs of a block are due, a receive ends where their times must be read again.
PARTLY_FULL = {"fill %": 15.0}
KEPT = {"given back %": 1.0}
SMALL_NODE = {"node MiB": 250.0}
CPU = {"CPU µs": 4.0}
FEW_GETS = {"GETs": 2.0}
SHARED_GETS = "the jobs of a receive share fewer batches in a longer log, until each needs its own"
TWO_SHAPES = ("ordered", "shuffled")
LOADS = [
    Load("queue-scheduled", scheduled, "job", (*TWO_SHAPES, "late", "skewed"), 100_000, at_most=KEPT | SMALL_NODE, at_least=FULL, relative=CPU),
    Load("queue-half-due", half_due, "job", TWO_SHAPES, 20_000, short_size=2_000, at_most=KEPT, at_least=PARTLY_FULL),
    Load("queue-live", live, "job", TWO_SHAPES, 100_000, at_most=KEPT | SMALL_NODE, relative=CPU),
    Load(
        "queue-cold",
        cold,
        "job",
        TWO_SHAPES,
        20_000,
        short_size=2_000,
        at_most=KEPT | FEW_GETS | {"read": 100_000},
        at_least=PARTLY_FULL,
        reasons={"GETs": SHARED_GETS},
    ),
    Load(
        "queue-retried",
        retried,
        "retry",
        TWO_SHAPES,
        10_000,
        short_size=2_000,
        at_most=KEPT | FEW_GETS | {"read": 100_000},
        at_least=FULL,
        reasons=dict.fromkeys(["GETs", "read", "CPU µs"], SHARED_GETS),
    ),
    Load("queue-urgent", urgent, "job", ("shuffled",), 20_000, short_size=3_000, at_most=KEPT | {"receives until urgent": 1}),
    Load("queue-keyed", keyed, "job", (*TWO_SHAPES, "skewed"), 2_000, at_most=KEPT),
    Load("queue-shared", shared, "job", TWO_SHAPES, 20_000, at_most=KEPT, at_least=PARTLY_FULL),
]
