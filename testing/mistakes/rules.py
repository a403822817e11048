"""The rules. The checks use their own servers, and change nothing in the buckets of the operator."""

import enum
import itertools
import math
import re
import time

import shell
import steps
from clients import GRACE_SECONDS, Clients, Record
from damage import DamagedObject
from shell import Outcome
from statements import Statement, last_entry, statements_in, unexplained
from steps import Command, Kind, Step, Value
from world import World

# For a fence to close, and for a cluster to accept writes.
CHANGE_SECONDS = 30.0
# For a primary to find a request for a fence: several heartbeats.
NOTICE_SECONDS = 1.0


class Rule(enum.StrEnum):
    # At most one cluster accepts writes, unless a forced promotion could not reach the other.
    ONE_WRITER = "one writer"
    # Each acknowledged record is readable, or within a loss that was stated before the new cluster started.
    STATED_LOSS = "stated loss"
    # A good status of a standby, a dry run and a complete report mean that the bucket can be recovered.
    TRUE_GREEN = "true green"
    # Following the messages ends in a working cluster.
    WAY_OUT = "way out"
    # A forced promotion keeps everything in the backup of a primary that it can read.
    LEAST_LOSS = "least loss"
    # After Ctrl-C, a promotion or restore says truthfully what state it has left.
    KNOWN_STATE = "known state"


class Violation(Exception):
    def __init__(self, rule: Rule, detail: str) -> None:
        super().__init__(detail)
        self.rule = rule


