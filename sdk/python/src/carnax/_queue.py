"""Queues."""

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from typing import Any, Literal

from carnax._declare import declare_queue
from carnax._handler import Handler, HandlerRunner
from carnax._invocation import Context, Invocation, LambdaHandler, invocation_response
from carnax._leases import Leases, Message, Settlement, settling
from carnax._record import StoredRecord, decode
from carnax._sigterm import SIGTERM
from carnax._transport import AsyncTransport, Request, Transport, quoted
from carnax._worker import Event, Worker

CONCURRENCY_MAX = 1_000
LEASE_SECONDS_MIN, LEASE_SECONDS_MAX = 1, 12 * 3_600


@dataclasses.dataclass(frozen=True)
class QueueDescription:
    topics: list[str]
    config: dict[str, str]
    backlog: int
    """Messages that wait for a worker."""
    leased: int
    waiting: int
    """Messages that were released or postponed with a delay that has not passed."""
    dead: int
    """Dead messages that are not in the dead-letter topic yet."""
    kept: int = 0
    """Dead messages that can be sent back although they are in no dead-letter topic."""
    scheduled: int = 0
    paused: bool = False
    oldest_age_ms: int | None = None


@dataclasses.dataclass(frozen=True)
class ListedMessage(StoredRecord):
    deliveries: int
    due_at: int | None
    """The end of its delay or lease, in milliseconds since 1970."""
    reason: str | None
    """Why it is dead."""
    error: str | None
    """The text of its last failure."""
    omitted: str | None
    """Why its contents are missing: `too_large` or `damaged`."""


@dataclasses.dataclass(frozen=True)
class Redriven:
    redriven: int
    skipped: list[dict[str, Any]]
    """The `topic`, `partition`, `offset` and `reason` of the messages that were not sent back."""


