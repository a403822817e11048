"""What only the Python client does in Lambda. testing/sdks has the scenarios of all clients."""

import asyncio
import socket
import threading
import types
import unittest
from unittest import mock

from carnax import Message, Record
from carnax._loopback import needs_loopback

from dev_case import DevCase


def context(milliseconds: int) -> types.SimpleNamespace:
    return types.SimpleNamespace(get_remaining_time_in_millis=lambda: milliseconds)


class HandlerTest(DevCase):
    def test_a_scheduled_invocation_leaves_no_thread_behind(self) -> None:
        values: list[int] = []
        threads: set[threading.Thread] = set()

        def work(job: Message) -> None:
            threads.add(threading.current_thread())
            values.append(job.value)

        handler = self.queue.handler(work, concurrency=4)
        for first in [0, 20]:
            self.topic.append([Record(first + number) for number in range(20)])
            self.assertEqual(handler({"source": "aws.events"}, context(900_000)), {"batchItemFailures": []})
            self.assertFalse(any(thread.is_alive() for thread in threads))
        self.assertEqual(sorted(values), list(range(40)))

    def test_the_time_limit_uses_an_attempt_and_the_invocation_waits_for_the_cleanup(self) -> None:
        cleaned = []

        async def hang(job: Message) -> None:
            try:
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(0.2)
                cleaned.append(job.offset)

        self.queue.create([self.name], {"deliveries.max": 1})
        self.topic.append(Record(1))
        with self.assertLogs("carnax"):
            self.queue.handler(hang, time_limit=0.1)(None, context(900_000))
        self.assertEqual((cleaned, self.queue.describe().kept), ([0], 1))

    def test_invalid_options_are_refused_before_an_invocation(self) -> None:
        with self.assertRaisesRegex(ValueError, "concurrency"):
            self.queue.handler(print, concurrency=0)


class LoopbackTest(unittest.TestCase):
    def test_the_name_of_localstack_keeps_an_address_that_it_has(self) -> None:
        host = "id.lambda-url.us-east-1.localhost.localstack.cloud"
        with mock.patch("socket.getaddrinfo", side_effect=[["an address"], socket.gaierror()]):
            self.assertEqual([needs_loopback(host), needs_loopback(host)], [False, True])
