"""Turns the result of one attempt into a body or an error."""

import re
import ssl
from typing import Any

import httpx

from carnax._error import CarnaxError, older_server

REQUEST_ID = "carnax-request-id"
UNKNOWN_CALL = ("route_not_found", "method_not_allowed")
# What OpenSSL reports for a response that is not TLS.
NOT_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG")


def connection_error(endpoint: str, error: httpx.RequestError, has_succeeded: bool) -> CarnaxError:
    if isinstance(error, httpx.ConnectError) and (detail := wrong_configuration(endpoint, error)):
        # After a success, the settings of the client are right, and the gateway may recover.
        return CarnaxError({"code": "connection_failed", "detail": detail, "retryable": has_succeeded, "side_effects": "none"})
    code = "timeout" if isinstance(error, httpx.TimeoutException) else "connection_failed"
    side_effects = "none" if isinstance(error, httpx.ConnectError | httpx.ConnectTimeout | httpx.PoolTimeout) else "possible"
    return CarnaxError({"code": code, "detail": f"no response from {endpoint}: {error!r}", "retryable": True, "side_effects": side_effects})


def wrong_configuration(endpoint: str, error: BaseException | None) -> str | None:
    while error and not isinstance(error, ssl.SSLError):
        error = error.__cause__ or error.__context__
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the certificate of {endpoint} is not trusted: {error.verify_message}; a private authority needs CARNAX_CA_FILE"
    return f"{endpoint} does not use TLS: use http" if getattr(error, "reason", None) in NOT_TLS else None


def read_response(response: httpx.Response, expected_field: str | None) -> dict[str, Any] | None:
    """Returns None if the response is not from Carnax."""
    try:
        body = response.json()
    except ValueError:
        body = None
    if isinstance(body, dict) and response.is_success:
        return body if expected_field is None or expected_field in body else None
    if isinstance(body, dict) and "code" in body and "retryable" in body:
        raise older_server(body) if body["code"] in UNKNOWN_CALL else CarnaxError(body)
    return None


def foreign_error(endpoint: str, response: httpx.Response, has_succeeded: bool) -> CarnaxError:
    """The error for a response from a gateway, or from another server."""
    status = response.status_code
    facts: dict[str, object] = {"status": status}
    if re.fullmatch("[0-9]{1,9}", wait := response.headers.get("retry-after", "")):
        facts["retry_after_seconds"] = int(wait)
    # Gateways check their limits before they forward a request.
    if status == 413:
        return CarnaxError(facts | {"code": "too_large", "detail": f"request too large for {endpoint}", "side_effects": "none"})
    if status == 429:
        return CarnaxError(facts | {"code": "too_many_requests", "detail": f"throttled by {endpoint}", "retryable": True, "side_effects": "none"})

    # Web servers answer an unknown method with 501.
    retryable = has_succeeded or status == 408 or (status >= 500 and status != 501)
    detail = f"unexpected response from {endpoint}, status {status}"
    if response.has_redirect_location:
        detail += f": the redirect to {response.headers['location']} is not followed"
    elif not retryable:
        detail += ": not from Carnax, check the endpoint"
    elif response.is_success and REQUEST_ID not in response.headers:
        detail += f": the header {REQUEST_ID} is missing"
    return CarnaxError(facts | {"code": "invalid_response", "detail": detail, "retryable": retryable})


def is_endpoint_failure(error: CarnaxError) -> bool:
    """Whether another endpoint may be able to handle the request."""
    if error.code == "invalid_response":
        return error.retryable
    return error.code != "token_failed" and error.status in (None, 502, 503, 504)
