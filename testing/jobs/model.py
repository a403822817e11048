"""What must become of each job of an application. Calls go through the model, which learns only from their results."""

import collections
import dataclasses
import enum
import pathlib
import random
import time
from collections.abc import Callable
from typing import Any

from application import LEASE_MS, Application
from harness.waiting import wait_for

HOUR_MS = 3_600_000


class Fate(enum.StrEnum):
    """The state in which a job ends, or stays until a further call."""

    DONE = "done"
    SCHEDULED = "scheduled"
    WAITING = "waiting"
    CANCELLED = "cancelled"
    INTERRUPTED = "interrupted"
    DEAD = "dead"
    DISCARDED = "discarded"


@dataclasses.dataclass
class Job:
    name: str
    action: str
    gate: pathlib.Path
    fate: Fate
    due_ms: int
    """No delivery may start earlier."""
    id: str = ""
    may_have_run: bool = True
    has_letter: bool = False
    once: str | None = None
    ends_key: bool = False
    """Whether its once key ends with it."""

    @property
    def state(self) -> str:
        return "dead_lettered" if self.has_letter and self.fate == Fate.DEAD else self.fate

    @property
    def holds_key(self) -> bool:
        return self.fate in (Fate.SCHEDULED, Fate.WAITING, Fate.DEAD) or (self.fate == Fate.DONE and not self.ends_key)


def now_ms() -> int:
    return time.time_ns() // 1_000_000


