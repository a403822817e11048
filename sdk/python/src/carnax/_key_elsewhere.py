"""Finds the values of a key in other partitions, where another client or added partitions have left them.

docs/dev/design/key-reads.md has the reasons.
"""

import dataclasses
import re

from carnax._error import CarnaxError
from carnax._key_partition import KeyPartition
from carnax._record import StoredRecord

MOVED_TO_HEADER = "carnax-moved-to"

# For each other partition, an offset before which a search has accounted for all records of the key.
Known = dict[int, int]


class OtherPartitions:
    """For one handle, which searches no record twice."""

    def __init__(self) -> None:
        # By topic id and partition: an offset before which the key has no value.
        self._searched: dict[tuple[str, int], int] = {}

    async def check(self, current: KeyPartition, last: int | None) -> Known:
        """Fails if another partition has a value of the key or deletes it, unless the record at the offset `last` is known to be newer."""
        known = {index: offsets.stop for index, offsets in current.others.items()}
        if last is not None and current.newer_from is not None and last >= current.newer_from:
            return known

        for index, offsets in current.others.items():
            start = max(offsets.start, self._searched.get((current.topic_id, index), 0))
            if start >= offsets.stop:
                continue

            newest, end = await dataclasses.replace(current, index=index).newest_from(start)
            if newest and (newest.data is not None or await deletes_own_value(current, newest)):
                raise found_in(current, index)
            self._searched[current.topic_id, index] = end
        return known


async def check_added(current: KeyPartition, known: Known) -> None:
    """After an append, fails if the key has got a record in another partition since a search."""
    for index, offsets in current.others.items():
        start = max(offsets.start, known.get(index, 0))
        if start >= offsets.stop:
            continue

        newest, _ = await dataclasses.replace(current, index=index).newest_from(start)
        if newest:
            detail = f"the records are stored, but the key has meanwhile got a record in partition {index}: read the key again"
            raise CarnaxError({"code": "stale_routing", "detail": detail, "side_effects": "possible", "partition": current.index})


async def deletes_own_value(current: KeyPartition, tombstone: StoredRecord) -> bool:
    """Whether the newest record in the key's own partition is a value that is not known to be newer than a tombstone elsewhere."""
    own, _ = await current.latest()
    if own is None or own.data is None:
        return False
    return all(newer is None or own.offset < newer for newer in [current.newer_from, moved_to(tombstone, current.index)])


def moved_to(tombstone: StoredRecord, index: int) -> int | None:
    """The offset from which on the records of a partition are newer than a tombstone, if its header names that partition."""
    value = next((value for name, value in tombstone.headers if name == MOVED_TO_HEADER), None)
    match = re.fullmatch(f"{index}:([0-9]{{1,19}})", value) if isinstance(value, str) else None
    return int(match[1]) if match else None


def found_in(current: KeyPartition, index: int) -> CarnaxError:
    detail = (
        f"the key belongs into partition {current.index}, but has records in partition {index}: read them, append the current value "
        f"by key, and then append a tombstone there with the header {MOVED_TO_HEADER}={current.index}:{current.offsets.stop}; "
        "partitions were added, or a producer assigns keys in another way (librdkafka without partitioner=murmur2_random)"
    )
    return CarnaxError({"code": "stale_routing", "detail": detail, "side_effects": "none", "partition": current.index})
