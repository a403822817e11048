"""Runs one seed."""

import dataclasses
import os
import pathlib
import shutil
import signal
import tempfile
import time
import traceback

import shell
import steps
from cases import Case, case_of
from clients import Clients
from damage import inflict
from harness.waiting import wait_for
from mistakes import Mistake
from rules import Judge, Violation
from steps import Command, Event, Step
from tired_operator import Operator
from world import World

# Takes the place of a rule if the test itself has failed.
TEST_ERROR = "error of the test"
# The line in which a planned promotion logs its request to the primary.
FENCE_REQUESTED_LINE = 3
# How long the applications write without a follower: several intervals of the backup.
BACKLOG_SECONDS = 1.0


@dataclasses.dataclass(frozen=True)
class Result:
    seed: int
    # None if the seed has passed.
    broken_rule: str | None
    detail: str
    transcript: list[str]
    # Has the buckets, folders and logs. The caller removes it.
    folder: pathlib.Path
    seconds: float
    cpu_seconds: float

    def remove_folder(self) -> None:
        shutil.rmtree(self.folder)


def run_seed(programs: pathlib.Path, seed: int) -> Result:
    """Must run in the main thread of a process, so that its servers end with that process."""
    began, cpu_before = time.monotonic(), sum(os.times()[:4])
    world = World(programs, pathlib.Path(tempfile.mkdtemp(prefix=f"carnax-mistakes-{seed}-")))
    rule, detail = None, ""
    try:
        Trial(case_of(seed), world).run()
    except Violation as violation:
        rule, detail = str(violation.rule), str(violation).replace(f"{world.folder}/", "")
    except Exception:
        rule, detail = TEST_ERROR, traceback.format_exc()
    finally:
        world.close()
    return Result(seed, rule, detail, world.transcript, world.folder, time.monotonic() - began, sum(os.times()[:4]) - cpu_before)


class Trial:
    def __init__(self, case: Case, world: World) -> None:
        self.case, self.world, self.chance = case, world, case.chance()
        # The number of appends depends on timing, so they must not use up the numbers that choose the damage.
        self.clients = Clients(world, case.chance())
        self.judge = Judge(world, self.clients)
        self.operator = Operator(case.procedure, world, self.judge)

    def run(self) -> None:
        procedure, mistake = self.case.procedure, self.case.mistake
        for step in procedure.history:
            self.do(step)
        assert not self.operator.tried, "a step before the procedure has failed"

        self.world.note(f"# the procedure {procedure.name} begins")
        self.judge.checks_green = mistake is None
        position = procedure.steps.index(self.case.step) if self.case.step else None
        for index, step in enumerate(procedure.steps):
            if mistake and index == position:
                self.do_wrong(step, mistake)
            else:
                self.do(step)
            if mistake and position is not None and index - position == mistake.repeated_after_steps:
                self.world.note(f"# mistake: the step {procedure.steps[position].name} again")
                self.operator.pursue(procedure.steps[position], procedure.steps[position])

        for step in [steps.health(procedure.goal), steps.verify(procedure.goal)]:
            self.do(step)
        self.judge.check_end(procedure.goal)
        assert mistake or not self.operator.tried, "a step has failed without a mistake"

    def do(self, step: Step) -> None:
        if isinstance(step.action, Event):
            self.happen(step, step.action)
        else:
            self.operator.complete(step, step)

    def do_wrong(self, step: Step, mistake: Mistake) -> None:
        self.judge.checks_green = True
        if mistake.repeated_after_steps is not None:
            return self.do(step)
        self.world.note(f"# mistake at the step {step.name}: {mistake.name}")
        if mistake.damage:
            values = [record.value for record in self.clients.records]
            self.judge.damaged = damaged = inflict(mistake.damage, self.world.path(mistake.damage.bucket), values, self.chance)
            self.world.note(f"# {damaged.key} has {len(damaged.remains or b'')} of {len(damaged.content)} bytes")
            return self.do(step)

        self.operator.undone = step
        if mistake.is_follower_dead:
            self.world.kill(step.site, Command.FOLLOW)
            self.clients.write_for(BACKLOG_SECONDS)
        if mistake.interrupted_after_line:
            outcome = shell.run_interrupted(self.world, step, mistake.interrupted_after_line, mistake.interrupted_by)
            if mistake.interrupted_by != signal.SIGKILL:
                self.judge.observe_interruption(outcome)
            self.operator.take_note(outcome)
        elif mistake.typed:
            self.operator.complete(mistake.typed, step)

    def happen(self, step: Step, event: Event) -> None:
        self.world.note(f"# {step.site}: {event}")
        match event:
            case Event.APPLICATIONS_START:
                self.clients.begin(*self.world.running(Command.FRONTEND, step.site))
            case Event.DISK_FAILS:
                self.clients.write()
                self.world.destroy_disk(step.site)
            case Event.REGION_FAILS:
                self.clients.write()
                self.world.cut_off(step.site)
            case Event.REGION_RETURNS:
                for program in self.world.reconnect(step.site):
                    program.server.wait_until_ready()
                self.judge.check_writers()
            case Event.PROMOTION_IS_KILLED:
                outcome = shell.run_interrupted(self.world, step, FENCE_REQUESTED_LINE, signal.SIGKILL, Command.PROMOTE)
                assert not outcome.has_worked and "fence requested" in outcome.text, outcome.text
                wait_for("fence", lambda: not self.clients.write())