class Model:
    def __init__(self, application: Application, seed: int, has_letters: bool) -> None:
        self.application, self.has_letters = application, has_letters
        self.random = random.Random(f"{seed} {application.name}")
        self.jobs: dict[str, Job] = {}
        self.enqueued_once: list[tuple[str, Job]] = []

    def with_fate(self, *fates: Fate) -> list[Job]:
        return [job for job in self.jobs.values() if job.fate in fates]

    def enqueue(self, actions: list[str], delay_ms: int = 0, has_keys: bool = True) -> list[Job]:
        jobs = [self._create(action, delay_ms) for action in actions]
        records = [record(job, job.due_ms if delay_ms else None, has_keys) for job in jobs]
        for job, id in zip(jobs, self.application.call("enqueue", self.random.choice("ab"), records), strict=True):
            job.id = id
        return jobs

    def enqueue_once(self) -> None:
        """Then repeats this or an earlier call with another job, which must never run."""
        topic, job = self.random.choice("ab"), self._create("store", 0)
        job.id, _ = self.application.call("once", topic, record(job, None, True), job.name)
        self.enqueued_once.append((topic, job))
        topic, first = self.random.choice(self.enqueued_once)
        repeat = record(dataclasses.replace(first, name="repeat"), now_ms() + 100, True)
        assert self.application.call("once", topic, repeat, first.name) == [first.id, True], first

    def add(self, action: str, once: str, delay_ms: int = 0, ends_key: bool = False) -> Job:
        """Enqueues a job whose key must be free."""
        job = self._create(action, delay_ms)
        job.once, job.ends_key = once, ends_key
        job.id, is_duplicate = self._add(job, delay_ms)
        assert not is_duplicate, f"the key of {job} is taken"
        return job

    def check_key(self, job: Job) -> None:
        """The job has reached its fate. If it holds its key, it is found by it, and a repeat must never run."""
        if job.holds_key:
            assert (repeated := self._add(dataclasses.replace(job, name="repeat"), 0)) == [job.id, True], (job, repeated)
        found = self.application.call("find", job.once)
        assert (found == [job.id, self.state(job)]) if job.holds_key else (found is None or found[0] != job.id), (job, found)

    def cancel(self, jobs: list[Job]) -> None:
        ids = [job.id for job in jobs]
        results = self.application.call("cancel_many", ids) if len(jobs) > 1 else [self.application.call("cancel", ids[0])]
        for job, is_in_time in zip(jobs, results, strict=True):
            if is_in_time:
                # It waits again after a delivery only if it has postponed itself, or if a whole lease has passed.
                job.fate, job.may_have_run = Fate.CANCELLED, job.action == "poll" or now_ms() >= job.due_ms + LEASE_MS
            else:
                job.fate = Fate(self.state(job))
                assert job.fate in (Fate.DONE, Fate.INTERRUPTED) and now_ms() >= job.due_ms, f"too late to cancel {job}"

    def reschedule(self, job: Job, delay_ms: int) -> None:
        job.due_ms, job.fate = now_ms() + delay_ms, Fate.SCHEDULED if delay_ms >= HOUR_MS else Fate.DONE
        is_moved = self.application.call("reschedule", job.id, job.due_ms) if delay_ms else self.application.call("run_now", job.id)
        status = self.application.call("job", job.id)
        if job.fate == Fate.SCHEDULED:
            assert is_moved and status == ["scheduled", job.due_ms], (job, status)
        else:
            # After a lost response, the repeated request can find that the job has started.
            assert is_moved or status[0] != "scheduled", (job, status)

    def state(self, job: Job) -> str:
        return str(self.application.call("job", job.id)[0])

    def wait_for(self, what: str, condition: Callable[[], object]) -> None:
        def holds() -> object:
            self.application.check_workers()
            return condition()

        # Several applications wait at once.
        wait_for(f"jobs of {self.application.name}: {what}", holds, pause_seconds=0.3)

    def wait_for_fates(self, jobs: list[Job]) -> None:
        for job in jobs:
            self._wait_for_state(job, job.state)

    def check_starts(self) -> None:
        starts = self.application.starts()
        for start in starts:
            job = self.jobs.get(start.job)
            assert job, f"a job that was not stored has run: {start}"
            assert job.may_have_run and start.time_ms >= job.due_ms, f"{start} of {job}"
            assert start.id == job.id, f"{start} has another id than {job}"
        started = {start.job for start in starts}
        missing = [job for job in self.with_fate(Fate.DONE, Fate.DEAD) if job.name not in started]
        assert not missing, f"finished without a start: {missing}"

    def check_results(self, results: list[str]) -> None:
        expected = collections.Counter(job.name for job in self.with_fate(Fate.DONE) if job.action != "ack")
        actual = collections.Counter(results)
        assert actual == expected, f"{self.application.name}: missing results {expected - actual}, surplus results {actual - expected}"

    def counts(self) -> dict[str, int]:
        return {"leased": 0} | {fate.value: len(self.with_fate(fate)) for fate in (Fate.WAITING, Fate.SCHEDULED, Fate.DEAD)}

    def totals(self) -> dict[str, int]:
        return {
            "acknowledged": len(self.with_fate(Fate.DONE)),
            "cancelled": len(self.with_fate(Fate.CANCELLED, Fate.INTERRUPTED)),
            "discarded": len(self.with_fate(Fate.DISCARDED)),
            "dead_lettered": sum(job.has_letter for job in self.jobs.values()),
            "expired": 0,
        }

    def _add(self, job: Job, delay_ms: int) -> Any:
        return self.application.call("add", record(job, None, True), delay_ms, job.once, 0 if job.ends_key else HOUR_MS)

    def _wait_for_state(self, job: Job, state: str) -> None:
        try:
            self.wait_for(f"state {state} of {job}", lambda: self.state(job) == state)
        except AssertionError as error:
            error.add_note(f"its state is {self.state(job)}")
            raise

    def _create(self, action: str, delay_ms: int) -> Job:
        name = f"{action}-{len(self.jobs)}"
        gate = self.application.cluster.folder / f"{self.application.name}-{name}.gate"
        gate.touch()
        fate = Fate.SCHEDULED if delay_ms >= HOUR_MS else Fate.DEAD if action == "reject" else Fate.DONE
        self.jobs[name] = Job(name, action, gate, fate, now_ms() + delay_ms, has_letter=action == "reject" and self.has_letters)
        return self.jobs[name]


def record(job: Job, deliver_at: int | None, has_key: bool) -> dict[str, Any]:
    value = {"name": job.name, "action": job.action, "gate": str(job.gate)}
    return {"key": job.name if has_key else None, "value": value, "deliver_at": deliver_at}
