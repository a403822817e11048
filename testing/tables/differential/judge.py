"""Compares a table with its database, and decides which differences Carnax has reported."""

import collections
import time
from dataclasses import dataclass, field
from typing import Any

import duckdb

from deployment import Deployment
from differential import comparison, equality, values
from differential.excuses import Excuse
from differential.relational import Table
from differential.source import NUMBER, Seed
from differential.values import Row
from engines import quoted
from harness.waiting import DEADLINE_SECONDS

# The doubts about single values. They are right in any seed that has such a value.
VALUE_DOUBTS = {"failed_values": equality.is_out_of_range, "invalid_values": equality.destroyed}


@dataclass(frozen=True)
class Difference:
    # None for a whole row.
    column: str | None
    text: str
    surplus: Row | None = None


@dataclass(frozen=True)
class Reading:
    """The rows or the error of a query, and the condition of the table after it. Columns have the names of the source."""

    rows: list[Row] | str
    state: str
    causes: list[Any]
    # The name and the type of each column in the table.
    columns: dict[str, str]
    types: dict[str, str]


@dataclass
class Tally:
    values: int = 0
    comparisons: int = 0
    # The runs of `carnax table compare`, and the differences that they have listed.
    printed: int = 0
    listed: int = 0
    # Seeds by what happened to them.
    outcomes: dict[str, set[int]] = field(default_factory=lambda: collections.defaultdict(set))
    failures: dict[int, list[str]] = field(default_factory=dict)


