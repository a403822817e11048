"""One invocation of a Lambda function that works on a queue: its times, and its response."""

import time
from collections.abc import Callable
from typing import Any, Protocol

# For the last settlement and the response.
RESERVE_SECONDS_MAX = 2.0


class Context(Protocol):
    def get_remaining_time_in_millis(self) -> int: ...


LambdaHandler = Callable[[object, Context], dict[str, Any]]


class Invocation:
    """It is also the event that stops its worker."""

    def __init__(self, context: Context) -> None:
        now, seconds = time.monotonic(), context.get_remaining_time_in_millis() / 1_000
        self._last_receive = now + seconds * 3 / 4
        self.deadline = now + seconds - min(seconds / 8, RESERVE_SECONDS_MAX)
        """When unfinished handlers are cancelled."""
        self.ample_seconds = seconds / 2
        """A handler that had this much time has then failed: another invocation would hardly give it more."""

    def is_set(self) -> bool:
        return time.monotonic() >= self._last_receive


def invocation_response(event: object, is_empty: bool) -> dict[str, Any]:
    """One wake-up that returns to SQS is enough for another invocation. A FIFO queue allows that only for the last one."""
    match event:
        case {"Records": [*_, {"messageId": last}]} if not is_empty:
            return {"batchItemFailures": [{"itemIdentifier": last}]}
    return {"batchItemFailures": []}
