"""A quiet tenant behind the flood of another one, the limits of a queue, and the CPU time of a queue without limits."""

import asyncio
import contextlib
import statistics
import time
from collections.abc import AsyncIterator, Callable
from typing import Any

import report
from cluster import Plan, running
from jobs.of_carnax import OLD_PLAN, Carnax, Connection
from jobs.system import CLIENTS
from run import Run

PARTITIONS = 256
FLOOD_JOBS = 1_000_000
JOBS_PER_APPEND = 5_000
WORKERS = 16
JOB_SECONDS = 0.02
QUIET_JOBS = 100
# A quiet job that waits longer counts as stuck.
WAIT_SECONDS_MAX = 10
RETRY_MS = 3_600_000
RATE = 200
ROUNDS = 3

Job = dict[str, Any]


async def receive(connection: Connection, queue: str, request: object) -> list[Job]:
    """Version 0.6 refuses a receive from a full queue."""
    try:
        jobs: list[Job] = (await connection.post(f"/v1/queues/{queue}/receive", request))["messages"]
    except AssertionError as error:
        if "too many unfinished messages" not in str(error):
            raise
        await asyncio.sleep(1)
        return []
    return jobs


@contextlib.asynccontextmanager
async def workers(system: Carnax, queue: str, count: int, started: Callable[[Job], None]) -> AsyncIterator[None]:
    """Each has one job at a time, and waits in a long poll."""

    async def work() -> None:
        with contextlib.closing(Connection(system.cluster.frontends[0].address)) as connection:
            receipts: list[str] = []
            while True:
                jobs = await receive(connection, queue, {"wait_ms": 20_000, "ack": receipts})
                receipts = []
                for job in jobs:
                    started(job)
                    await asyncio.sleep(JOB_SECONDS)
                    receipts.append(job["receipt"])

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(work()) for _ in range(count)]
        yield
        for task in tasks:
            task.cancel()


def record(kind: str, partition: int, value: str) -> Job:
    return {"partition": partition, "value": value} | ({"deliver_at": time.time_ns() // 1_000_000} if kind == "scheduled" else {})


async def flood(system: Carnax, queue: str, kind: str, jobs: int) -> None:
    """Failing jobs fail until the queue delivers no more of them."""
    connection = system.connections[0]
    for _ in range(jobs // JOBS_PER_APPEND):
        await connection.post(f"/v1/topics/{queue}/records", {"records": [record(kind, 0, kind)] * JOBS_PER_APPEND})

    while kind == "failing" and (failed := await receive(connection, queue, {"max": 1_000})):
        await connection.post(f"/v1/queues/{queue}/settle", {"release": [{"receipt": job["receipt"], "delay_ms": RETRY_MS} for job in failed]})


async def quiet_wait_ms(system: Carnax, queue: str, kind: str) -> float:
    """The median time from the start of an append until a worker has the job."""
    arrivals: asyncio.Queue[float] = asyncio.Queue()
    waits = []

    def started(job: Job) -> None:
        if job["value"] == "quiet":
            arrivals.put_nowait(time.monotonic())

    async with workers(system, queue, WORKERS, started):
        for number in range(QUIET_JOBS):
            await asyncio.sleep(2 * JOB_SECONDS)
            start = time.monotonic()
            await system.connections[0].post(f"/v1/topics/{queue}/records", {"records": [record(kind, 1 + number, "quiet")]})
            try:
                waits.append(await asyncio.wait_for(arrivals.get(), WAIT_SECONDS_MAX) - start)
            except TimeoutError:
                waits = [float("inf")]
                break
    return statistics.median(waits) * 1e3


async def measure_floods(run: Run, name: str, system: Carnax, target: float | None) -> None:
    jobs = FLOOD_JOBS if run.seconds >= 30 else FLOOD_JOBS // 100
    for kind in ["new", "scheduled", "failing"]:
        await system.create(queue := f"flood-{kind}", PARTITIONS)
        alone = await quiet_wait_ms(system, queue, kind)
        await flood(system, queue, kind, jobs)
        behind = await quiet_wait_ms(system, queue, kind)
        what = f"{name}, wait of a quiet tenant behind {jobs:,} {kind} jobs, relative"
        report.line(run.name, what, behind / alone, target, details=f"{behind:.1f} ms, and {alone:.1f} ms without them")


def cpu_seconds(system: Carnax) -> float:
    return sum(server.cpu_seconds(with_children=True) for server in system.servers)


async def measure_limits(run: Run, system: Carnax) -> None:
    seconds = max(2, run.seconds / 3)
    starts: list[float] = []
    await system.create("rate", PARTITIONS, {"rate.max": RATE, "rate.burst": RATE // 10})
    await system.fill("rate", round(2 * RATE * seconds))
    async with workers(system, "rate", CLIENTS, lambda _: starts.append(time.monotonic())):
        await asyncio.sleep(seconds)
    rate = (len(starts) - RATE // 10) / (starts[-1] - starts[0])
    report.line(run.name, f"rate of {CLIENTS} workers with rate.max={RATE}, %", 100 * rate / RATE, 101, 95)

    cores = {}
    for queue, jobs in [("empty", 0), ("held-back", 1_000)]:
        await system.create(queue, PARTITIONS, {"rate.max": 1, "rate.period.ms": "1h"})
        await system.fill(queue, jobs)
        async with workers(system, queue, CLIENTS, lambda _: None):
            await asyncio.sleep(1)
            before = cpu_seconds(system)
            await asyncio.sleep(seconds)
            cores[queue] = (cpu_seconds(system) - before) / seconds
    details = f"{100 * cores['empty']:.2f} with an empty queue"
    report.line(run.name, f"CPU of the servers while {CLIENTS} workers wait for a token, % of a core", 100 * cores["held-back"], details=details)


async def measure_costs(run: Run, systems: dict[str, Carnax]) -> None:
    singles = 1_600 * max(1, round(run.seconds * 8 / 60))
    for partitions in [1, PARTITIONS]:
        for at_once, count, messages in [(1, CLIENTS, singles), (100, 8, 8 * singles)]:
            figures: dict[str, list[float]] = {name: [] for name in systems}
            for number in range(ROUNDS):
                for name, system in systems.items():
                    await system.create(queue := f"cost-{partitions}-{at_once}-{number}", partitions)
                    await system.fill(queue, messages)
                    before = cpu_seconds(system)
                    await system.drain(queue, messages, count, at_once)
                    figures[name].append((cpu_seconds(system) - before) * 1e6 / messages)

            details = "; ".join(f"{name} {' '.join(f'{figure:.1f}' for figure in figures[name])}" for name in systems)
            what = f"no limits, {partitions} partitions, {at_once} at once, server CPU per job in µs"
            report.line(run.name, what, statistics.median(figures["this build"]), details=details)


async def measure(run: Run) -> None:
    with run.cluster(Plan(frontends=1)) as cluster, contextlib.ExitStack() as stack:
        systems = {"this build": Carnax(cluster)}
        if run.old_programs:
            systems["other build"] = Carnax(stack.enter_context(running(run.old_programs, run.programs / "carnax-s3-test-server", OLD_PLAN)))
        await measure_limits(run, systems["this build"])
        await measure_costs(run, systems)
        for name, system in systems.items():
            await measure_floods(run, name, system, 2 if name == "this build" else None)


def tenants(run: Run) -> None:
    asyncio.run(measure(run))
