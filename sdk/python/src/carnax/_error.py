"""The error of a request."""

from collections.abc import Mapping
from typing import Any

from carnax._reason import Reason, parse_reason


class CarnaxError(Exception):
    """A request that has failed, after all retries that could help."""

    code: str
    """The error code of the server, such as `topic_not_found`, or one of the client.

    These are `connection_failed`, `timeout`, `invalid_response`, `signing_failed` and `token_failed`.
    Readers of a stream also get `stream_failed` and `stream_idle`.
    """
    reason: Reason | str | None
    """The cause, if the code has several. It is plain text if it is newer than this client."""
    status: int | None
    """The HTTP status, if there was a response."""
    retryable: bool
    """Whether the same call can succeed later."""
    side_effects: bool
    """Whether the failed call may have had an effect."""
    facts: Mapping[str, Any]
    """The problem document, with fields such as `request_id`, `expected`, `actual` and `limit`."""

    def __init__(self, problem: Mapping[str, Any]) -> None:
        super().__init__(problem)
        self.code = problem["code"]
        self.reason = parse_reason(problem.get("reason"))
        self.status = problem.get("status")
        self.retryable = problem.get("retryable", False)
        self.side_effects = problem.get("side_effects") != "none"
        self.facts = problem

    def __str__(self) -> str:
        return f"{self.code}: {self.facts.get('detail') or self.facts.get('title')}"


def older_server(problem: Mapping[str, Any]) -> CarnaxError:
    """Adds the remedy to a problem that shows that the server lacks a route or a field."""
    advice = "the server may be older than this client: upgrade the servers first, and run `carnax cluster upgrade`"
    return CarnaxError({**problem, "detail": f"{problem.get('detail')}; {advice}"})
