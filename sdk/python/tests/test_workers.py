"""Lost leases, stored errors, and the life cycle of asyncio."""

import asyncio
import concurrent.futures
import gc
import subprocess
import sys
import threading
import time
import warnings
from collections.abc import Callable
from unittest import mock

from carnax import AsyncCarnax, Message, Postpone, Record, Reject
from carnax.testing import message as make_message

from dev_case import DevCase
from harness.waiting import DEADLINE_SECONDS, wait_for


class LeaseTest(DevCase):
    def take_over(self) -> Message:
        """Blocks until the lease has ended, and leases the message as another worker would."""
        return wait_for("the end of the lease", lambda: self.queue.receive(wait=5, lease=60))[0]

    def run_one(self, handler: Callable[[Message], object], stop: threading.Event) -> str:
        self.topic.append(Record(1))
        with self.assertLogs("carnax") as logs:
            self.queue.work(handler, lease=1, stop=stop)
        return "\n".join(logs.output)

    def test_a_coroutine_that_blocks_beyond_its_lease_is_cancelled(self) -> None:
        stop, ends = threading.Event(), []

        async def handle(message: Message) -> None:
            stop.set()
            self.take_over()
            try:
                await asyncio.sleep(DEADLINE_SECONDS)
            except asyncio.CancelledError:
                ends.append(message.cancelled.is_set())
                raise

        self.assertIn(f"delivery 1 of {self.name}/0/0 has lost its lease", self.run_one(handle, stop))
        self.assertEqual((ends, self.queue.describe().leased), ([True], 1))

    def test_a_thread_is_told_of_its_loss_and_awaited(self) -> None:
        stop, ends = threading.Event(), []

        def handle(message: Message) -> None:
            stop.set()
            self.call("POST", f"/queues/{self.name}/settle", {"release": [{"receipt": message.receipt}]})
            message.cancelled.wait()
            ends.append(self.take_over().deliveries)

        self.assertIn("has lost its lease", self.run_one(handle, stop))
        self.assertEqual(ends, [2])

    def test_a_job_that_another_worker_has_finished_too_is_reported(self) -> None:
        stop = threading.Event()

        async def handle(_: Message) -> None:
            stop.set()
            self.queue.settle([(self.take_over(), None)])
            time.sleep(0.5)

        self.assertIn("0/0 may be repeated: lease of 1 s not renewed", self.run_one(handle, stop))

    def test_a_handler_that_settles_its_own_message_continues(self) -> None:
        stop, ends = threading.Event(), []

        def handle(message: Message) -> None:
            stop.set()
            if message.value:
                self.queue.settle([(message, None)])
            else:
                self.carnax.topic("results").append(Record(1), ack=[message])
            ends.append(message.cancelled.wait(4))

        self.carnax.topic("results").declare()
        self.topic.append([Record(0), Record(1)])
        with self.assertNoLogs("carnax"):
            self.queue.work(handle, concurrency=2, lease=3, stop=stop)
        self.assertEqual(ends, [False, False])


def check_total(total: int) -> None:
    assert total > 0


class ErrorTextTest(DevCase):
    def test_stored_errors_have_causes_and_frames(self) -> None:
        async def fail(error: Exception) -> None:
            raise error

        async def handle(message: Message) -> None:
            match message.value:
                case "assertion":
                    check_total(0)
                case "lookup":
                    dict[str, int]()["to"]
                case "cause":
                    try:
                        check_total(0)
                    except AssertionError as error:
                        raise RuntimeError("€" * 2_000) from error
                case "plain":
                    raise OSError("mail server is down")
                case _:
                    errors = {"group": [OSError("down"), KeyError("to")], "reject": [Postpone(1), Reject("no address")]}[message.value]
                    async with asyncio.TaskGroup() as group:
                        for member in errors:
                            group.create_task(fail(member))

        stop = threading.Event()
        values = {"assertion", "lookup", "cause", "plain", "group", "reject"}

        async def handle_all(message: Message) -> None:
            stop.set()
            await handle(message)

        self.queue.create([self.name], {"deliveries.max": 1})
        self.topic.append(Record(value) for value in values)
        with self.assertLogs("carnax"):
            self.queue.work(handle_all, concurrency=len(values), stop=stop)
        texts = {message.value: str(message.error) for message in self.queue.messages("dead")}
        frame = r"\n  at {} \(test_workers.py:\d+\)".format
        self.assertRegex(texts["assertion"], f"^AssertionError{frame('check_total')}{frame('handle')}{frame('handle_all')}$")
        self.assertRegex(texts["lookup"], f"^KeyError: 'to'{frame('handle')}")
        self.assertRegex(texts["plain"], f"^OSError: mail server is down{frame('handle')}")
        self.assertRegex(texts["cause"], f"(?s)^RuntimeError: €{{200,}}{frame('handle')}.*caused by AssertionError{frame('check_total')}")
        self.assertRegex(texts["group"], f"caused by OSError: down{frame('fail')}\ncaused by KeyError: 'to'{frame('fail')}$")
        self.assertEqual(texts["reject"], "no address")

    def test_a_test_message_equals_a_delivered_one(self) -> None:
        self.topic.append(Record({1: (2, 3)}, key=b"k", headers={"a": b"\xff"}, timestamp=5))
        [real] = self.queue.receive()
        made = make_message({1: (2, 3)}, key=b"k", headers={"a": b"\xff"}, topic=self.name, timestamp=5)
        self.assertEqual({**vars(made), "id": real.id, "receipt": real.receipt, "cancelled": real.cancelled}, vars(real))


