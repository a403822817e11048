"""Reads the chunks of a stream in order, each once."""

import dataclasses
import time
from collections.abc import AsyncIterator, Iterator
from typing import Any

from carnax._error import CarnaxError
from carnax._reader import POLL_SECONDS
from carnax._stream.position import Cursor, StreamId
from carnax._stream.records import EncodedChunk, StreamRecord, failed, fetch
from carnax._transport import Transport

IDLE_SECONDS = 60.0


@dataclasses.dataclass(frozen=True)
class StreamChunk:
    value: Any
    """A JSON value, or bytes."""
    cursor: str
    """Continues after this chunk: `stream.read(cursor)`."""


class StreamReader:
    def __init__(self, transport: Transport, stream: StreamId, cursor: Cursor, idle: float) -> None:
        self._transport, self._stream, self._idle = transport, stream, idle
        self._start, self._next, self._tag = cursor.offset, cursor.chunk, cursor.tag
        # By number, of the chunks that were seen.
        self._hashes: dict[int, int] = {}

    async def read(self) -> AsyncIterator[StreamChunk | None]:
        """Yields None after each request without a new chunk, so that the caller can keep its own connection alive."""
        offset, idle_since = self._start, time.monotonic()
        while True:
            wait = min(POLL_SECONDS, max(idle_since + self._idle - time.monotonic(), 0))
            records, offset = await fetch(self._transport, self._stream, offset, wait)
            before = self._next
            for record in map(StreamRecord.of, records):
                if self._repeats_unseen_chunk(record):
                    offset = self._start = self._stream.offset
                    break
                for chunk in self._new_chunks(record):
                    yield chunk
                if self._is_last(record):
                    return
            if records:
                idle_since = time.monotonic()
            elif wait == 0:
                raise CarnaxError({"code": "stream_idle", "detail": f"no record for {self._idle:g} s", "retryable": True, "side_effects": "none"})
            if self._next == before:
                yield None

    def _repeats_unseen_chunk(self, record: StreamRecord) -> bool:
        """Whether the original of a chunk is before the cursor, so that a comparison needs the stream from its beginning."""
        repeated = range(record.first, min(record.first + len(record.chunks), self._next))
        return self._stream.offset < self._start < record.offset and any(number not in self._hashes for number in repeated)

    def _new_chunks(self, record: StreamRecord) -> Iterator[StreamChunk]:
        """Chunks are repeated after a lost response, and by a second writer. Only equal ones are the same answer."""
        if record.first > self._next:
            raise failed(f"chunk {self._next} is missing")
        for number, value in enumerate(record.chunks, record.first):
            digest = hash(EncodedChunk.of(value))
            if self._hashes.setdefault(number, digest) != digest:
                raise failed(f"a second writer has stored another chunk {number}")
            if number == self._next:
                self._next += 1
                yield StreamChunk(value, str(Cursor(record.offset, self._next, self._tag)))

    def _is_last(self, record: StreamRecord) -> bool:
        if record.end is None:
            return False
        if record.end != "complete":
            raise failed("the writer has failed")
        if record.first + len(record.chunks) < self._next:
            raise failed("a second writer has stored fewer chunks")
        return True
