"""What the reports say about losses."""

import contextlib
import dataclasses
import datetime
import math
import pathlib
import re
import time

from clients import Record


@dataclasses.dataclass(frozen=True)
class Statement:
    """Clusters that existed at `stated` may lose what they acknowledged from `since` on, up to `records_max`."""

    since: float
    stated: float
    records_max: float = math.inf
    # A count of later objects, or the name of a successor, says nothing about records in other buckets.
    bucket: pathlib.Path | None = None
    # The values in the counted bucket. Those of a promoted standby were acknowledged in the bucket of its primary.
    stored: frozenset[str] = frozenset()

    def covers(self, record: Record) -> bool:
        is_in_bucket = self.bucket in (None, record.bucket) or record.value in self.stored
        return record.acknowledged >= self.since and record.cluster_created < self.stated and is_in_bucket


def moment(words: str, text: str) -> float | None:
    """The time that follows the words, in seconds since the epoch."""
    found = re.search(rf"{words} (\d{{4}}-[\dT:.-]+Z)", text)
    return datetime.datetime.fromisoformat(found[1]).timestamp() if found else None


def statements_in(text: str, bucket: pathlib.Path) -> list[Statement]:
    """Reads a standby's status, or the report of a restore or promotion. A planned promotion states no loss.

    The statement about the cluster itself comes first. One about its successor does not excuse a wrong count of its own records.
    """
    now, found = time.time(), []
    if since := moment("everything up to", text) or moment("former primary acknowledged after", text):
        found.append(Statement(since, now))
    elif (since := moment("written at", text)) and (counts := re.findall(r"at most (\d+) records", text)):
        found.append(Statement(since, now, sum(map(int, counts)), bucket, stored_values(bucket)))
    if (successor := re.search(r"its successor in file://(\S+) .*", text)) and (since := moment("acknowledged after", successor[0])):
        found.append(Statement(since, now, bucket=pathlib.Path(successor[1])))
    return found


def stored_values(bucket: pathlib.Path) -> frozenset[str]:
    values: set[str] = set()
    for segment in bucket.glob("*/segments/*/*"):
        # A running cluster deletes the objects that it has merged.
        with contextlib.suppress(FileNotFoundError):
            values.update(re.findall(r"record-\d{5}", segment.read_text("latin-1")))
    return frozenset(values)


def last_entry(text: str) -> int | None:
    """The index of the last log entry in the report of a restore or promotion."""
    found = re.search(r"(?m)^  last entry +(\d+)", text)
    return int(found[1]) if found else None


def unexplained(lost: list[Record], statements: list[Statement]) -> list[Record]:
    """A statement that understates the number of records explains none of them."""
    for statement in sorted(statements, key=lambda statement: (statement.records_max != math.inf, -statement.since)):
        if sum(map(statement.covers, lost)) <= statement.records_max:
            lost = [record for record in lost if not statement.covers(record)]
    return lost