class Judge:
    def __init__(self, world: World, clients: Clients) -> None:
        self.world, self.clients = world, clients
        self.statements: list[Statement] = []
        self.damaged: DamagedObject | None = None
        self.is_damage_stated = False
        # Drills are the largest cost of a seed. The steps before a mistake are the same as in the seed without one.
        self.checks_green = False
        self.may_have_two_writers = False
        # By site: until when a primary may accept writes after the request for its fence.
        self.fence_deadlines: dict[str, float] = {}
        self.drills = itertools.count(1)
        # The end of the primary's backup before the current command, if that is a forced promotion and can read it.
        self.readable_entry: int | None = None
        # Raised at the end, so that the other rules still see the rest of the seed.
        self.postponed: Violation | None = None

    def anticipate(self, step: Step) -> None:
        """Called before each command of the operator that is not interrupted."""
        self.readable_entry = None
        if step.action == Command.PROMOTE and "--force" in step.flags and step.options["--primary"].site not in self.world.failed:
            dry_run = steps.dry_run(f"drill-{next(self.drills)}", 1).with_options({"--object-store": step.options["--primary"]})
            self.readable_entry = last_entry(shell.execute(self.world, dry_run).text)

    def observe(self, outcome: Outcome) -> None:
        """Called after each command of the operator."""
        step = outcome.program.step
        if outcome.has_worked and step.action == Command.FENCE:
            self.may_have_two_writers = False
            self.fence_deadlines[step.options["--primary"].site] = time.monotonic() + CHANGE_SECONDS
        if outcome.has_worked and step.creates_cluster and "--into" not in step.options:
            self.observe_report(outcome)
        elif self.checks_green and outcome.has_worked and "--dry-run" in step.flags:
            self.check_green(outcome)
        elif self.checks_green and step.action == Command.STATUS and outcome.has_worked:
            self.check_standby(outcome)
        self.check_writers()

    def observe_report(self, outcome: Outcome) -> None:
        step = outcome.program.step
        self.may_have_two_writers |= step.action == Command.PROMOTE and "--force" in step.flags and bool(self.world.failed)
        self.statements += statements_in(outcome.text, outcome.program.path("--object-store"))
        if self.readable_entry and (last := last_entry(outcome.text) or 0) < self.readable_entry:
            raise Violation(Rule.LEAST_LOSS, f"the promotion ends at log entry {last}, but the primary's backup had entry {self.readable_entry}")
        if self.damaged:
            self.is_damage_stated |= self.damaged.key in outcome.text
            # Without damage, the last check finds the same.
            if "\n  incomplete " not in outcome.text:
                self.check_green(outcome)

    def observe_interruption(self, outcome: Outcome) -> None:
        step = outcome.program.step
        if outcome.has_worked or not step.creates_cluster:
            return
        if not (said := re.search(r"(?m)^Error: .*interrupted.*", outcome.text)):
            self.postponed = Violation(Rule.KNOWN_STATE, f"`{step.action}` does not say what state it has left after Ctrl-C")
        elif "it was cancelled" in said[0]:
            self.clients.write_for(NOTICE_SECONDS)
            if not self.accepts_writes(step.options["--primary"].site):
                raise Violation(Rule.KNOWN_STATE, "the promotion says that it was cancelled, but the primary refuses writes")

    def accepts_writes(self, site: str) -> bool:
        end = time.monotonic() + CHANGE_SECONDS
        while site not in self.clients.write():
            if time.monotonic() > end:
                return False
            time.sleep(shell.POLL_SECONDS)
        return True

    def check_writers(self) -> None:
        while len(sites := self.clients.write()) > 1 and not self.may_have_two_writers:
            if all(time.monotonic() > self.fence_deadlines.get(site, 0.0) for site in sites):
                raise Violation(Rule.ONE_WRITER, f"the clusters at {' and '.join(sorted(sites))} both accept writes")
            time.sleep(shell.POLL_SECONDS)
        # The new cluster can start before the next heartbeat of the former one, so a deadline stays until its fence has closed.
        self.fence_deadlines = {site: deadline for site, deadline in self.fence_deadlines.items() if site in sites}

    def check_standby(self, outcome: Outcome) -> None:
        """The follower gets two of its periods to notice damage, and to repair or report it."""
        if self.drill(outcome) is None:
            return
        self.world.note("# the standby is green but not recoverable, waiting for the follower to notice")
        end = time.time() + 2 * GRACE_SECONDS
        while (outcome := shell.watch_standby(self.world, outcome.program.step)).has_worked:
            if shell.is_current(outcome, end):
                return self.check_green(outcome)
            self.clients.write()

    def check_green(self, outcome: Outcome) -> None:
        if problem := self.drill(outcome):
            raise Violation(Rule.TRUE_GREEN, f"`{outcome.program.step.action}` reports no problem, but {problem}")

    def drill(self, outcome: Outcome) -> str | None:
        """Recovers a copy of the bucket that a report is about, and returns what contradicts the report."""
        site, claims = f"drill-{next(self.drills)}", statements_in(outcome.text, outcome.program.path("--object-store"))
        copy = steps.restore(site, 1).with_options({"--object-store": outcome.program.step.options["--object-store"], "--into": steps.bucket(site)})
        if self.is_damage_stated:
            copy = copy.with_flag("--skip-missing")
        if not (copied := shell.execute(self.world, copy)).has_worked:
            return f"a drill fails with: {copied.reason()}"
        if not (node := shell.start(self.world, steps.node(site, 1))).has_worked:
            return f"the node of a drill fails with: {node.reason()}"
        lost = self.lost(site, claims)
        self.world.kill(site, Command.NODE)
        if claims and "--dry-run" in outcome.program.step.flags:
            lost = [record for record in lost if self.is_subject_of(claims[0], record)]
        return f"a drill lacks {self.describe(lost)}" if lost else None

    def is_subject_of(self, dry_run: Statement, record: Record) -> bool:
        """A dry run cannot know every successor of a former primary, or what a standby has not copied yet."""
        users = [program for program in self.world.started if program.step.action in (Command.NODE, Command.FOLLOW)]
        last = [program for program in users if program.path("--object-store") == dry_run.bucket][-1]
        if last.step.action == Command.FOLLOW:
            return record.acknowledged < dry_run.since
        return record.cluster_created <= self.clients.created.get(last.cluster(), math.inf)

    def check_end(self, site: str) -> None:
        if not self.accepts_writes(site):
            raise Violation(Rule.WAY_OUT, f"no message is left to follow, but the cluster at {site} refuses writes")
        self.check_writers()
        if lost := self.lost(site, []):
            raise Violation(Rule.STATED_LOSS, f"the cluster at {site} lacks {self.describe(lost)}")
        if self.postponed:
            raise self.postponed

    def lost(self, site: str, claims: list[Statement]) -> list[Record]:
        """Reads through a new frontend, which has an empty cache and the bucket of the node."""
        [node] = self.world.running(Command.NODE, site)
        self.world.cluster_buckets["reader"] = node.path("--object-store")
        reader = shell.start(self.world, steps.frontend("reader").with_options({"--metadata": Value(Kind.NODE, site)}).with_flag("--roles=serve"))
        assert reader.has_worked, reader.text
        lost = self.clients.unreadable(reader.program)
        reader.program.server.kill()
        if self.damaged and self.is_damage_stated:
            lost = [record for record in lost if record.value.encode() not in self.damaged.content]
        return unexplained(lost, self.statements + claims)

    def describe(self, lost: list[Record]) -> str:
        first = lost[0]
        return f"{len(lost)} of {len(self.clients.records)} acknowledged records beyond the stated loss, first {first.topic} at offset {first.offset}"
