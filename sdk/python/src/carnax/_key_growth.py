"""Finds the records of a key that added partitions have left behind. docs/dev/design/key-reads.md has the reasons."""

import base64
import dataclasses
import weakref

from carnax._error import CarnaxError
from carnax._key_partition import KeyPartition
from carnax._partitioner import partition_of
from carnax._reader import FETCH_PARTITIONS_MAX, FETCH_RECORDS_MAX, check_partitions
from carnax._transport import Request, Transport, quoted

SAMPLE_BYTES, SAMPLE_REQUESTS_MAX = 1024 * 1024, 8
CACHED_TOPICS_MAX = 1_000

# By client, and then by topic id and partition count: whether the topic has grown.
samples: weakref.WeakKeyDictionary[Transport, dict[tuple[str, int], bool]] = weakref.WeakKeyDictionary()


async def check_not_moved(empty: KeyPartition) -> None:
    """For a key without records in its partition. Fails if it has some where a lower partition count would put it."""
    transport = empty.transport
    count = len((await transport.send(Request("GET", f"/topics/{quoted(empty.topic)}/offsets?at=earliest")))["offsets"])
    known = samples.setdefault(transport, {})
    if (has_grown := known.get((empty.topic_id, count))) is None:
        if len(known) >= CACHED_TOPICS_MAX:
            known.clear()
        has_grown = known[empty.topic_id, count] = count > 1 and await has_misplaced_keys(empty, count)
    if not has_grown:
        return
    for index in sorted({partition_of(empty.key, former) for former in range(1, count)} - {empty.index}):
        if (await dataclasses.replace(empty, index=index).newest_from(None))[0]:
            detail = f"partitions were added, and the key has moved from partition {index}, which has its records, to {empty.index}"
            raise CarnaxError({"code": "stale_routing", "detail": detail, "side_effects": "none", "partition": empty.index})


async def has_misplaced_keys(empty: KeyPartition, count: int) -> bool:
    """Looks at the oldest records of each partition."""
    unread = list(range(count))
    for _ in range(SAMPLE_REQUESTS_MAX):
        indexes, unread = unread[:FETCH_PARTITIONS_MAX], unread[FETCH_PARTITIONS_MAX:]
        if not indexes:
            break
        positions = [{"topic": empty.topic, "topic_id": empty.topic_id, "partition": index, "at": "earliest"} for index in indexes]
        body = {"partitions": positions, "max_bytes": SAMPLE_BYTES, "max_records": FETCH_RECORDS_MAX}
        response = await empty.transport.send(Request("POST", "/fetch?encoding=base64", body, check=check_partitions))
        for index, result in zip(indexes, response["partitions"], strict=True):
            keys = {record["key"] for record in result.get("records", [])} - {None}
            if any(partition_of(base64.b64decode(key), count) != index for key in keys):
                return True
            if not result.get("records") and not result.get("caught_up"):
                unread.append(index)
    return False
