"""Sends requests, repeats them as long as that may help, and changes the endpoint where one fails."""

import abc
import asyncio
import contextlib
import dataclasses
import functools
import json
import os
import pathlib
import random
import re
import ssl
import time
import urllib.parse
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from typing import Any, ClassVar, Self, TypeVar

import httpx

from carnax._deadline import seconds_of, send_in_time
from carnax._error import CarnaxError
from carnax._loopback import is_local, needs_loopback, send_to_loopback
from carnax._response import REQUEST_ID, connection_error, foreign_error, is_endpoint_failure, read_response
from carnax._signer import Sign, Signer, sign_setting

# Another endpoint may respond where one hangs.
ATTEMPT_SECONDS = 10.0
ATTEMPT_SECONDS_MIN = 0.1
# An attempt also has the time to send its body at 2 Mbit/s.
UPLOAD_BYTES_PER_SECOND = 250_000
BACKOFF_SECONDS_MIN, BACKOFF_SECONDS_MAX = 0.05, 2.0
POOL = httpx.Limits(max_connections=100, max_keepalive_connections=20)
POOL_OF_POLLS = httpx.Limits(max_connections=10_000, max_keepalive_connections=20)

Token = str | Callable[[], str]
Result = TypeVar("Result")


class TokenFile:
    """The token in a file, which is read again at most once a second. A pipe is read only once."""

    def __init__(self, path: str) -> None:
        self._path = pathlib.Path(path)
        self._token, self._read = self._text(), time.monotonic()

    def __call__(self) -> str:
        # The file can be missing or empty while it is replaced.
        with contextlib.suppress(OSError):
            if time.monotonic() - self._read >= 1 and self._path.is_file():
                self._token, self._read = self._text().strip() or self._token, time.monotonic()
        return self._token

    def _text(self) -> str:
        """A token is ASCII, so this also decodes UTF-16, with or without a byte order mark."""
        return self._path.read_bytes().decode("utf-8-sig", "ignore").replace("\0", "")


class Settings:
    test_endpoint: ClassVar[str | None] = None
    """The server of a running test. It replaces the default, which a client of a module has read before the test."""

    def __init__(
        self, endpoint: str | Sequence[str] | None, token: Token | None, timeout: float, tls: ssl.SSLContext | None, sign: Sign | None = None
    ) -> None:
        self._is_default = endpoint is None
        if endpoint is None:
            endpoint = os.environ.get("CARNAX_ENDPOINT") or "http://127.0.0.1:8080"
        self._endpoints = [url.strip().rstrip("/") for url in (endpoint.split(",") if isinstance(endpoint, str) else endpoint)]
        if not self._endpoints or not all(re.fullmatch(r"https?://[^\s@?#]+", url) for url in self._endpoints):
            raise ValueError("invalid endpoint, expected http://HOST:PORT or https://HOST:PORT")
        if not timeout > 0:
            raise ValueError(f"invalid timeout: {timeout}")
        if token is None:
            token = os.environ.get("CARNAX_TOKEN") or None
        if token is None and (path := os.environ.get("CARNAX_TOKEN_FILE")):
            token = TokenFile(path)
        self._token, self._sign = token, sign_setting(sign)
        self._signers: dict[str, Signer] = {}
        # By name of a local function URL: whether its requests go to the loopback address.
        self.loopback: dict[str, bool] = {}
        self.timeout = timeout
        # Whether a request has succeeded. Until then, a response that is not from Carnax suggests a wrong address.
        self.has_succeeded = False
        self.has_response = False
        # The endpoints whose gateways pass request ids on. A response of these without one is not from Carnax.
        self.with_request_ids: set[str] = set()
        # How far the clock of this machine is behind that of the cluster, once an idempotency key has expired because of it.
        self.clock_lag_ms = 0
        # Loading the authorities is slow.
        has_https = any(url.startswith("https:") for url in self._endpoints)
        self.tls = tls or (default_tls() if has_https else ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))

    @property
    def endpoints(self) -> list[str]:
        return [self.test_endpoint] if self._is_default and self.test_endpoint else self._endpoints

    def signer(self, endpoint: str) -> Signer:
        if endpoint not in self._signers:
            self._signers[endpoint] = Signer(endpoint, "off" if endpoint == self.test_endpoint else self._sign, self._token is not None)
        return self._signers[endpoint]

    def token(self) -> str | None:
        if self._token is None or (self._is_default and self.test_endpoint):
            return None
        token = (self._token if isinstance(self._token, str) else self._token()).strip()
        # The error of httpx would contain the token.
        if not re.fullmatch(r"[!-~]+", token):
            raise ValueError("invalid access token")
        return token

    def token_for_request(self) -> str | None:
        """A function can fail for a while, such as one that asks an identity provider."""
        try:
            return self.token()
        except Exception as error:
            if not callable(self._token):
                raise
            detail = f"cannot get the access token: {type(error).__name__}: {error}"
            raise CarnaxError({"code": "token_failed", "detail": detail, "retryable": True, "side_effects": "none"}) from error


