"""Adds single jobs to a queue, so that a program need not name its topic."""

import dataclasses
import math
import time
import weakref
from datetime import datetime, timedelta

from carnax._transport import Request, Transport

# For how long a client uses the topic that it has found for a queue.
TOPIC_CACHE_SECONDS = 10
# By endpoint and queue: the topic, and when it was found.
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


async def topic_of(transport: Transport, name: str, path: str) -> str:
    """The only topic of a queue, or else the one with its name, or else the one that the client has used so far."""
    known, key = TOPICS.setdefault(transport, {}), (transport.endpoint, name)
    topic, found_at = known.get(key, ("", -math.inf))
    if time.monotonic() - found_at < TOPIC_CACHE_SECONDS:
        return topic
    topics = (await transport.send(Request("GET", path, expected_field="topics")))["topics"]
    if len(topics) == 1 or name in topics:
        topic = topics[0] if len(topics) == 1 else name
    if topic not in topics:
        raise ValueError(f"queue {name} has {len(topics)} topics: choose one with topic=")
    known[key] = (topic, time.monotonic())
    return topic
