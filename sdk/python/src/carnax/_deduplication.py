"""Gives each append an identity, so that its retries store nothing twice.

The cluster remembers an idempotency key for an hour, which limits the rate of appends. It remembers a producer for a week, which limits the
rate of new processes. So a process begins with random keys, and moves to producers as it proves to be busy. A producer has one call at a
time. Its sequences may have gaps, so it needs no repair after a failure.
"""

import collections
import contextlib
import dataclasses
import os
import secrets
import uuid
from typing import Any

from carnax._error import CarnaxError
from carnax._transport import Request, Transport

# With default settings, a producer takes as much of its limit as 1,680 keys take of theirs.
KEYS_PER_PRODUCER = 2_000
IDLE_PRODUCERS_MAX = 10_000


class Producer:
    def __init__(self) -> None:
        self._id, self._calls = f"python-{uuid.uuid4()}", 0

    def next_headers(self) -> dict[str, str]:
        self._calls += 1
        # With the random bits, a process that was restored from a snapshot never gets the response of another copy.
        sequence = self._calls << 64 | secrets.randbits(64)
        return {"carnax-producer-id": self._id, "carnax-sequence": str(sequence), "carnax-sequence-mode": "increasing"}


class Deduplication:
    """Shared by all clients and threads of a process. A race can only miscount keys."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._idle: collections.deque[Producer] = collections.deque(maxlen=IDLE_PRODUCERS_MAX)
        self._keys = 0

    async def send(self, transport: Transport, request: Request) -> Any:
        """For appends with records. The identity changes only while no attempt can have stored them."""
        producer = self._take_producer()
        if producer is None:
            try:
                return await transport.send(dataclasses.replace(with_random_key(request), is_final=refuses_key))
            except CarnaxError as error:
                if not refuses_key(error):
                    raise
        return await self._send_as(producer or Producer(), transport, request) or await transport.send(with_random_key(request))

    def _take_producer(self) -> Producer | None:
        with contextlib.suppress(IndexError):
            return self._idle.pop()
        self._keys += 1
        if self._keys <= KEYS_PER_PRODUCER:
            return None
        self._keys = 0
        return Producer()

    async def _send_as(self, producer: Producer, transport: Transport, request: Request) -> Any:
        """Returns None, and drops the producer, if it cannot be used and nothing was stored."""
        may_be_stored = False

        def is_final(error: CarnaxError) -> bool:
            nonlocal may_be_stored
            may_be_stored = error.side_effects
            return refuses_producer(error)

        try:
            response = await transport.send(dataclasses.replace(request, headers=producer.next_headers(), is_final=is_final))
        except BaseException as error:
            if isinstance(error, CarnaxError) and refuses_producer(error):
                return None
            self._idle.append(producer)
            raise
        if response["results"]:
            self._idle.append(producer)
            return response
        # A repeat without offsets: a copy of this process has stored a higher sequence.
        if may_be_stored:
            raise CarnaxError({"code": "outcome_unknown", "detail": "producer id used by a copy of this process", "retryable": True})
        return None


def with_random_key(request: Request) -> Request:
    return dataclasses.replace(request, headers={"idempotency-key": str(uuid.uuid4())})


def refuses_key(error: CarnaxError) -> bool:
    return not error.side_effects and is_limit_of("idempotency", error)


def refuses_producer(error: CarnaxError) -> bool:
    return not error.side_effects and (error.code == "fenced" or is_limit_of("producer", error))


def is_limit_of(subject: str, error: CarnaxError) -> bool:
    """The refusal of a share names the setting in `actual`. That of the whole limit has only a text."""
    return error.code == "too_many_requests" and subject in f"{error.facts.get('actual')} {error.facts.get('detail')}"


DEDUPLICATION = Deduplication()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=DEDUPLICATION.reset)