def default_tls() -> ssl.SSLContext:
    path = os.environ.get("CARNAX_CA_FILE", "").strip() or None
    try:
        return ssl.create_default_context(cafile=path)
    except OSError as error:
        raise ValueError(f"invalid CARNAX_CA_FILE: {path}: {error}") from error


@dataclasses.dataclass(frozen=True)
class Request:
    method: str
    path: str
    body: object = None
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict)
    wait: float = 0
    """How long the server may wait before it responds."""
    attempt_seconds: float = ATTEMPT_SECONDS
    check: Callable[[Any], None] | None = None
    """Raises an error that the body of a successful response contains."""
    expected_field: str | None = None
    """A successful response without this field is not from Carnax."""
    is_idempotent: bool = True
    """If not, it is repeated only after failures without side effects."""
    attempt_headers: Callable[[], Mapping[str, str]] = dict
    """Returns further headers for each attempt."""


class Transport(abc.ABC):
    def __init__(self, settings: Settings, limits: httpx.Limits = POOL) -> None:
        self.settings, self._limits = settings, limits
        self._current = 0

    @functools.cached_property
    def _for_polls(self) -> Self:
        """Has its own connections. Each long poll holds one, and other requests must not wait for those."""
        return type(self)(self.settings, POOL_OF_POLLS)

    @property
    def endpoint(self) -> str:
        endpoints = self.settings.endpoints
        return endpoints[self._current % len(endpoints)]

    async def send(self, request: Request) -> Any:
        """Returns the JSON body of the response. A request that is cancelled may still take effect."""
        endpoints = self.settings.endpoints
        deadline = time.monotonic() + self.settings.timeout + request.wait
        content = None if request.body is None else to_json(request.body).encode()
        backoff, attempt_seconds = BACKOFF_SECONDS_MIN, request.attempt_seconds + len(content or b"") / UPLOAD_BYTES_PER_SECOND
        side_effects, failed_endpoints = False, 0
        previous: CarnaxError | None = None
        while True:
            current = self._current % len(endpoints)
            seconds = min(attempt_seconds + request.wait, max(deadline - time.monotonic(), ATTEMPT_SECONDS_MIN))
            try:
                return await self._attempt(endpoints[current], request, content, seconds)
            except CarnaxError as error:
                error.side_effects = side_effects = side_effects or error.side_effects
                delay = max(backoff * random.uniform(0.5, 1), error.facts.get("retry_after_seconds", 0))
                may_help = error.retryable
                if is_endpoint_failure(error):
                    self._current = (current + 1) % len(endpoints)
                    failed_endpoints += 1
                    # Another endpoint may also have a certificate that is trusted.
                    if failed_endpoints % len(endpoints):
                        delay, may_help = 0, may_help or error.code == "connection_failed"
                may_repeat = may_help and (request.is_idempotent or not side_effects)
                if not may_repeat or time.monotonic() + delay + ATTEMPT_SECONDS_MIN > deadline:
                    # The deadline has shortened the last attempt, so the error before it says more.
                    if previous and error.code == "timeout" and seconds < attempt_seconds + request.wait:
                        previous.side_effects = side_effects
                        raise previous from None
                    raise
                if error.code == "timeout":
                    attempt_seconds *= 2
                previous = error
            await self.sleep(delay)
            backoff = min(2 * backoff, BACKOFF_SECONDS_MAX)

    async def _attempt(self, endpoint: str, request: Request, content: bytes | None, seconds: float) -> Any:
        headers = {"accept": "application/json", "content-type": "application/json", **request.headers, **request.attempt_headers()}
        if token := self.settings.token_for_request():
            headers["authorization"] = f"Bearer {token}"
        url = f"{endpoint}/v1{request.path}"
        timeout = {"timeout": httpx.Timeout(seconds).as_dict()}
        signer = self.settings.signer(endpoint)

        outgoing = httpx.Request(request.method, url, headers=headers, content=content, extensions=timeout)
        unsigned = await self.call_blocking(lambda: signer.sign(outgoing)) if signer.may_block else signer.sign(outgoing)
        if await self._needs_loopback(outgoing.url.host):
            send_to_loopback(outgoing)

        try:
            response = await (self._for_polls if request.wait else self).exchange(outgoing)
        except httpx.RequestError as error:
            raise connection_error(endpoint, error, self.settings.has_succeeded) from error

        self.settings.has_response = True
        if cause := signer.refusal(response, unsigned):
            detail = f"unexpected response from {endpoint}, status 403: {cause}"
            retryable = self.settings.has_succeeded
            raise CarnaxError({"code": "invalid_response", "detail": detail, "status": 403, "retryable": retryable, "side_effects": "none"})
        body = read_response(response, request.expected_field)
        if REQUEST_ID in response.headers:
            self.settings.with_request_ids.add(endpoint)
        elif endpoint in self.settings.with_request_ids:
            body = None
        if body is None:
            raise foreign_error(endpoint, response, self.settings.has_succeeded)
        self.settings.has_succeeded = True
        if request.check:
            request.check(body)
        return body

    async def _needs_loopback(self, host: str) -> bool:
        known = self.settings.loopback
        if is_local(host) and host not in known:
            known[host] = await self.call_blocking(lambda: needs_loopback(host))
        return known.get(host, False)

    @abc.abstractmethod
    async def call_blocking(self, function: Callable[[], Result]) -> Result: ...

    @abc.abstractmethod
    async def exchange(self, request: httpx.Request) -> httpx.Response:
        """The whole response must arrive within the timeout of the request."""

    @abc.abstractmethod
    async def sleep(self, seconds: float) -> None: ...

    async def close(self) -> None:
        if "_for_polls" in vars(self):
            await self._for_polls.close()


