"""Reaches the function URLs of LocalStack, whose names many resolvers do not know."""

import socket

import httpx

# Inside the containers of LocalStack, this name has another address.
LOCALSTACK = ".localhost.localstack.cloud"


def is_local(host: str) -> bool:
    return ".lambda-url." in host and host.endswith((".localhost", LOCALSTACK))


def needs_loopback(host: str) -> bool:
    """Can block on a lookup of the local name."""
    try:
        return not (host.endswith(LOCALSTACK) and socket.getaddrinfo(host, None))
    except socket.gaierror:
        return True


def send_to_loopback(request: httpx.Request) -> None:
    """The header `Host` and the name for TLS stay."""
    request.extensions["sni_hostname"] = request.url.host
    request.url = request.url.copy_with(host="127.0.0.1")