class LifeCycleTest(DevCase):
    def test_a_client_outlives_its_event_loops_and_close(self) -> None:
        async def append_and_close() -> None:
            async with carnax:
                await topic.append(Record(1))

        carnax = AsyncCarnax(self.endpoint)
        topic = carnax.topic(self.name)
        with warnings.catch_warnings(record=True) as leaks, concurrent.futures.ThreadPoolExecutor(4) as pool:
            warnings.simplefilter("always", ResourceWarning)
            for _ in range(2):
                asyncio.run(topic.append(Record(1)))
            for _ in range(2):
                asyncio.run(append_and_close())
            list(pool.map(asyncio.run, [topic.append(Record(1)) for _ in range(8)]))
            gc.collect()
        self.carnax.close()
        self.assertEqual((len(list(self.topic.read())), [str(leak.message) for leak in leaks]), (12, []))

    def test_a_repeated_request_searches_no_module(self) -> None:
        finder = mock.Mock(**{"find_spec.return_value": None})

        async def append_twice() -> None:
            async with AsyncCarnax(self.endpoint) as carnax:
                await carnax.topic(self.name).append(Record(1))
                with mock.patch("sys.meta_path", [finder, *sys.meta_path]):
                    await carnax.topic(self.name).append(Record(2))

        asyncio.run(append_twice())
        self.assertEqual([call.args[0] for call in finder.find_spec.call_args_list], [])

    def test_a_cancelled_worker_awaits_its_handlers_and_gives_their_messages_back(self) -> None:
        async def run() -> None:
            started, cleaned = asyncio.Barrier(3), []

            async def handle(message: Message) -> None:
                await started.wait()
                if message.value == "slow":
                    try:
                        await asyncio.sleep(DEADLINE_SECONDS)
                    finally:
                        await asyncio.sleep(0.05)
                        cleaned.append(message.value)

            worker = asyncio.create_task(AsyncCarnax(self.endpoint).queue(self.name).work(handle, concurrency=2, lease=600))
            await started.wait()
            await asyncio.sleep(0)
            worker.cancel()
            await asyncio.wait([worker])
            self.assertEqual((worker.cancelled(), cleaned, len(asyncio.all_tasks())), (True, ["slow"], 1))

        self.topic.append([Record("quick"), Record("slow")])
        asyncio.run(run())
        self.assertEqual([(message.value, message.deliveries) for message in self.queue.receive(2)], [("slow", 1)])
        self.assertEqual(self.queue.describe().leased, 1)

    def test_an_event_loop_can_end_while_a_worker_runs(self) -> None:
        async def run() -> asyncio.Task[None]:
            async def handle(_: Message) -> None:
                started.set()
                await asyncio.sleep(DEADLINE_SECONDS)

            started = asyncio.Event()
            worker = asyncio.create_task(AsyncCarnax(self.endpoint).queue(self.name).work(handle, lease=1))
            await started.wait()
            return worker

        self.topic.append(Record(1))
        with self.assertNoLogs("asyncio"), self.assertNoLogs("carnax"):
            self.assertTrue(asyncio.run(run()).cancelled())
        self.assertEqual(len(wait_for("the message", lambda: self.queue.receive(wait=5))), 1)

    def test_a_worker_awaits_the_cleanup_of_a_handler_beyond_its_time_limit(self) -> None:
        stop, cleaned = threading.Event(), []

        async def handle(_: Message) -> None:
            stop.set()
            try:
                await asyncio.sleep(DEADLINE_SECONDS)
            finally:
                await asyncio.sleep(1)
                cleaned.append(True)

        self.topic.append(Record(1))
        with self.assertLogs("carnax"):
            self.queue.work(handle, time_limit=0.1, stop=stop)
        self.assertEqual(cleaned, [True])


CRASHING_WORKER = """
import os, sys, time
from carnax import Carnax

def handle(message):
    time.sleep(0.2 if message.value == "crash" else 0.4)
    if message.value == "crash":
        os._exit(1)

Carnax(sys.argv[1]).queue(sys.argv[2]).work(handle, concurrency=8, lease=1)
"""


class CrashTest(DevCase):
    def test_a_job_that_crashes_its_process_dies_alone(self) -> None:
        self.call("PATCH", f"/queues/{self.name}", {"config": {"deliveries.max": "2"}})
        self.topic.append([Record(value) for value in [1, 2, 3, "crash", 4, 5, 6, 7]])
        workers: list[subprocess.Popen[bytes]] = []

        def is_finished() -> bool:
            if not workers or workers[-1].poll() is not None:
                workers.append(self.enterContext(subprocess.Popen([sys.executable, "-c", CRASHING_WORKER, self.endpoint, self.name])))
                self.addCleanup(workers[-1].kill)
            counts = self.queue.describe().counts
            return counts["waiting"] + counts["scheduled"] + counts["leased"] == 0 and len(workers) == 3

        wait_for("the end of all jobs", is_finished)
        self.assertEqual([job.value for job in self.queue.messages("dead")], ["crash"])
