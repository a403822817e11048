"""Atomic appends."""

import collections
import dataclasses
import math
import urllib.parse
from collections.abc import Iterable, Iterator
from typing import Any

from carnax._duration import Duration, to_seconds
from carnax._idempotency import send_with_new_key, with_key
from carnax._job import job_id
from carnax._leases import TEST_RECEIPT, Message, millis, settling
from carnax._record import Record, encode
from carnax._transport import Request, Transport, present, quoted


@dataclasses.dataclass(frozen=True)
class Condition:
    """What must hold for a partition, also for one that gets no record. Otherwise, the error is `condition_failed`."""

    topic: str
    partition: int
    _: dataclasses.KW_ONLY
    next_offset: int | None = None
    """The offset that the next record of the partition gets."""
    fencing_token: str | None = None
    """The token that was last set with `set_fencing_token`."""


@dataclasses.dataclass(frozen=True)
class AppendedPartition:
    """The records that a partition got."""

    topic: str
    partition: int
    base_offset: int
    count: int


@dataclasses.dataclass(frozen=True)
class AppendResult:
    results: list[AppendedPartition]
    duplicate: bool
    """Whether an earlier call or attempt with the same `idempotency_key` or `once` has stored the records. False without both."""
    _ids: list[str] | None = dataclasses.field(default=None, repr=False, compare=False)

    @property
    def ids(self) -> list[str]:
        """The job id of each record, in the order of the call."""
        if self._ids is None:
            raise LookupError("the records are stored, but their ids are unknown: the topic has grown")
        return self._ids

    @property
    def id(self) -> str:
        """The job id of the only record."""
        if len(self.ids) != 1:
            raise LookupError(f"the append has {len(self.ids)} records: use ids")
        return self.ids[0]


@dataclasses.dataclass(frozen=True)
class AppendOptions:
    conditions: Iterable[Condition]
    ack: Iterable[Message]
    idempotency_key: str | None
    once: str | None
    once_for: Duration | None
    once_until: str | None
    queue: str | None = None
    """The queue that must read the records."""


async def append(transport: Transport, scope: str, records: Iterable[tuple[str, Record]], options: AppendOptions) -> AppendResult:
    """The cluster has one set of keys for each access token. With the scope, an event can be stored in several topics."""
    messages = list(options.ack)
    if any(isinstance(message, str) for message in messages):
        raise ValueError("invalid ack: expected messages, not their receipts")
    receipts = [message.receipt for message in messages]
    encoded = [encode(topic, record) for topic, record in records]
    conditions = [encode_condition(condition) for condition in options.conditions]
    ack = [receipt for receipt in receipts if receipt != TEST_RECEIPT]
    if receipts and not (encoded or conditions or ack):
        return AppendResult([], False, [])
    # Otherwise, the offsets in the results suffice.
    needs_ids = len(encoded) > 1 and any("partition" not in record for record in encoded)
    body = present(records=encoded, conditions=conditions, ack=ack or None)
    headers = {"carnax-ids": "true"} if needs_ids else {}
    if options.queue is not None:
        headers["carnax-queue"] = quoted(options.queue)
    request = Request("POST", f"/append{once_query(options)}", body, headers, expected_field="results")
    with settling(receipts):
        response = await send(transport, scope, request, options)
    # A repeated response lacks the name of a topic that was deleted.
    results = [AppendedPartition(part.get("topic", ""), part["partition"], part["base_offset"], part["count"]) for part in response["results"]]
    has_own_key = options.idempotency_key is not None or options.once is not None
    return AppendResult(results, has_own_key and response["duplicate"], response.get("ids") or derive_ids(encoded, response["results"]))


async def send(transport: Transport, scope: str, request: Request, options: AppendOptions) -> Any:
    """With a key, a retry gets the first response, instead of failing at a condition that its own records have changed."""
    if options.idempotency_key is None:
        return await send_with_new_key(transport, request)

    key = f"{quoted(scope)}/{quoted(options.idempotency_key)}"
    return await transport.send(with_key(request, key))


def once_query(options: AppendOptions) -> str:
    seconds = to_seconds(options.once_for)
    if seconds is not None and (options.once is None or not math.isfinite(seconds)):
        raise ValueError(f"invalid once_for: {options.once_for}, expected seconds or a timedelta, together with once")
    if options.once_until is not None and (options.once_until != "start" or options.once is None or seconds is not None):
        raise ValueError(f"invalid once_until: {options.once_until!r}, expected 'start', together with once and without once_for")
    if options.once is None:
        return ""

    parameters = present(once=options.once, once_ms=millis(seconds), once_until=options.once_until)
    return "?" + urllib.parse.urlencode(parameters, quote_via=urllib.parse.quote)


def derive_ids(records: list[dict[str, object]], results: list[dict[str, Any]]) -> list[str] | None:
    """None unless the partition of each record is certain: it names one, or its topic has only one result."""
    by_topic: dict[object, dict[object, Iterator[str]]] = collections.defaultdict(dict)
    for part in results:
        offsets = range(part["base_offset"], part["base_offset"] + part["count"])
        by_topic[part.get("topic")][part["partition"]] = iter([job_id(part["topic_id"], part["partition"], offset) for offset in offsets])
    ids = []
    for record in records:
        partitions = by_topic[record["topic"]]
        source = next(iter(partitions.values())) if len(partitions) == 1 else partitions.get(record.get("partition"))
        if source is None or (found := next(source, None)) is None:
            return None
        ids.append(found)
    return ids


def encode_condition(condition: Condition) -> dict[str, object]:
    expected = present(expected_next_offset=condition.next_offset, fencing_token=condition.fencing_token)
    return {"topic": condition.topic, "partition": condition.partition, **expected}
