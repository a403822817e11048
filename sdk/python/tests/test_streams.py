"""Streams with both clients. testing/sdks/streams.py compares them with those of TypeScript, in a browser."""

import asyncio
import subprocess
import sys
import threading
from collections.abc import Iterator
from typing import Any
from unittest import mock

import httpx
from carnax import AsyncCarnax, CarnaxError, Record, Stream
from carnax._stream import writer as writing
from carnax._stream.position import StreamId

from dev_case import DevCase
from harness.waiting import DEADLINE_SECONDS, wait_for

FAILED = b'id: end\nevent: failed\ndata: {"type":"error","errorText":"%b"}\n\n'


def outcome(stream: Stream, cursor: str | None = None, idle: float = DEADLINE_SECONDS) -> list[Any]:
    """The chunks, followed by the error."""
    seen = []
    try:
        for chunk in stream.read(cursor, idle=idle):
            seen.append(chunk.value)
    except CarnaxError as error:
        seen.append(str(error))
    return seen


class StreamTest(DevCase):
    def begin(self) -> Stream:
        return self.carnax.begin_stream(self.name, "chat")

    def stored(self, *records: tuple[object, dict[str, str]]) -> Stream:
        """A stream with these values and headers."""
        stream = self.begin()
        self.topic.append(Record(value, key=StreamId.parse(stream.id).key, headers=headers) for value, headers in records)
        return stream

    def test_chunks_are_batched_and_read_from_any_cursor(self) -> None:
        values = [None, b"\xff", "ü\n", {"a": [1.5]}, *range(500)]
        stream, other = self.begin(), self.begin()
        with stream.writer() as writer, other.writer() as second:
            second.write("other")
            for value in values:
                writer.write(value)
        chunks = list(self.carnax.stream(stream.id).read())
        self.assertEqual([chunk.value for chunk in chunks], values)
        self.assertLess(len(list(self.topic.read())), len(values))
        for index in (0, 1, 300, len(values) - 1):
            self.assertEqual(outcome(stream, chunks[index].cursor), values[index + 1 :])
        self.assertRaisesRegex(ValueError, "another stream", other.read, chunks[0].cursor)
        self.assertEqual(list(other.respond(chunks[9].cursor).body), list(other.respond().body))
        self.assertRaisesRegex(RuntimeError, "outside", writer.write, "late")
        self.assertRaisesRegex(RuntimeError, "already used", writer.__enter__)
        self.assertNotIn("carnax-stream", [thread.name for thread in threading.enumerate()])

    def test_a_stream_is_in_the_partition_of_its_key(self) -> None:
        topic = self.carnax.topic("many")
        topic.create(61)
        for name in ("", "a", "ab", "üü/%"):
            parts = StreamId.parse(self.carnax.begin_stream("many", name).id)
            [appended] = topic.append(Record(0, key=parts.key)).results
            self.assertEqual((parts.key[:-13], parts.partition, parts.offset), (name, appended.partition, appended.base_offset))

    def test_a_failed_or_abandoned_writer_keeps_its_chunks(self) -> None:
        def answer(stream: Stream) -> Iterator[None]:
            with stream.writer() as writer:
                writer.write("one")
                yield
                writer.write({"not JSON"})

        raising, abandoned = self.begin(), self.begin()
        self.assertRaises(TypeError, list, answer(raising))
        next(answer(abandoned))
        for stream in (raising, abandoned):
            self.assertEqual(outcome(stream), ["one", "stream_failed: the writer has failed"])
            chunk, last = [event for event in stream.respond().body if event != b":\n\n"]
            self.assertEqual((chunk.splitlines()[1], last), (b'data: "one"', FAILED % b"stream_failed"))

    def test_cancellations_mark_the_stream_as_failed(self) -> None:
        carnax = AsyncCarnax(self.endpoint)
        twice, at_exit = self.begin(), self.begin()

        async def begin(stream: Stream) -> asyncio.Task[None]:
            written = asyncio.Event()

            async def answer() -> None:
                async with carnax.stream(stream.id).writer() as writer:
                    await writer.write("one")
                    written.set()
                    await writer.stopped.wait()

            task = asyncio.create_task(answer())
            await written.wait()
            return task

        async def main() -> asyncio.Task[None]:
            # Starlette cancels each wait of a response whose browser is gone.
            task = await begin(twice)
            while task.cancel():
                await asyncio.sleep(0)
            await asyncio.to_thread(outcome, twice)
            return await begin(at_exit)

        self.assertTrue(asyncio.run(main()).cancelled())
        for stream in (twice, at_exit):
            self.assertEqual(outcome(stream), ["one", "stream_failed: the writer has failed"])

    def test_an_open_writer_does_not_block_the_exit_and_its_stream_becomes_idle(self) -> None:
        stream = self.begin()
        program = f"""from carnax import Carnax
stream = Carnax({self.endpoint!r}).stream({stream.id!r})
def answer():
    with stream.writer() as writer:
        yield writer.write("one")
unfinished = answer()
next(unfinished), next(stream.read())"""
        subprocess.run([sys.executable, "-c", program], check=True, timeout=DEADLINE_SECONDS)
        self.assertEqual(outcome(stream, idle=0.1), ["one", "stream_idle: no record for 0.1 s"])
        with mock.patch("carnax._stream.events.IDLE_SECONDS", 0.1):
            events = list(self.stored(([], {"chunk": "0"})).respond().body)
        self.assertEqual([*events[:2], events[-1]], [b":\n\n", b":\n\n", FAILED % b"stream_idle"])

    def test_a_silent_writer_stays_alive_until_it_is_stopped(self) -> None:
        stream = self.begin()
        with mock.patch.object(writing, "KEEP_ALIVE_SECONDS", 0.05), stream.writer() as writer:
            self.assertFalse(writer.stopped.is_set())
            wait_for("two empty records", lambda: [record.value for record in self.topic.read()].count([]) >= 2)
            self.carnax.stream(stream.id).stop()
            self.assertTrue(writer.stopped.wait(DEADLINE_SECONDS))
            writer.write("bye")
        self.assertEqual(outcome(stream), ["bye"])

    def test_records_shrink_to_the_limit_and_a_larger_chunk_fails_the_stream(self) -> None:
        self.carnax.topic("small").create(config={"max.message.bytes": 4_096})
        stream, values = self.carnax.begin_stream("small", "chat"), [f"{number:1500}" for number in range(12)]
        with self.assertLogs("carnax", "WARNING"), self.assertRaisesRegex(CarnaxError, "too_large"), stream.writer() as writer:
            for value in [*values, "x" * 5_000]:
                writer.write(value)
        self.assertEqual(outcome(stream), [*values, "stream_failed: the writer has failed"])

    def test_a_full_buffer_waits_for_the_server(self) -> None:
        stream = self.begin()
        with mock.patch.object(writing, "BUFFERED_CHUNKS_MAX", 3), stream.writer() as writer:
            for number in range(9):
                writer.write(number)
                self.assertGreater(sum(len(record.value) for record in self.topic.read()), number - 2)
        stream = self.begin()
        self.call("DELETE", f"/topics/{self.name}")
        with self.assertLogs("carnax", "WARNING"), self.assertRaisesRegex(CarnaxError, "topic_not_found"), stream.writer() as writer:
            writer.write("x" * writing.BUFFERED_BYTES_MAX)
            self.fail("the error has not ended the wait")

    def test_repeats_are_dropped_and_other_chunks_are_errors(self) -> None:
        one, two, end = (["a"], {"chunk": "0"}), (["b"], {"chunk": "1"}), {"end": "complete"}
        cases: list[tuple[tuple[object, dict[str, str]], str]] = [
            ((["a", "b", "c"], {"chunk": "0"} | end), "^c$"),
            ((["A", "b", "c"], {"chunk": "0"} | end), "stream_failed: a second writer has stored another chunk 0"),
            ((["a"], {"chunk": "0"} | end), "stream_failed: a second writer has stored fewer chunks"),
            ((["d"], {"chunk": "3"} | end), "stream_failed: chunk 2 is missing"),
            (("c", {"chunk": "2"}), "stream_failed: the record .* has no chunks"),
            ((["c"], {}), "stream_failed: the record .* has no chunks"),
            ((["c"], {"chunk": "2", "bytes": "1"}), "stream_failed: the record .* has no chunks"),
        ]
        for last, expected in cases:
            with self.subTest(last):
                stream = self.stored(one, two, last)
                chunks = stream.read()
                self.assertEqual(next(chunks).value, "a")
                [rest] = outcome(stream, next(chunks).cursor)
                self.assertRegex(rest, expected)
                self.assertEqual(outcome(stream), ["a", "b", rest])

    def test_a_browser_is_told_when_not_to_reconnect(self) -> None:
        stream = self.stored((["a"], {"chunk": "0", "end": "complete"}))
        self.assertEqual([stream.respond(last).status for last in (None, "end", "1.x")], [200, 204, 400])
        self.assertIn('event: end\ndata: "complete"', httpx.get(stream.read_url(), timeout=DEADLINE_SECONDS).text)
        self.call("DELETE", f"/topics/{self.name}")
        self.assertEqual(stream.respond().status, 204)
        self.topic.create()
        self.assertEqual((stream.respond().status, list(stream.respond().body)), (204, []))
        self.assertRaisesRegex(CarnaxError, "topic_recreated", stream.stop)

    def test_wrong_arguments_are_refused(self) -> None:
        stream = self.begin()
        self.assertRaisesRegex(ValueError, "invalid stream id", self.carnax.stream, "chats/1")
        self.assertRaisesRegex(ValueError, "invalid cursor", stream.read, "1")
        self.assertRaisesRegex(ValueError, "invalid idle", stream.read, idle=0)
        for seconds in (0, 7 * 86_400 + 1):
            self.assertRaisesRegex(ValueError, "invalid expires_in", stream.read_url, expires_in=seconds)
        self.assertRaisesRegex(ValueError, "invalid token", AsyncCarnax(self.endpoint, token="a.b.c").stream(stream.id).read_url)

    def test_waiting_readers_leave_connections_for_the_writer(self) -> None:
        async def main() -> list[list[Any]]:
            async with AsyncCarnax(self.endpoint, timeout=25) as carnax:
                stream = await carnax.begin_stream(self.name, "chat")

                async def read() -> list[Any]:
                    return [chunk.value async for chunk in stream.read()]

                readers = asyncio.gather(*(read() for _ in range(110)))
                await asyncio.sleep(0)
                async with stream.writer() as writer:
                    await writer.write("one")
                return await readers

        # Longer than the timeout of the append.
        with mock.patch("carnax._stream.reader.POLL_SECONDS", 30):
            self.assertEqual(asyncio.run(main()), [["one"]] * 110)