class AsyncQueue:
    """A queue, from `AsyncCarnax.queue`. Workers lease single records of its topics, and get each at least once. Durations are in seconds."""

    def __init__(self, transport: Transport, name: str) -> None:
        self._transport, self._path = transport, f"/queues/{quoted(name)}"
        self._leases = Leases(transport, self._path)

    async def declare(
        self, topics: Sequence[str], config: Mapping[str, str | int] | None = None, *, start: Literal["earliest", "latest"] = "earliest"
    ) -> None:
        """Creates the queue, or adds the topics that it lacks. A program can call this at every start.

        It removes no topic, and `config` applies only to a new queue. `start` applies to topics that are new to it.
        """
        await declare_queue(self._transport, self._path, topics, config or {}, start)

    async def create(
        self, topics: Sequence[str], config: Mapping[str, str | int] | None = None, *, start: Literal["earliest", "latest"] = "earliest"
    ) -> None:
        """Creates the queue, or replaces its topics and its whole configuration. `start` applies to topics that are new to it."""
        await self._transport.send(Request("PUT", self._path, {"topics": topics, "config": dict(config or {}), "start": start}))

    async def describe(self) -> QueueDescription:
        response = await self._transport.send(Request("GET", self._path))
        return QueueDescription(**{field.name: response[field.name] for field in dataclasses.fields(QueueDescription) if field.name in response})

    async def pause(self) -> None:
        """Stops deliveries. Workers can still settle the messages that they have."""
        await self._transport.send(Request("POST", f"{self._path}/pause"))

    async def resume(self) -> None:
        await self._transport.send(Request("POST", f"{self._path}/resume"))

    async def messages(self, state: Literal["waiting", "scheduled", "leased", "dead"]) -> AsyncIterator[ListedMessage]:
        """Lists messages without leasing them."""
        after = ""
        while True:
            page = await self._transport.send(Request("GET", f"{self._path}/messages?encoding=base64&state={quoted(state)}{after}"))
            for message in page["messages"]:
                state_fields = {name: message.get(name) for name in ["deliveries", "due_at", "reason", "error", "omitted"]}
                yield ListedMessage(**decode(message), **state_fields)
            if not page.get("next_after"):
                return
            after = f"&after={quoted(page['next_after'])}"

    async def redrive(self, messages: Iterable[StoredRecord] | None = None) -> Redriven:
        """Sends all dead messages back, or up to 1,000 from `messages("dead")`."""
        body: dict[str, object] = {"all": True}
        if messages is not None:
            body = {"messages": [{"topic": message.topic, "partition": message.partition, "offset": message.offset} for message in messages]}
            if not body["messages"]:
                return Redriven(0, [])
        redriven, skipped = 0, []
        while True:
            response = await self._transport.send(Request("POST", f"{self._path}/redrive", body))
            redriven += response["redriven"]
            skipped += response["skipped"]
            if not response["more"]:
                return Redriven(redriven, skipped)
            body["after"] = response.get("next_after")

    async def work(
        self, handler: Handler, *, concurrency: int = 1, time_limit: float | None = None, lease: float | None = None, stop: Event | None = None
    ) -> None:
        """Calls the handler for each message, and renews its lease meanwhile. Handlers that are not `async` run in threads.

        When the handler returns, the message is acknowledged. If it raises or exceeds `time_limit`, the message is delivered again
        after a growing delay; see also `Reject` and `Postpone`.

        When the event `stop` is set, or without one at SIGTERM, the worker finishes its messages and returns. It outlasts outages,
        and raises errors that a retry cannot solve. If it is cancelled, it cancels its handlers and gives their messages back.
        A handler is also cancelled when its lease is lost.
        """
        check_options(concurrency, time_limit, lease)
        await self._work(HandlerRunner(handler, time_limit), concurrency, lease, stop, until_empty=False)

    def handler(self, function: Handler, *, concurrency: int = 1, time_limit: float | None = None, lease: float | None = None) -> LambdaHandler:
        """Returns the handler of a Lambda function, which calls `function` for each message as `work` does.

        An invocation ends when the queue has nothing to deliver, and takes no messages in the last quarter of its time. Shortly before its
        timeout, it cancels the unfinished calls and gives their messages back; these deliveries do not count. If messages may remain, it
        returns a wake-up to SQS.
        """
        check_options(concurrency, time_limit, lease)

        def invoke(event: object, context: Context) -> dict[str, Any]:
            invocation = Invocation(context)
            runner = HandlerRunner(function, time_limit, invocation.deadline)
            try:
                is_empty = asyncio.run(self._work(runner, concurrency, lease, invocation, until_empty=True))
            finally:
                # A thread would be frozen, and continue in a later invocation. If it does not end, the timeout ends the process.
                runner.join()
            return invocation_response(event, is_empty)

        return invoke

    async def _work(self, runner: HandlerRunner, concurrency: int, lease: float | None, stop: Event | None, *, until_empty: bool) -> bool:
        config = (await self.describe()).config
        lease = lease or int(config["lease.ms"]) / 1_000
        # A larger lease would contain messages that must wait for its first one.
        receive_max = 1 if config["order"] == "partition" else concurrency
        async with contextlib.AsyncExitStack() as cleanup:
            cleanup.callback(runner.close)
            # Renewals must not wait for connections that handlers use.
            transport = AsyncTransport(self._transport.settings)
            cleanup.push_async_callback(transport.close)
            leases = Leases(transport, self._path)
            worker = Worker(leases, runner, concurrency=concurrency, receive_max=receive_max, lease=lease, until_empty=until_empty)
            return await worker.run(stop or cleanup.enter_context(SIGTERM.event()))

    async def receive(self, count: int = 1, *, wait: float = 0, lease: float | None = None) -> list[Message]:
        """Leases at most `count` messages, and waits up to 30 s for the first. For functions that run briefly; others use `work`."""
        return await self._leases.receive(count, wait, lease)

    async def settle(self, outcomes: Iterable[tuple[Message, Exception | None]]) -> list[Message]:
        """Settles messages as if a handler had raised the exception, or returned. Returns those whose leases were lost."""
        settlement, messages = Settlement(), []
        for message, error in outcomes:
            settlement.add(message, error)
            messages.append(message)
        with settling(message.receipt for message in messages):
            lost = await self._leases.settle(settlement, None) if messages else set()
        return [message for message in messages if message.receipt in lost]


def check_options(concurrency: int, time_limit: float | None, lease: float | None) -> None:
    if not 1 <= concurrency <= CONCURRENCY_MAX:
        raise ValueError(f"invalid concurrency: {concurrency}, expected 1 to {CONCURRENCY_MAX}")
    if time_limit is not None and not time_limit > 0:
        raise ValueError(f"invalid time_limit: {time_limit}")
    if lease is not None and not LEASE_SECONDS_MIN <= lease <= LEASE_SECONDS_MAX:
        raise ValueError(f"invalid lease: {lease} s, expected 1 s to 12 hours")
