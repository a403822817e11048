"""Appends without a key of the caller: stored once, whichever table of the cluster is full."""

import concurrent.futures
import copy
import unittest.mock

import httpx
from carnax import CarnaxError, Condition, Record, _deduplication
from carnax._deduplication import DEDUPLICATION
from carnax._transport import BlockingTransport

from dev_case import DevCase


class DeduplicationTest(DevCase):
    def setUp(self) -> None:
        super().setUp()
        DEDUPLICATION.reset()
        self.addCleanup(DEDUPLICATION.reset)
        self.addCleanup(self.limit, None, None)
        self.sent: list[httpx.Headers] = []
        self.losses = 0
        exchange = BlockingTransport.exchange

        async def observe(transport: BlockingTransport, request: httpx.Request) -> httpx.Response:
            response = await exchange(transport, request)
            if request.url.path == "/v1/append" and response.is_success:
                self.sent.append(request.headers)
                if self.losses:
                    self.losses -= 1
                    raise httpx.ReadError("response lost by the test")
            return response

        self.enterContext(unittest.mock.patch.object(BlockingTransport, "exchange", observe))

    def limit(self, keys: int | None, producers: int | None) -> None:
        self.call("PATCH", "/cluster/settings", {"settings": {"idempotency.max": keys, "producer.max": producers}})

    def producers(self) -> list[str | None]:
        return [headers.get("carnax-producer-id") for headers in self.sent]

    def values(self) -> list[int]:
        return sorted(record.value for record in self.topic.read())

    def test_a_busy_process_stops_using_keys(self) -> None:
        with unittest.mock.patch.object(_deduplication, "KEYS_PER_PRODUCER", 3):
            for number in range(10):
                self.topic.append(Record(number))
        producers = self.producers()
        self.assertEqual(producers, [None] * 3 + [producers[3] or "a producer"] * 7)

    def test_concurrent_appends_need_no_keys(self) -> None:
        self.limit(0, None)
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda number: self.topic.append(Record(number)), range(80)))
        self.assertEqual(self.values(), list(range(80)))
        self.assertLessEqual(len(set(self.producers())), 8)

    def test_a_producer_survives_lost_responses_and_refusals(self) -> None:
        self.limit(0, None)
        for number in range(3):
            self.losses = 1
            result = self.topic.append(Record(number), conditions=[Condition(self.name, 0, next_offset=number)])
            self.assertEqual((result.results[0].base_offset, result.duplicate), (number, False))
            with self.assertRaisesRegex(CarnaxError, "condition_failed"):
                self.topic.append(Record(-1), conditions=[Condition(self.name, 0, next_offset=number)])
        self.assertEqual((self.values(), len(set(self.producers()))), ([0, 1, 2], 1))

    def test_keys_are_used_if_producers_are_refused(self) -> None:
        self.limit(None, 0)
        with unittest.mock.patch.object(_deduplication, "KEYS_PER_PRODUCER", 0):
            self.topic.append(Record(1))
        self.limit(0, 0)
        self.assertRaisesRegex(CarnaxError, "too_many_requests", self.topic.append, Record(2))
        self.assertEqual((self.values(), self.producers()), ([1], [None]))

    def test_a_copy_of_the_process_loses_no_record(self) -> None:
        with unittest.mock.patch.object(_deduplication, "KEYS_PER_PRODUCER", 0):
            self.topic.append(Record(0))
        snapshot = copy.deepcopy(vars(DEDUPLICATION))
        for _ in range(2):
            self.topic.append(Record(1))
        vars(DEDUPLICATION).update(snapshot)
        self.topic.append(Record(1))
        self.assertEqual(self.values(), [0, 1, 1, 1])
