"""What happens to one application. Each step waits for conditions, and none depends on the speed of the machine."""

import collections
import signal
from collections.abc import Callable

from application import CONCURRENCY
from model import HOUR_MS, Fate, Job, Model, now_ms

OLD_VERSION, NEW_VERSION = ["a", "b"], ["a"]


def traffic(model: Model) -> None:
    """Does not wait for its jobs, so that they meet the next step."""
    choose = model.random
    model.enqueue(["ack", "flaky", *choose.choices(["store", "ack", "flaky", "reject"], [4, 1, 1, 1], k=choose.randint(1, 4))])
    model.enqueue_once()
    # These cancellations race with the workers.
    model.cancel(model.enqueue(["store"] * choose.randint(1, 3), choose.choice([0, 50, 200])))
    model.enqueue(["store"] * 5, HOUR_MS)
    first, second, third, *others = choose.sample(model.with_fate(Fate.SCHEDULED), choose.randint(4, 5))
    model.reschedule(first, 0)
    model.reschedule(second, choose.randint(1, 1_000))
    model.reschedule(third, choose.randint(2, 100) * HOUR_MS)
    model.cancel(others)


def deployment(model: Model) -> None:
    """Rolls out the version without the topic b, and takes it back."""
    for version in [NEW_VERSION, NEW_VERSION, OLD_VERSION]:
        replace_worker(model, signal.SIGTERM, version)


def crash(model: Model) -> None:
    replace_worker(model, signal.SIGKILL, model.random.choice([OLD_VERSION, NEW_VERSION]))


def replace_worker(model: Model, number: signal.Signals, version: list[str]) -> None:
    jobs = hold_in_each_worker(model)
    worker = model.application.workers.pop(0)
    worker.signal(number)
    model.application.start_worker(version)
    open_gates(jobs)
    if number == signal.SIGTERM:
        worker.wait()
    model.wait_for_fates(jobs)


def stall(model: Model) -> None:
    """The worker comes back to a job that another one has finished, and to one that another one still has."""
    application, jobs = model.application, hold(model, 3)
    holders = application.holders()
    [(name, _)] = collections.Counter(holders[job.name] for job in jobs).most_common(1)
    [worker] = [worker for worker in application.workers if worker.name == name]
    finished, taken, *_ = [job for job in jobs if holders[job.name] == name]
    worker.signal(signal.SIGSTOP)
    model.wait_for("end of the leases", lambda: all(application.holders()[job.name] != name for job in jobs))
    open_gates([finished])
    model.wait_for_fates([finished])
    worker.signal(signal.SIGCONT)
    model.wait_for(f"cancellation of the stalled handler of {taken}", lambda: application.was_told(name, taken.name))
    open_gates(jobs)
    model.wait_for_fates(jobs)


def interruption(model: Model) -> None:
    """One handler waits until it is told. The other one tries to store its result."""
    told, unaware = hold(model, 2)
    holder = model.application.holders()[told.name]
    model.cancel([told, unaware])
    open_gates([unaware])
    model.wait_for(f"cancellation of the handler of {told}", lambda: model.application.was_told(holder, told.name))
    open_gates([told])


def polling(model: Model) -> None:
    """More jobs are always due than the workers can take, and new ones must still get their turns."""
    polls = model.enqueue(["poll"] * 6 * CONCURRENCY, has_keys=False)
    jobs = [*polls, *model.enqueue(["store"] * 2, has_keys=False)]
    model.wait_for("start of all jobs among those that postpone themselves", lambda: have_started(model, jobs))
    model.cancel(model.random.sample(polls, 2))
    open_gates(polls)
    model.wait_for_fates(jobs)


def repair(model: Model) -> None:
    """Of the dead jobs, one is sent back and one is discarded."""
    application = model.application
    model.enqueue(["reject"] * 3)
    dead = model.with_fate(Fate.DEAD)
    model.wait_for_fates(dead)
    listed = {key: (id, failed_at) for id, key, failed_at in application.call("list", "dead")}
    assert listed.keys() == {job.name for job in dead}, (listed, dead)
    for job in dead:
        id, failed_at = listed[job.name]
        assert id == job.id and job.due_ms <= failed_at <= now_ms(), (job, id, failed_at)
    repaired, hopeless = model.random.sample(dead, 2)
    assert application.call("cancel", hopeless.id) is False and application.call("run_now", hopeless.id) is False, hopeless
    assert application.call("discard", hopeless.id) is True, hopeless
    open_gates([repaired])
    assert application.call("redrive", repaired.id) == 1, repaired
    repaired.fate, hopeless.fate = Fate.DONE, Fate.DISCARDED


def identity(model: Model) -> None:
    """Jobs keep their once keys while they are moved, dead and redriven, and free them when they are given up."""
    keys = [f"key {len(model.jobs)} & {number}/ü" for number in range(5)]
    moved, cancelled = (model.add("store", key, HOUR_MS) for key in keys[:2])
    repaired, hopeless, kept = (model.add("reject", key, ends_key=model.random.random() < 0.5) for key in keys[2:])
    jobs = [moved, cancelled, repaired, hopeless, kept]
    model.reschedule(moved, 50 * HOUR_MS)
    model.wait_for_fates(jobs)
    for job in jobs:
        model.check_key(job)

    model.cancel([cancelled])
    assert model.application.call("discard", hopeless.id) is True, hopeless
    open_gates([repaired])
    assert model.application.call("redrive", repaired.id) == 1, repaired
    repaired.fate, hopeless.fate = Fate.DONE, Fate.DISCARDED
    model.wait_for_fates(jobs)
    for job, key in zip(jobs, keys, strict=True):
        model.check_key(job)
        if not job.holds_key:
            model.add("store", key, ends_key=True)


def stop_workers(model: Model) -> None:
    jobs, workers = hold_in_each_worker(model), model.application.workers
    stopping, workers[:] = list(workers), []
    open_gates(jobs)
    model.wait_for("end of all due jobs", lambda: model.application.call("counts") == model.counts())
    model.wait_for_fates(model.with_fate(Fate.DEAD))
    for worker in stopping:
        worker.signal(signal.SIGTERM)
    for worker in stopping:
        worker.wait()


def hold_in_each_worker(model: Model) -> list[Job]:
    """A worker that has a job also handles signals."""
    jobs, names = hold(model, CONCURRENCY + 1), {worker.name for worker in model.application.workers}
    model.wait_for("a job in each worker", lambda: names <= {start.worker for start in model.application.starts()})
    return jobs


def hold(model: Model, count: int) -> list[Job]:
    jobs = model.enqueue(["hold"] * count)
    model.wait_for(f"start of {jobs}", lambda: have_started(model, jobs))
    return jobs


def have_started(model: Model, jobs: list[Job]) -> bool:
    return {job.name for job in jobs} <= model.application.holders().keys()


def open_gates(jobs: list[Job]) -> None:
    for job in jobs:
        job.gate.unlink(missing_ok=True)


STEPS: dict[str, Callable[[Model], None]] = {step.__name__: step for step in [deployment, crash, stall, interruption, polling, repair, identity]}
