"""Atomic appends."""

import dataclasses
import uuid
from collections.abc import Iterable

from carnax._leases import TEST_RECEIPT, Message, settling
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
    """Whether an earlier call or attempt with the same `idempotency_key` has stored the records. False without a key."""


async def append(
    transport: Transport,
    scope: str,
    records: Iterable[tuple[str, Record]],
    conditions: Iterable[Condition],
    ack: Iterable[Message],
    idempotency_key: str | None,
) -> AppendResult:
    """The cluster has one set of keys for each access token. With the scope, an event can be stored in several topics."""
    receipts = [message.receipt for message in ack]
    body = present(
        records=[encode(topic, record) for topic, record in records],
        conditions=[encode_condition(condition) for condition in conditions],
        ack=[receipt for receipt in receipts if receipt != TEST_RECEIPT] or None,
    )
    # With a key, a retry gets the first response, instead of failing at a condition that its own records have changed.
    key = str(uuid.uuid4()) if idempotency_key is None else f"{quoted(scope)}/{quoted(idempotency_key)}"
    with settling(receipts):
        response = await transport.send(Request("POST", "/append", body, {"idempotency-key": key}))
    # A repeated response lacks the name of a topic that was deleted.
    results = [AppendedPartition(part.get("topic", ""), part["partition"], part["base_offset"], part["count"]) for part in response["results"]]
    return AppendResult(results, duplicate=idempotency_key is not None and response["duplicate"])


def encode_condition(condition: Condition) -> dict[str, object]:
    expected = present(expected_next_offset=condition.next_offset, fencing_token=condition.fencing_token)
    return {"topic": condition.topic, "partition": condition.partition, **expected}
