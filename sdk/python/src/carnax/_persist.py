"""Lets workers and followers continue where a call would fail. docs/log/client-behavior.md has the rules."""

from collections.abc import Awaitable, Callable

from carnax._error import CarnaxError
from carnax._leases import LOG
from carnax._transport import Result, Transport

# The transport does not wait after its last attempt, which can be the only one.
PAUSE_SECONDS_MIN = 1.0
# A gateway can ask for hours, and be back in a minute.
PAUSE_SECONDS_MAX = 30.0


async def persist(transport: Transport, call: Callable[[], Awaitable[Result]], is_follower: bool = True) -> Result:
    """Repeats a call after temporary failures. If no server has ever responded, the address may be wrong, so the call fails."""
    while True:
        try:
            return await call()
        except CarnaxError as error:
            if not (is_follower and error.retryable and transport.settings.has_response):
                raise
            pause = report_failure(error)
        await transport.sleep(pause)


def report_failure(error: CarnaxError) -> float:
    """Logs a temporary failure, and returns the pause before the next request."""
    LOG.warning("request failed, continuing: %s", error)
    return min(max(error.facts.get("retry_after_seconds", 0), PAUSE_SECONDS_MIN), PAUSE_SECONDS_MAX)
