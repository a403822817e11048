"""Adds single jobs to a queue, so that a program need not name its topic."""

import dataclasses
import math
import time
import weakref
from datetime import datetime, timedelta

from carnax._append import AppendOptions, append
from carnax._error import CarnaxError
from carnax._record import Record
from carnax._transport import Request, Transport, quoted

# For how long a client uses the default topic of a queue without asking again.
TOPIC_CACHE_SECONDS = 10
# By endpoint and queue: the last topic, and until when it is used without asking.
TOPICS: weakref.WeakKeyDictionary[Transport, dict[tuple[str, str], tuple[str, float]]] = weakref.WeakKeyDictionary()


@dataclasses.dataclass(frozen=True)
class Enqueued:
    """A stored job. The calls that take the id of a job also take this."""

    id: str
    duplicate: bool
    """Whether the job with this id held the key `once` already. It can be from an attempt of this call whose response was lost."""


def delivery_time(delay: float | timedelta | None, deliver_at: datetime | int | None) -> datetime | int | None:
    if delay is None:
        return deliver_at
    if deliver_at is not None:
        raise ValueError("invalid options: delay and deliver_at cannot be combined")
    seconds = delay.total_seconds() if isinstance(delay, timedelta) else delay
    if not isinstance(seconds, int | float) or not math.isfinite(seconds):
        raise ValueError(f"invalid delay: {delay!r}, expected seconds or a timedelta")
    return math.ceil((time.time() + seconds) * 1_000) if seconds > 0 else None


async def enqueue(transport: Transport, queue: str, topic: str | None, record: Record, once: str | None, once_for: float | None) -> Enqueued:
    async def send(topic: str) -> Enqueued:
        result = await append(transport, topic, [(topic, record)], AppendOptions((), (), None, once, once_for, queue))
        return Enqueued(result.id, result.duplicate)

    if topic is not None:
        return await send(topic)
    try:
        return await send(await default_topic(transport, queue))
    except CarnaxError as error:
        if error.code != "topic_not_found":
            raise
        TOPICS[transport].pop((transport.endpoint, queue), None)
        # After an attempt that may have been stored, another topic could get the job a second time.
        if error.side_effects:
            raise
    return await send(await default_topic(transport, queue))


async def default_topic(transport: Transport, queue: str) -> str:
    known, key = TOPICS.setdefault(transport, {}), (transport.endpoint, queue)
    former, until = known.get(key, ("", -math.inf))
    if time.monotonic() < until:
        return former
    details = await transport.send(Request("GET", f"/queues/{quoted(queue)}", expected_field="topics"))
    topics: list[str] = details["topics"]
    if "default_topic" in details:
        known[key] = (details["default_topic"], time.monotonic() + TOPIC_CACHE_SECONDS)
    # Below feature level 15, a cluster names no default, and does not check the queue of an append.
    elif found := topics if len(topics) == 1 else [name for name in (queue, former) if name in topics]:
        known[key] = (found[0], -math.inf)
    else:
        raise ValueError(f"queue {queue} has {len(topics)} topics: choose one with topic=")
    return known[key][0]