class AsyncTransport(Transport):
    """Connections belong to the event loop that has opened them, so each loop has its own."""

    def __init__(self, settings: Settings, limits: httpx.Limits = POOL) -> None:
        super().__init__(settings, limits)
        self._pools: dict[tuple[int, asyncio.AbstractEventLoop], tuple[httpx.AsyncClient, AsyncGenerator[httpx.AsyncClient, None]]] = {}

    async def exchange(self, request: httpx.Request) -> httpx.Response:
        owner = (os.getpid(), asyncio.get_running_loop())
        if owner not in self._pools or self._pools[owner][0].is_closed:
            for ended in [other for other in self._pools.copy() if other[1].is_closed()]:
                self._pools.pop(ended, None)
            lifetime = open_pool(self.settings.tls, self._limits)
            self._pools[owner] = (await anext(lifetime), lifetime)
        try:
            # The timeouts of httpx come first, because they tell whether anything was sent.
            async with asyncio.timeout(seconds_of(request) + ATTEMPT_SECONDS_MIN):
                return await self._pools[owner][0].send(request)
        except TimeoutError as error:
            raise httpx.ReadTimeout("timed out") from error
        except ssl.SSLError as error:
            # After the handshake, only the blocking client of httpx converts these.
            raise httpx.ReadError(str(error)) from error

    async def call_blocking(self, function: Callable[[], Result]) -> Result:
        return await asyncio.to_thread(function)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def close(self) -> None:
        if pool := self._pools.pop((os.getpid(), asyncio.get_running_loop()), None):
            await pool[1].aclose()
        await super().close()


async def open_pool(tls: ssl.SSLContext, limits: httpx.Limits) -> AsyncGenerator[httpx.AsyncClient, None]:
    """A generator, because `asyncio.run` closes those before it closes its loop."""
    http = httpx.AsyncClient(verify=tls, limits=limits)
    try:
        yield http
    finally:
        await http.aclose()


class BlockingTransport(Transport):
    """Its coroutines block instead of suspending, so they need no event loop."""

    def __init__(self, settings: Settings, limits: httpx.Limits = POOL) -> None:
        super().__init__(settings, limits)
        self._http, self._process = httpx.Client(verify=settings.tls, limits=limits), os.getpid()

    async def exchange(self, request: httpx.Request) -> httpx.Response:
        # After a fork, two processes would read each other's responses from the same connection.
        if self._process != os.getpid() or self._http.is_closed:
            self._http, self._process = httpx.Client(verify=self.settings.tls, limits=self._limits), os.getpid()
        return send_in_time(self._http, request)

    async def call_blocking(self, function: Callable[[], Result]) -> Result:
        return function()

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def close(self) -> None:
        self._http.close()
        await super().close()


def to_json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def present(**fields: object) -> dict[str, object]:
    """Leaves out the fields that are None."""
    return {name: value for name, value in fields.items() if value is not None}


def quoted(name: str) -> str:
    # httpx would take these two for relative paths.
    return name.replace(".", "%2E") if name in (".", "..") else urllib.parse.quote(name, safe="")
