"""What the scenarios of all SDKs leave out, on a cluster with access tokens: `testing/sdks/run.sh python`."""

import asyncio
import concurrent.futures
import logging
import math
import os
import pathlib
import select
import signal
import socket
import threading
import unittest
import unittest.mock
from datetime import UTC, datetime
from typing import Any, assert_type

from carnax import AppendResult, AsyncCarnax, Carnax, CarnaxError, Condition, Message, Record, Reject, StoredRecord
from carnax._reader import next_max_bytes, requests_of_round
from carnax._transport import Request, Transport

from harness.network import Loopback
from harness.servers import HTTP_PORT, TOKEN, Cluster
from harness.waiting import DEADLINE_SECONDS, wait_for


class ClientTest(unittest.TestCase):
    address: str
    cluster: Cluster
    endpoint: str
    carnax: Carnax

    @classmethod
    def setUpClass(cls) -> None:
        programs = pathlib.Path(os.environ["CARNAX_BIN_DIR"])
        cluster = cls.cluster = cls.enterClassContext(Cluster(programs, programs / "carnax-s3-test-server", Loopback(), frontends=1))
        cluster.start(store_options=cluster.folder_store())
        cls.address, cls.endpoint = cluster.frontends[0].address, f"http://{cluster.frontends[0].http_address}"
        cls.carnax = cls.enterClassContext(Carnax(cls.endpoint, token=lambda: TOKEN))
        logging.getLogger("carnax").setLevel(logging.ERROR)

    def setUp(self) -> None:
        # Ends a test that hangs.
        signal.alarm(int(DEADLINE_SECONDS))
        self.name = self._testMethodName
        self.topic, self.queue = self.carnax.topic(self.name), self.carnax.queue(f"a/b?{self.name}")
        self.topic.create(partitions=2)
        self.queue.create([self.name], {"deliveries.max": 1})

    def test_records_come_back_as_they_were(self) -> None:
        values = [{"a": [1.5, None]}, "€\0", 2**80, False, None, b"", b"\xff", b"[" * 100_000, b"9" * 5_000]
        headers: list[tuple[str | bytes, str | bytes | None]] = [("a", "€"), ("a", None), (b"\xfe", b"\xff")]
        assert_type(self.topic.append(Record(value, key=b"\xff", headers=headers) for value in values), AppendResult)
        records = assert_type(list(self.topic.read()), list[StoredRecord])
        self.assertEqual([(record.value, record.key, record.headers) for record in records], [(value, b"\xff", headers) for value in values])
        for invalid in [Record(float("nan")), Record("\ud800"), Record(1, deliver_at=datetime.now())]:
            self.assertRaises(ValueError, self.topic.append, invalid)

    def test_reads_start_and_end_at_their_positions(self) -> None:
        self.topic.append(Record(number, partition=number % 2) for number in range(12_000))
        reader, follower = self.topic.read(), self.topic.read({0: 5_999, 1: 6_000}, follow=True)
        self.assertEqual([next(reader).value, next(follower).value], [0, 11_998])
        self.topic.append(Record("new", partition=1, timestamp=(time := datetime.now(UTC))))
        self.assertEqual(sorted(record.value for record in reader), list(range(1, 12_000)))
        self.assertEqual([record.value for record in [next(follower), *self.topic.read(time)]], ["new", "new"])
        self.assertEqual([*self.topic.read("latest"), *self.topic.read(time, partition=0)], [])
        self.assertRaisesRegex(CarnaxError, "partition_not_found", list, self.topic.read(partition=2))
        self.assertRaisesRegex(CarnaxError, "^offset_", list, self.topic.read({0: 6_001}))

    def test_a_backlog_of_large_records_is_read_in_growing_responses(self) -> None:
        async def note_size(transport: Transport, request: Request) -> Any:
            if isinstance(request.body, dict):
                sizes.append(request.body["max_bytes"] >> 20)
            return await send(transport, request)

        for _ in range(30):
            self.topic.append(Record(b"x" * 300_000, partition=partition) for partition in range(2))
        send, sizes = Transport.send, list[int]()
        for quick_seconds, expected in [(math.inf, [1, 2, 4, 8, 8]), (0, [1, 1, 1, 1, 1])]:
            sizes.clear()
            with unittest.mock.patch.object(Transport, "send", note_size), unittest.mock.patch("carnax._reader.QUICK_SECONDS", quick_seconds):
                self.assertEqual(sum(1 for _ in self.topic.read()), 60)
            self.assertEqual(sizes[:5], expected)
        self.assertEqual(next_max_bytes(4 << 20, [], 0), 2 << 20, "a small response says nothing about the connection")

    def test_a_round_has_each_partition_once_and_waits_only_for_the_last_ones(self) -> None:
        for count, sizes, waits in [(1, [1], [8.0]), (1_000, [1_000], [8.0]), (3_001, [1, 1_000, 1_000, 1_000], [0.001, 0.001, 0.001, 0.4])]:
            requests = requests_of_round(list(range(count)))
            self.assertEqual([partition for some, _ in requests for partition in some], list(range(count)))
            self.assertEqual([(len(some), wait) for some, wait in requests], list(zip(sizes, waits, strict=True)))

    def test_followers_and_receivers_leave_connections_for_writers(self) -> None:
        """Together, they are as many as the connections for other requests."""

        async def main() -> None:
            async with AsyncCarnax(self.endpoint, token=TOKEN, timeout=25) as carnax:
                topic, queue = carnax.topic(self.name), carnax.queue(f"a/b?{self.name}")
                followers = asyncio.gather(*(anext(topic.read({0: 0}, partition=0, follow=True)) for _ in range(50)))
                receivers = asyncio.gather(*(queue.receive(wait=30) for _ in range(50)))
                while len(polls) < 100:
                    await asyncio.sleep(0.1)
                await topic.append(Record(number, partition=0) for number in range(50))
                self.assertEqual([record.value for record in await followers], [0] * 50)
                await receivers

        async def count(transport: Transport, request: Request) -> Any:
            polls.extend([request] if request.wait else [])
            return await send(transport, request)

        send, polls = Transport.send, list[Request]()
        # The polls are longer than the timeout of the append.
        with unittest.mock.patch.object(Transport, "send", count), unittest.mock.patch("carnax._reader.POLL_SECONDS", 30):
            asyncio.run(main())

    def test_conditions_and_keys_store_records_once(self) -> None:
        condition = Condition(self.name, 0, next_offset=self.topic.set_fencing_token(0, "a"), fencing_token="a")
        for duplicate in [False, True]:
            self.assertEqual(self.topic.append(Record(1, partition=0), conditions=[condition], idempotency_key="é 1").duplicate, duplicate)
        for wrong in [condition, Condition(self.name, 0, fencing_token="b")]:
            with self.assertRaisesRegex(CarnaxError, "condition_failed") as raised:
                self.carnax.append([(self.name, Record(2))], conditions=[wrong])
            self.assertFalse(raised.exception.side_effects)
        self.assertEqual([record.value for record in self.topic.read()], [1])

    def test_an_append_whose_response_is_lost_succeeds_at_the_next_endpoint(self) -> None:
        def lose_response() -> bytes:
            with proxy.accept()[0] as client, socket.create_connection((self.address, HTTP_PORT)) as server:
                while server not in select.select([client, server], [], [])[0]:
                    server.sendall(client.recv(65_536))
                return server.recv(12)

        with socket.create_server(("127.0.0.1", 0)) as proxy, concurrent.futures.ThreadPoolExecutor() as pool:
            lost = pool.submit(lose_response)
            with Carnax([f"http://127.0.0.1:{proxy.getsockname()[1]}", self.endpoint], token=TOKEN) as carnax:
                result = carnax.topic(self.name).append(Record(1))
        self.assertEqual((lost.result(), result.duplicate, len(list(self.topic.read()))), (b"HTTP/1.1 200", False, 1))

    def test_sigterm_stops_all_asynchronous_workers_after_their_handlers(self) -> None:
        async def run() -> list[int]:
            barrier = asyncio.Barrier(6)

            async def handle(message: Message) -> None:
                if await barrier.wait() == 0:
                    signal.raise_signal(signal.SIGTERM)
                await results.append(Record(message.value), ack=[message])

            async with AsyncCarnax(self.endpoint, token=TOKEN) as carnax:
                results, queue = carnax.topic("results"), carnax.queue(f"a/b?{self.name}")
                await results.create()
                await asyncio.gather(queue.work(handle, concurrency=3), queue.work(lambda message: handle(message), concurrency=3))
                return sorted([record.value async for record in results.read()])

        self.topic.append(Record(number, partition=0) for number in range(10))
        self.assertEqual(asyncio.run(run()), list(range(6)))
        self.assertEqual((self.queue.describe().backlog, signal.getsignal(signal.SIGTERM)), (4, signal.SIG_DFL))

    def test_any_exception_fails_only_its_message(self) -> None:
        errors = [StopIteration(), SystemExit(1), asyncio.CancelledError(), KeyboardInterrupt(), OSError("\ud800")]
        stop = threading.Event()

        def handle(message: Message) -> None:
            if message.value == len(errors) - 1:
                stop.set()
            raise errors[message.value]

        self.topic.append(Record(number, partition=0) for number in range(len(errors)))
        self.queue.work(handle, stop=stop)
        for error, message in zip(errors, sorted(self.queue.messages("dead"), key=lambda message: message.offset), strict=True):
            self.assertIn(type(error).__name__, str(message.error))

    def test_acknowledgements_travel_in_the_next_receive_and_are_settled_if_that_fails(self) -> None:
        stop, send, settlements = threading.Event(), Transport.send, []
        failures = [OSError("injected by the test")]

        async def observe(transport: Transport, request: Request) -> Any:
            if request.path.endswith("/settle"):
                settlements.append(request)
            elif "'ack'" in str(request.body) and failures:
                raise failures.pop()
            return await send(transport, request)

        self.topic.append(Record(number, partition=0) for number in range(10))
        with unittest.mock.patch.object(Transport, "send", observe):
            self.queue.work(lambda message: stop.set() if message.value == 9 else None, stop=stop)
        description = self.queue.describe()
        self.assertEqual((len(settlements), description.backlog, description.leased), (2, 0, 0), "those of the first and the last job")

    def test_a_program_with_a_new_restricted_token_declares_what_exists_and_resumes_its_dead_letters(self) -> None:
        def new_token() -> list[str]:
            grants = ["--grant", "read,write:topic/rotated*", "--grant", "group:group/rotated"]
            return self.cluster.carnax("token", "create", *grants).split()[0].split("_")

        for name in ["rotated", "rotated-dead"]:
            self.carnax.topic(name).create()
        for parts in [new_token(), new_token()]:
            with Carnax(self.endpoint, token="_".join(parts)) as carnax:
                carnax.topic("rotated").declare()
                self.assertRaises(CarnaxError, carnax.topic("rotated-missing").declare)
                carnax.queue("rotated").declare(["rotated"], {"dead.letter.topic": "rotated-dead"})
            self.assertNotIn("dead letters stopped", self.cluster.carnax("queue", "describe", "rotated"))
            self.cluster.carnax("token", "revoke", parts[1])
            self.assertIn("dead letters stopped", self.cluster.carnax("queue", "describe", "rotated"))

    def test_the_largest_settlement_is_accepted_and_listed_in_pages(self) -> None:
        self.topic.append(Record(number, partition=0) for number in range(1_000))
        messages = self.queue.receive(1_000)
        self.assertEqual(self.queue.settle((message, Reject(f"{message.value}" + "\0" * 2_000)) for message in messages), [])
        self.assertEqual(sorted(message.value for message in self.queue.messages("dead")), list(range(1_000)))

    def test_pyiceberg_reads_the_table_of_a_topic(self) -> None:
        topic = self.carnax.topic("shop.orders")
        topic.create(config={"table.mode": "columns", "table.interval.ms": 1_000})
        topic.append(Record({"item": "hat"}))
        wait_for("export", lambda: topic.table().current_snapshot())
        self.assertEqual(topic.table().scan().to_arrow()["item"].to_pylist(), ["hat"])
