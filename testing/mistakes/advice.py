"""Turns the messages of a failed command into remedies. If a message gets new wording, this is the place to teach it to the operator."""

import dataclasses
import re
from collections.abc import Iterator

import steps
from clients import GRACE_SECONDS
from procedures import Procedure
from steps import Command, Step, Value

# Commands that a message names in backticks, with their flags, unless it only says what they do.
QUOTED = r"`(?:carnax-metadata-node )?(standby (?:follow|promote|cancel|fence)|restore)((?: --[a-z-]+)*)`(?! fences)"
# The follower is not restarted for a problem that it reports itself.
STALE = r"(?s)\A(?!.*\nproblem ).*\n(reported) "
# The site of the standby for which a bucket is fenced. A cancellation then has that bucket as --primary, whatever the procedure says.
SUCCESSOR = r"fenced for the standby in file://\S*/([a-z]+)[^/\s]*, .* with this bucket as --primary"
# By option: the words that ask for an empty folder or bucket.
RENEWALS = {"--dir": "new folder|into a new one|wipe the disk|with an empty one", "--into": "new bucket", "--object-store": "(new|empty) prefix"}


@dataclasses.dataclass(frozen=True)
class Remedy:
    """The operator does the parts in this order."""

    reason: str
    pause_seconds: float = 0.0
    # Becomes a new, empty folder or bucket.
    renewed: Value | None = None
    puts_object_back: bool = False
    before: tuple[Step, ...] = ()
    # Takes the place of the failed step; none if nothing is left to do.
    retry: Step | None = None


@dataclasses.dataclass(frozen=True)
class Failure:
    procedure: Procedure
    typed: Step
    # As the manual gives it.
    meant: Step
    text: str
    damaged_key: str | None

    def bucket_site(self) -> str:
        """The site of the bucket that the message is about."""
        return self.typed.options.get("--object-store", steps.bucket(self.typed.site)).site


def remedies(failure: Failure) -> list[Remedy]:
    """In the order in which the message gives them. Log lines of the level info give no advice."""
    failure = dataclasses.replace(failure, text=re.sub(r"(?m)^\S+ +INFO (?!.*promoted, stopping).*\n", "", failure.text))
    found = [*corrections(failure), *instructions(failure), *quoted_commands(failure)]
    return [remedy for _, remedy in sorted(found, key=lambda pair: pair[0])]


def corrections(failure: Failure) -> Iterator[tuple[int, Remedy]]:
    """A message that names a wrong option makes the operator compare the command with the manual."""
    for option, value in failure.meant.options.items():
        if value != failure.typed.options.get(option) and option in failure.text:
            # Where a message offers several commands, a forgotten option shows which one was meant.
            position = failure.text.index(option) if option in failure.typed.options else -1
            yield position, Remedy(f"correct {option}", retry=failure.meant)


def instructions(failure: Failure) -> Iterator[tuple[int, Remedy]]:
    step, procedure = failure.typed, failure.procedure
    table = {
        r"nothing is left to do|promoted, stopping": Remedy("nothing is left to do"),
        r"[Ss]top its nodes": Remedy("stop the nodes", before=(steps.stop_node(failure.bucket_site()),), retry=step),
        r"set its cluster setting backup\.heartbeat\.ms": Remedy("set the heartbeat", before=(steps.heartbeat(procedure.primary),), retry=step),
        r"run (it|this one|the promotion) again": Remedy("run it again", retry=step),
        r"wait for the first copy": Remedy("wait", before=(steps.status(step.site),), retry=step),
        r"within delete\.grace\.ms": Remedy("wait for the leader", pause_seconds=2 * GRACE_SECONDS, retry=step),
        STALE: Remedy("start the follower", before=(command(procedure, Command.FOLLOW),), retry=step),
    }
    for option, words in RENEWALS.items():
        if (value := step.options.get(option)) and not value.is_copied and (option != "--object-store" or step.action == Command.FOLLOW):
            is_right = value == failure.meant.options.get(option)
            table[words] = Remedy(f"use a new {option}", renewed=value if is_right else None, retry=step if is_right else failure.meant)
    if failure.damaged_key:
        table[re.escape(failure.damaged_key)] = Remedy("put the object back", puts_object_back=True, retry=step)
    for pattern, remedy in table.items():
        if found := re.search(pattern, failure.text):
            yield found.end(), remedy
    if step.action in (Command.RESTORE, Command.PROMOTE, Command.FOLLOW, Command.CANCEL):
        for found in re.finditer(r"(?:[Aa]dd|[Uu]se|with|and) (--(?:force|skip-missing|discard-tail|drop-inconsistent))", failure.text):
            yield found.start(), Remedy(f"add {found[1]}", retry=step.with_flag(found[1]))


def quoted_commands(failure: Failure) -> Iterator[tuple[int, Remedy]]:
    for found in re.finditer(QUOTED, failure.text):
        advised, flags = command(failure.procedure, Command(found[1])), found[2].split()
        if advised.action == Command.RESTORE:
            source = failure.procedure.primary if "the primary's backup" in failure.text else failure.bucket_site()
            advised = steps.copy(source) if "--into" in flags else advised.with_options({"--object-store": steps.bucket(source)})
        if advised.action == Command.CANCEL and (successor := re.search(SUCCESSOR, failure.text)):
            advised = steps.between(Command.CANCEL, failure.bucket_site(), successor[1])
        for flag in flags:
            advised = advised if flag == "--into" else advised.with_flag(flag)
        is_substitute = advised.action == failure.typed.action or advised.creates_cluster and failure.typed.creates_cluster
        remedy = Remedy(f"run {found[0]}", before=(advised,), retry=None if is_substitute and "--into" not in flags else failure.typed)
        yield found.start(), remedy


def command(procedure: Procedure, action: Command) -> Step:
    """The command with the arguments of the procedure."""
    for step in procedure.steps:
        if step.action == action and "--into" not in step.options and "--dry-run" not in step.flags:
            return step
    nodes = [step for step in procedure.history + procedure.steps if step.action == Command.NODE and step.site == procedure.goal]
    if action == Command.RESTORE:
        return steps.restore(procedure.goal, nodes[-1].options["--dir"].number)
    if action == Command.PROMOTE:
        return steps.promote(procedure.primary, procedure.standby, 1)
    return steps.between(action, procedure.primary, procedure.standby)
