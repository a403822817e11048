"""Numbers the combinations of a procedure, a step and a mistake."""

import dataclasses
import functools
import random

from mistakes import Mistake, mistakes_at, promotion_mistakes
from procedures import PROCEDURES, Procedure
from steps import Step


@dataclasses.dataclass(frozen=True)
class Case:
    procedure: Procedure
    # Both are missing if the procedure runs without a mistake.
    step: Step | None
    mistake: Mistake | None
    round: int

    def __str__(self) -> str:
        return " / ".join([self.procedure.name, self.step.name if self.step else "-", self.mistake.name if self.mistake else "no mistake"])

    def chance(self) -> random.Random:
        """Depends on names, so that a new step changes the numbers of other cases, but not their details."""
        return random.Random(f"{self} {self.round}")


@functools.cache
def cases(round_number: int = 0) -> list[Case]:
    """Each round has every mistake at every step, with other details."""
    found = [Case(procedure, None, None, round_number) for procedure in PROCEDURES]
    for procedure in PROCEDURES:
        for index, step in enumerate(procedure.steps):
            chance = random.Random(f"{procedure.name} {step.name} {round_number}")
            mistakes = mistakes_at(step, procedure.history + procedure.steps[:index], procedure.steps[index + 1 :], chance)
            found += [Case(procedure, step, mistake, round_number) for mistake in mistakes]
    for procedure in PROCEDURES:
        for step in procedure.steps:
            chance = random.Random(f"{procedure.name} {step.name} {round_number}")
            found += [Case(procedure, step, mistake, round_number) for mistake in promotion_mistakes(step, chance)]
    return found


def case_of(seed: int) -> Case:
    round_number, index = divmod(seed, len(cases()))
    return cases(round_number)[index]
