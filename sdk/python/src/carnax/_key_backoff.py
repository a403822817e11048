"""The delays with which the writers of one partition take turns."""

import random
import time
import weakref
from typing import NamedTuple

from carnax._transport import Transport

# Parts of the client's timeout.
WINDOW_MAX, URGENT_AFTER = 1 / 8, 1 / 4
WINDOW_DECAY = 0.8


class Success(NamedTuple):
    time: float
    window: float


# By client, and then by topic id and partition. An entry counts until its window has passed.
successes: weakref.WeakKeyDictionary[Transport, dict[tuple[str, int], Success]] = weakref.WeakKeyDictionary()


class KeyBackoff:
    """For one call. Delays are random within a window, which the next call inherits: a winner that went on at once would always win."""

    def __init__(self, transport: Transport, topic_id: str, partition: int) -> None:
        self._transport, self._partition = transport, (topic_id, partition)
        self._started, self._failures = time.monotonic(), 0
        last = successes.get(transport, {}).get(self._partition, Success(self._started, 0))
        idle = self._started - last.time
        self._window = last.window if idle < last.window else 0
        self.first_delay = max(random.uniform(0, self._window) - idle, 0)

    def after_failure(self, attempt_seconds: float) -> float:
        timeout = self._transport.settings.timeout
        self._failures += 1
        self._window = min(max(2 * self._window, attempt_seconds), timeout * WINDOW_MAX)
        if time.monotonic() - self._started < timeout * URGENT_AFTER:
            return random.uniform(0, self._window)
        # No delay beats the writers at the same frontend. A random one finds a gap between the segment commits of another.
        return random.uniform(0, min(2 * attempt_seconds, self._window)) if self._failures % 2 else 0

    def succeeded(self) -> None:
        now = time.monotonic()
        # A copy, because other threads may use the client.
        recent = {partition: last for partition, last in successes.get(self._transport, {}).copy().items() if now - last.time < last.window}
        successes[self._transport] = recent | {self._partition: Success(now, self._window * WINDOW_DECAY)}
