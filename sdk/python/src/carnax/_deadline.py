"""Ends a blocking exchange at a deadline. The timeouts of httpx apply to each read, so they never end a response that trickles."""

import contextvars
import time
from collections.abc import Mapping
from typing import Any

import httpx

DEADLINE: contextvars.ContextVar[float] = contextvars.ContextVar("deadline")


def seconds_of(request: httpx.Request) -> float:
    return float(request.extensions["timeout"]["read"])


def send_in_time(http: httpx.Client, request: httpx.Request) -> httpx.Response:
    DEADLINE.set(time.monotonic() + seconds_of(request))
    request.extensions["trace"] = limit_reads
    return http.send(request)


def limit_reads(event: str, details: Mapping[str, Any]) -> None:
    """Changes each new connection, which later requests use with their own deadlines."""
    if not event.endswith((".connect_tcp.complete", ".start_tls.complete")):
        return
    stream = details["return_value"]
    read = stream.read

    def read_until_deadline(max_bytes: int, timeout: float | None = None) -> Any:
        remaining = DEADLINE.get() - time.monotonic()
        if remaining <= 0:
            raise httpx.ReadTimeout("timed out")
        return read(max_bytes, remaining)

    stream.read = read_until_deadline
