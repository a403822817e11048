"""Runs a command, and waits until the operator can tell whether it has worked."""

import contextlib
import dataclasses
import re
import signal
import subprocess
import time
from collections.abc import Callable

from harness.waiting import DEADLINE_SECONDS
from interruption import interrupt
from statements import moment
from steps import SERVICES, Command, Step, status
from world import Program, World

# How long the operator waits for a server or a status that says nothing is wrong.
SILENT_SECONDS = 40.0
# How long the operator waits for a complaint to go away.
COMPLAINT_SECONDS = 3.0
POLL_SECONDS = 0.1


@dataclasses.dataclass(frozen=True)
class Outcome:
    program: Program
    has_worked: bool
    text: str

    def reason(self) -> str:
        """The line about a cluster's health, or the last that is not a log line of the level info."""
        lines = [line.strip() for line in self.text.splitlines() if line.strip()]
        if self.text.startswith("health "):
            return lines[0]
        return ([line for line in lines if " INFO " not in line] or lines or ["no output"])[-1]


def run(world: World, step: Step, meanwhile: Callable[[], object] | None = None) -> Outcome:
    if step.action in SERVICES:
        outcome = start(world, step)
    elif step.action == Command.STATUS:
        outcome = watch_standby(world, step)
    elif step.action == Command.HEALTH:
        outcome = watch_health(world, step)
    else:
        outcome = execute(world, step, meanwhile)
    record(world, outcome, "" if outcome.has_worked else f"failed, exit code {outcome.program.exit_code()}")
    return outcome


def run_interrupted(world: World, step: Step, line: int, sent: signal.Signals, command: Command | None = None) -> Outcome:
    """A command that has printed its report is complete, whatever its exit code."""
    program = world.prepare(step, command)
    interrupt(program.server, line, sent)
    text = program.output()
    has_failed = "--dry-run" in step.flags and "\n  incomplete " in text
    outcome = Outcome(program, "\n  lost " in text and not has_failed, text)
    record(world, outcome, f"complete before {sent.name}" if outcome.has_worked else sent.name)
    return outcome


def record(world: World, outcome: Outcome, remark: str) -> None:
    server = outcome.program.server
    world.note(f"{outcome.program.step.site}$ {server.program.name} {' '.join(server.arguments)}{f'  # {remark}' if remark else ''}")
    lines = [re.sub(r"^\S+Z +", "", line) for line in outcome.text.splitlines() if line]
    shown = [line for line in lines if not line.startswith("INFO")] or (lines[-2:] if remark else [])
    world.note("\n".join(f"    {line}" for line in shown))


def execute(world: World, step: Step, meanwhile: Callable[[], object] | None = None) -> Outcome:
    """Calls `meanwhile` repeatedly, with pauses that grow, so that a long wait stays cheap."""
    program, began = world.prepare(step), time.monotonic()
    program.server.start()
    while program.is_running():
        elapsed = time.monotonic() - began
        assert elapsed < DEADLINE_SECONDS, f"{step.name} has not ended within {DEADLINE_SECONDS:.0f} s"
        if meanwhile:
            meanwhile()
        with contextlib.suppress(subprocess.TimeoutExpired):
            assert program.server.process is not None
            program.server.process.wait(POLL_SECONDS + elapsed / 4)
    return Outcome(program, program.exit_code() == 0, program.output())


def watch(look: Callable[[], Outcome], complains: Callable[[Outcome], bool], is_final: Callable[[Outcome], bool]) -> Outcome:
    """Looks until the outcome is good or final, or the operator's patience ends."""
    began = last_calm = time.monotonic()
    while True:
        outcome, now = look(), time.monotonic()
        if not complains(outcome):
            last_calm = now
        if outcome.has_worked or is_final(outcome) or now > min(last_calm + COMPLAINT_SECONDS, began + SILENT_SECONDS):
            return outcome
        time.sleep(POLL_SECONDS + (now - began) / 10)


def start(world: World, step: Step) -> Outcome:
    """A service that does not get ready is stopped again. A follower is ready when the standby has everything."""
    if step.action != Command.FOLLOW:
        world.kill(step.site, Command(step.action))
    program, began = world.prepare(step), time.time()
    program.server.start()

    def look() -> Outcome:
        if step.action != Command.FOLLOW:
            return Outcome(program, program.is_ready(), program.output())
        question = status(step.site).with_options({"--object-store": step.options["--object-store"]})
        is_ready = re.search(r": following\b", program.output()) is not None and is_current(execute(world, question), began)
        return Outcome(program, is_ready and program.is_running(), program.output())

    def complains(outcome: Outcome) -> bool:
        return re.search(r" (WARN|ERROR) |waiting|waits to join", outcome.text) is not None

    outcome = watch(look, complains, lambda _: not program.is_running())
    if not outcome.has_worked:
        program.server.kill()
    return Outcome(program, outcome.has_worked, program.output())


def is_current(outcome: Outcome, since: float) -> bool:
    """Without heartbeats, the standby of an idle primary cannot become more current."""
    return is_green(outcome) and (moment(r"everything up to", outcome.text) or 0) >= since or "\nheartbeat   off" in outcome.text


def is_green(outcome: Outcome) -> bool:
    """Whether `standby status` says that the standby is in order."""
    return outcome.has_worked and outcome.text.startswith("phase       following") and "\nproblem " not in outcome.text


def watch_standby(world: World, step: Step) -> Outcome:
    began = time.time()

    def look() -> Outcome:
        outcome = execute(world, step)
        return dataclasses.replace(outcome, has_worked=is_current(outcome, began) and "\nheartbeat   off" not in outcome.text)

    def is_final(outcome: Outcome) -> bool:
        followed = [follower.values["--object-store"] for follower in world.running(Command.FOLLOW)]
        return outcome.program.values["--object-store"] not in followed

    return watch(look, lambda outcome: re.search(r"(?m)^(problem |heartbeat |Error|phase +promot)", outcome.text) is not None, is_final)


def watch_health(world: World, step: Step) -> Outcome:
    def look() -> Outcome:
        outcome = execute(world, step)
        return dataclasses.replace(outcome, has_worked=re.match(r"health +good", outcome.text) is not None)

    return watch(look, lambda outcome: "`" in outcome.text or outcome.program.exit_code() != 0, lambda _: False)
