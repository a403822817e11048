"""The mistakes. Each transforms any step to which it applies, and knows nothing about faults of the product."""

import dataclasses
import itertools
import random
import signal
from collections.abc import Iterator

from damage import OBJECT_KINDS, Damage
from procedures import PROCEDURES
from steps import CLIENT_COMMANDS, Command, Event, Kind, Step, Value

# Without any other option, a command does not start, or uses a default address outside the test.
OPTIONAL = ["--into"]
# A command is interrupted after one of these lines of its output.
EARLY_LINES, LATE_LINES = [1, 2], [3, 4]
LONG_COMMANDS = {Command.FOLLOW, Command.PROMOTE, Command.RESTORE}
BUCKET_COMMANDS = LONG_COMMANDS | {Command.STATUS, Command.CANCEL, Command.FENCE}


@dataclasses.dataclass(frozen=True)
class Mistake:
    name: str
    # What the operator types instead of the step.
    typed: Step | None = None
    is_skipped: bool = False
    interrupted_after_line: int | None = None
    interrupted_by: signal.Signals = signal.SIGINT
    # The step runs again after this many further steps, or after the last.
    repeated_after_steps: int | None = None
    # Happens just before the step.
    damage: Damage | None = None
    # The follower ends before the step, and the applications continue.
    is_follower_dead: bool = False


def mistakes_at(step: Step, earlier: list[Step], later: list[Step], chance: random.Random) -> Iterator[Mistake]:
    """`chance` chooses details. It does not change the number of mistakes."""
    if isinstance(step.action, Event):
        return
    yield from wrong_values(step, earlier)
    yield from wrong_flags(step)
    yield from wrong_order(step, later, chance)
    yield from damaged_objects(step, earlier, chance)


def promotion_mistakes(step: Step, chance: random.Random) -> Iterator[Mistake]:
    """A promotion cleans up after Ctrl-C, and relies on a follower. These mistakes take that away."""
    if step.action != Command.PROMOTE:
        return
    for line in map(chance.choice, [EARLY_LINES, LATE_LINES]):
        yield Mistake(f"killed after line {line}", interrupted_after_line=line, interrupted_by=signal.SIGKILL)
    if "--force" not in step.flags:
        yield Mistake("dead follower", step, is_follower_dead=True)
        yield Mistake("dead follower and outdated --force", step.with_flag("--force"), is_follower_dead=True)


def wrong_values(step: Step, earlier: list[Step]) -> Iterator[Mistake]:
    for (first, one), (second, other) in itertools.combinations(step.options.items(), 2):
        if one.kind == other.kind:
            yield Mistake(f"swapped {first} and {second}", step.with_options({first: other, second: one}))
            yield Mistake(f"repeated {first} as {second}", step.with_options({second: one}))
            yield Mistake(f"repeated {second} as {first}", step.with_options({first: other}))
    for option, value in step.options.items():
        # A machine can listen only at its own address.
        if (step.action, option) != (Command.NODE, "--node-listen") and (outdated := previous(value, step, earlier)):
            yield Mistake(f"outdated {option}", step.with_options({option: outdated}))


def previous(value: Value, step: Step, earlier: list[Step]) -> Value | None:
    """The last other value of the same kind that the operator has used. Folders belong to one machine."""
    for old in [old for former in reversed(earlier) for old in former.options.values()]:
        if old.kind == value.kind and old not in step.options.values() and (value.kind != Kind.FOLDER or old.site == value.site):
            return dataclasses.replace(old, is_copied=False)
    return None


def wrong_flags(step: Step) -> Iterator[Mistake]:
    """Forgets a flag, or keeps one that the same command has in another procedure."""
    if step.action in CLIENT_COMMANDS:
        return
    for name in [*step.flags, *(option for option in OPTIONAL if option in step.options)]:
        yield Mistake(f"skipped {name}", step.without(name))
    known = {flag for procedure in PROCEDURES for other in procedure.steps if other.action == step.action for flag in other.flags}
    for flag in sorted(known - set(step.flags)):
        yield Mistake(f"outdated {flag}", step.with_flag(flag))


def wrong_order(step: Step, later: list[Step], chance: random.Random) -> Iterator[Mistake]:
    yield Mistake("skipped", is_skipped=True)
    # The operating system refuses a second server at one address, and the other commands change nothing the second time.
    if step.action in BUCKET_COMMANDS - {Command.STATUS}:
        steps = chance.choice([0, len(later)])
        yield Mistake("repeated at the end" if steps else "repeated at once", repeated_after_steps=steps)
    ranges = [EARLY_LINES, LATE_LINES] if step.action in LONG_COMMANDS else [EARLY_LINES] if step.action == Command.NODE else []
    for line in map(chance.choice, ranges):
        yield Mistake(f"interrupted after line {line}", interrupted_after_line=line)


def damaged_objects(step: Step, earlier: list[Step], chance: random.Random) -> Iterator[Mistake]:
    """Damages each bucket that the step reads."""
    if step.action not in BUCKET_COMMANDS:
        return
    filled = {former.options.get("--object-store") for former in earlier}
    is_failed = {former.site: former.action == Event.REGION_FAILS for former in earlier if former.action.startswith("region")}
    for value in step.options.values():
        if value in filled and not is_failed.get(value.site):
            for is_truncated, kind in zip([False, True], chance.sample(OBJECT_KINDS, 2), strict=True):
                yield Mistake(f"{'truncated' if is_truncated else 'missing'} {kind} in {value}", damage=Damage(value, kind, is_truncated))
