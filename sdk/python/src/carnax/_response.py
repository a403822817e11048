"""Turns the result of one attempt into a body or an error."""

import re
from typing import Any

import httpx

from carnax._error import CarnaxError


def connection_error(endpoint: str, error: httpx.RequestError) -> CarnaxError:
    code = "timeout" if isinstance(error, httpx.TimeoutException) else "connection_failed"
    side_effects = "none" if isinstance(error, httpx.ConnectError | httpx.ConnectTimeout | httpx.PoolTimeout) else "possible"
    return CarnaxError({"code": code, "detail": f"no response from {endpoint}: {error!r}", "retryable": True, "side_effects": side_effects})


def read_response(response: httpx.Response, expected_field: str | None) -> dict[str, Any] | None:
    """Returns None if the response is not from Carnax."""
    try:
        body = response.json()
    except ValueError:
        body = None
    if isinstance(body, dict) and response.is_success:
        return body if expected_field is None or expected_field in body else None
    if isinstance(body, dict) and "code" in body and "retryable" in body:
        raise CarnaxError(body)
    return None


def foreign_error(endpoint: str, response: httpx.Response, has_succeeded: bool) -> CarnaxError:
    """The error for a response from a gateway, or from another server."""
    status = response.status_code
    # Gateways check their limits before they forward a request.
    refusal = {"status": status, "side_effects": "none"}
    if status == 413:
        return CarnaxError(refusal | {"code": "too_large", "detail": f"request too large for {endpoint}"})
    if status == 429:
        if re.fullmatch("[0-9]{1,9}", wait := response.headers.get("retry-after", "")):
            refusal["retry_after_seconds"] = int(wait)
        return CarnaxError(refusal | {"code": "too_many_requests", "detail": f"throttled by {endpoint}", "retryable": True})

    # Web servers answer an unknown method with 501.
    retryable = has_succeeded or status == 408 or (status >= 500 and status != 501)
    detail = f"unexpected response from {endpoint}, status {status}"
    if response.has_redirect_location:
        detail += f": the redirect to {response.headers['location']} is not followed"
    elif not retryable:
        detail += ": not from Carnax, check the endpoint"
    return CarnaxError({"code": "invalid_response", "detail": detail, "status": status, "retryable": retryable})


def is_endpoint_failure(error: CarnaxError) -> bool:
    """Whether another endpoint may be able to handle the request."""
    if error.code == "invalid_response":
        return error.retryable
    return error.code != "token_failed" and error.status in (None, 502, 503, 504)
