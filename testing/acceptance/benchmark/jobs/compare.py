"""Compares the servers' CPU time for each message. The Python clients limit the rates, so these say little."""

import asyncio
import collections
import contextlib
import pathlib
import statistics
import tempfile
import time
from collections.abc import Awaitable, Callable

import report
from cluster import Plan, running
from jobs import of_nats, of_rabbitmq
from jobs.of_carnax import OLD_PLAN, Carnax
from jobs.system import CLIENTS, System
from run import Run

ROUNDS = 3
BATCH, BATCH_WORKERS = 100, 8
LONE_MESSAGES = 300
WORKLOAD_SECONDS_MAX = 300
APPEND, TWO_REQUESTS, SINGLE, BATCHES = "single append", "job: receive, then acknowledge", "job: acknowledge in the next receive", "batches of 100"
LONE_APPEND, LONE_JOB = "one writer alone, ms per append", "one worker alone, ms per job"
# Relative to the best peer.
TARGETS = {APPEND: 0.5, TWO_REQUESTS: 1.0, SINGLE: 0.5, BATCHES: 0.5}


async def cpu_microseconds(system: System, messages: int, work: Awaitable[object]) -> float:
    def used() -> float:
        return sum(server.cpu_seconds(with_children=True) for server in system.servers)

    before = used()
    await asyncio.wait_for(work, WORKLOAD_SECONDS_MAX)
    return (used() - before) * 1e6 / messages


async def milliseconds(messages: int, work: Callable[[], Awaitable[object]]) -> float:
    start = time.monotonic()
    await asyncio.wait_for(work(), WORKLOAD_SECONDS_MAX)
    return (time.monotonic() - start) * 1e3 / messages


async def one_round(system: System, name: str, messages: int) -> dict[str, float]:
    """`messages` is a multiple of all numbers of clients and of the batch."""

    async def write(client: int, queue: str, count: int) -> None:
        for _ in range(count):
            await system.append(client, queue)

    async def drain(queue: str, count: int, workers: int, at_once: int) -> float:
        await system.create(queue)
        await system.fill(queue, count)
        return await cpu_microseconds(system, count, system.drain(queue, count, workers, at_once))

    figures = {}
    await system.create(lone := f"lone-{name}")
    figures[LONE_APPEND] = await milliseconds(LONE_MESSAGES, lambda: write(0, lone, LONE_MESSAGES))
    figures[LONE_JOB] = await milliseconds(LONE_MESSAGES, lambda: system.drain(lone, LONE_MESSAGES, 1, 1))
    await system.create(appended := f"appended-{name}")
    writers = [write(client, appended, messages // CLIENTS) for client in range(CLIENTS)]
    figures[APPEND] = await cpu_microseconds(system, messages, asyncio.gather(*writers))
    if isinstance(system, Carnax):
        system.acknowledges_in_receives = False
    figures[TWO_REQUESTS] = figures[SINGLE] = await cpu_microseconds(system, messages, system.drain(appended, messages, CLIENTS, 1))
    # The peers have only one form.
    if isinstance(system, Carnax):
        system.acknowledges_in_receives = True
        figures[SINGLE] = await drain(f"single-{name}", messages, CLIENTS, 1)
    figures[BATCHES] = await drain(f"batches-{name}", 2 * messages, BATCH_WORKERS, BATCH)
    return figures


async def compare(run: Run, peers: pathlib.Path) -> None:
    messages = 1_600 * max(1, round(run.seconds * 8 / 60))
    rounds: dict[str, dict[str, list[float]]] = collections.defaultdict(lambda: collections.defaultdict(list))
    with run.cluster(Plan(frontends=1)) as cluster, tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        folder = pathlib.Path(name)
        async with of_nats.running(peers / "bin/nats-server", folder) as nats, of_rabbitmq.running(peers / "rabbitmq/bin", folder) as rabbitmq:
            systems: dict[str, System] = {"Carnax": Carnax(cluster), "NATS": nats, "RabbitMQ": rabbitmq}
            if run.old_programs:
                systems["other build"] = Carnax(stack.enter_context(running(run.old_programs, run.programs / "carnax-s3-test-server", OLD_PLAN)))
            for number in range(ROUNDS):
                for system in systems:
                    for workload, figure in (await one_round(systems[system], str(number), messages)).items():
                        rounds[workload][system].append(figure)
    for workload, figures in rounds.items():
        own, *others = (statistics.median(figures[system]) for system in ["Carnax", "NATS", "RabbitMQ"])
        digits = 0 if workload in TARGETS else 2
        details = "; ".join(f"{system} {' '.join(f'{figure:.{digits}f}' for figure in figures[system])}" for system in figures)
        what = f"{workload}, server CPU relative to the best peer" if workload in TARGETS else f"{workload}, relative to the best peer"
        report.line(run.name, what, own / min(others), TARGETS.get(workload), details=f"{details}{' µs' if workload in TARGETS else ''}")
