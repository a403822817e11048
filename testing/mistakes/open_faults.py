"""The faults of the product that this test finds, and that are not fixed yet. The fix of a fault removes its lines."""

import dataclasses
import fnmatch

from cases import Case
from rules import Rule


@dataclasses.dataclass(frozen=True)
class Sighting:
    """Names may have the wildcards of a shell."""

    procedure: str
    step: str
    mistake: str
    rule: Rule
    # The seed also passes in some runs, so a pass does not show that the fault is fixed.
    is_racy: bool = False

    def includes(self, case: Case) -> bool:
        return all(map(fnmatch.fnmatchcase, case.names(), [self.procedure, self.step, self.mistake]))

    def __str__(self) -> str:
        return f"{self.procedure} / {self.step} / {self.mistake}: {self.rule}"


OPEN_FAULTS = {
    "The follower does not notice that its own bucket has lost an object or a part of one.": [
        Sighting("*", "status", "missing *", Rule.TRUE_GREEN),
        Sighting("*", "status", "truncated *", Rule.TRUE_GREEN),
    ],
    "The follower copies a truncated segment, and reports no problem.": [
        Sighting("*", "follow", "truncated segment *", Rule.TRUE_GREEN),
    ],
    "A promotion, restore or dry run reports a complete cluster although a segment is truncated.": [
        Sighting("*", "promote", "truncated segment *", Rule.TRUE_GREEN),
        Sighting("restore*", "*", "truncated segment *", Rule.TRUE_GREEN),
    ],
    "A restore reopens a fenced primary while its successor runs.": [
        Sighting("back-with-tail", "copy", "skipped --into", Rule.ONE_WRITER),
    ],
    "The restore of a fenced primary does not say that the records of its successor are missing.": [
        Sighting("restore-promoted", "restore", "outdated --object-store", Rule.STATED_LOSS),
        Sighting("back-by-force", "follow", "skipped", Rule.STATED_LOSS),
        Sighting("back-by-force", "follow", "swapped *", Rule.STATED_LOSS),
        Sighting("back-by-force", "follow", "interrupted after line [12]", Rule.STATED_LOSS, is_racy=True),
    ],
    "During the first copy of the way back, the old bucket can be neither promoted nor restored.": [
        Sighting("back-by-force", "follow", "interrupted after line [34]", Rule.WAY_OUT),
        Sighting("back-by-force", "follow", "interrupted after line 2", Rule.WAY_OUT, is_racy=True),
    ],
    "A former primary follows a copy of itself as if that were its successor, and the status is good.": [
        Sighting("back-with-tail", "follow", "outdated --primary", Rule.TRUE_GREEN),
    ],
    "If the primary's archive lacks its first object, the standby says that there is no backup, and names no remedy.": [
        Sighting("planned", "*", "missing archive in east", Rule.WAY_OUT, is_racy=True),
        Sighting("planned", "*", "missing snapshot in east", Rule.WAY_OUT, is_racy=True),
    ],
}