class Judge:
    def __init__(self, deployment: Deployment) -> None:
        self.deployment, self.tally = deployment, Tally()
        self.known_rows: dict[Seed, list[Row]] = {}
        # A stopped table fails for good.
        deployment.duckdb.connection.execute("SET GLOBAL http_retries = 0")

    def read(self, seed: Seed) -> Reading:
        deadline = time.monotonic() + DEADLINE_SECONDS
        while True:
            rows: list[Row] | str
            try:
                with self.deployment.duckdb.connection.cursor() as cursor:
                    rows = values.rows_of(cursor.execute(f"FROM carnax.topics.{quoted(seed.topic)}").to_arrow_table())
            except duckdb.Error as error:
                rows = str(error)
            description = self.deployment.describe(seed.topic)
            condition = description["condition"]
            # On a busy machine, an export can take longer than a query waits.
            is_late = isinstance(rows, str) and "503" in rows.replace(seed.topic, "") and condition["state"] != "stopped"
            if not is_late or time.monotonic() > deadline:
                break
        fields = {column["name"]: column.get("field", column["name"]) for column in description["columns"]}
        # A column of the source may have the name of this one.
        fields["_key"] = "_key of the record"
        if not isinstance(rows, str):
            rows = [{fields.get(name, name): value for name, value in row.items()} for row in rows]
        causes = [cause | {"column": fields.get(cause["column"], cause["column"])} for cause in condition["causes"]]
        types = {fields[column["name"]]: column["type"] for column in description["columns"]}
        return Reading(rows, condition["state"], causes, {field: name for name, field in fields.items()}, types)

    def check(self, seed: Seed, reading: Reading, phase: str, must_be_complete: bool, allows_value_doubts: bool = True) -> None:
        expected, actual, unseen = seed.rows(), reading.rows, seed.unseen
        self.tally.comparisons += 1
        # The table keeps the values of a column that the source has dropped.
        earlier = {row[NUMBER]: row for row in self.known_rows.get(seed, [])}
        known = self.known_rows[seed] = [earlier.get(row[NUMBER], {}) | row for row in expected]
        problems = []
        for cause in reading.causes:
            name = (cause.get("column") or "").removeprefix("_decoded_key.")
            is_justified = cause["kind"] in VALUE_DOUBTS and any(VALUE_DOUBTS[cause["kind"]](row.get(name)) for row in known)
            self.note(seed, f"reported as {reading.state}: {cause['kind']}{' (out of range)' * is_justified}")
            if name in seed.beyond_limits:
                self.excuse(seed, "reported after a routine migration", seed.beyond_limits[name])
            elif must_be_complete and not (is_justified and allows_value_doubts):
                problems.append(f"needless report: {cause}")
        if isinstance(actual, str):
            problems += [] if reading.state == "stopped" else [f"query failed: {actual}"]
        else:
            doubted = {cause.get("column") for cause in reading.causes if cause["kind"] not in [*VALUE_DOUBTS, "stale_rows"]}
            # It names the generated column, but the following ones are wrong.
            doubted |= {None for cause in reading.causes if cause["kind"] == "shifted_values"}
            has_stale_rows = any(cause["kind"] == "stale_rows" for cause in reading.causes)
            failing = {cause["column"] for cause in reading.causes if cause["kind"] in VALUE_DOUBTS}
            for difference in self.differences(seed, expected, actual, failing):
                surplus = difference.surplus
                if None in doubted or difference.column in doubted or (surplus and has_stale_rows):
                    self.note(seed, "differed where reported")
                elif excuse := unseen.rows or (seed.unseen_delete(surplus) if surplus else unseen.columns.get(difference.column or "")):
                    self.excuse(seed, "differed without an event", excuse)
                elif difference.column in seed.generated:
                    self.excuse(seed, "differed without an event", Excuse.GENERATED_VALUES)
                else:
                    problems.append(difference.text)
        if problems:
            self.fail(seed, phase, problems)

    def check_comparison(self, seed: Table, reading: Reading, phase: str, *options: str, runs: int = 1) -> None:
        """The statements of `carnax table compare` have no excuses."""
        if isinstance(reading.rows, str):
            return
        try:
            result = comparison.execute(self.deployment, seed, *options, runs=runs)
        except duckdb.Error as error:
            return self.fail(seed, f"{phase}, comparison", [f"{error!s:.600}"])
        problems = comparison.Check(seed, seed.rows(), reading.rows, result).problems(list(reading.columns))
        problems += [f"expected {runs} runs: {comparison.printed(entry)}" for entry in result.differences if entry["runs"] != runs]
        self.tally.printed += 1
        self.tally.listed += len(result.differences)
        self.note(seed, f"compared as {result.summary['result']}, while {reading.state}")
        if problems:
            self.fail(seed, f"{phase}, comparison", problems)

    def differences(self, seed: Seed, expected: list[Row], actual: list[Row], failing: set[str]) -> list[Difference]:
        """A value of a failing column may be null if its row has an error."""
        found, numbered = [], collections.defaultdict(list)
        for row in actual:
            numbered[row.get(NUMBER)].append(row)
        for wanted in expected:
            if not (candidates := numbered[wanted[NUMBER]]):
                found.append(Difference(None, f"missing row {wanted[NUMBER]}"))
                continue
            row = candidates.pop(max(range(len(candidates)), key=lambda index: candidates[index]["_offset"]))
            for name, value in wanted.items():
                self.tally.values += 1
                for excuse in equality.destroyed(value):
                    self.excuse(seed, "destroyed by Debezium", excuse)
                # An error has the name that the column had when the row was written.
                names = [name, *seed.former_names.get(name, [])]
                has_failed = name in failing and any(each.replace("\t", "_") in (row["_error"] or "") for each in names)
                if not equality.is_equal(value, row.get(name), name in seed.retyped) and not (has_failed and is_emptied(row.get(name))):
                    text = f"`{name}` of row {wanted[NUMBER]} (offset {row['_offset']}): expected {value!r:.300}, actual {row.get(name)!r:.300}"
                    found.append(Difference(name, f"{text}; _error: {row['_error']!r:.200}" if row["_error"] else text))
        surplus = [row for rows in numbered.values() for row in rows]
        return found + [Difference(None, f"surplus row {row.get(NUMBER)} (offset {row['_offset']})", surplus=row) for row in surplus]

    def note(self, seed: Seed, outcome: str) -> None:
        self.tally.outcomes[outcome].add(seed.number)

    def excuse(self, seed: Seed, outcome: str, excuse: Excuse) -> None:
        self.note(seed, f"{outcome}: {excuse.value}")

    def fail(self, seed: Seed, phase: str, problems: list[str]) -> None:
        self.tally.failures.setdefault(seed.number, []).extend(f"{phase}: {problem}" for problem in problems)


def is_emptied(value: Any) -> bool:
    return value is None or (isinstance(value, list) and None in value)
