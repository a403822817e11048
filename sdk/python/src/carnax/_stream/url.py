"""Signs permission to read one key from an offset on. docs/dev/formats.md describes the signature."""

import base64
import hashlib
import hmac
import re
import time

from carnax._stream.position import StreamId

EXPIRY_SECONDS_MAX = 7 * 24 * 3_600


def read_url(endpoint: str, stream: StreamId, token: str | None, expires_in: float) -> str:
    if not 0 < expires_in <= EXPIRY_SECONDS_MAX:
        raise ValueError(f"invalid expires_in: {expires_in}, expected more than 0 and at most {EXPIRY_SECONDS_MAX} seconds")
    # Without a token, the server requires none.
    signed = {} if token is None else signature(stream, token, round((time.time() + expires_in) * 1_000))
    return f"{endpoint.rstrip('/')}/v1{stream.path(encoding='json', follow='true', **signed)}"


def signature(stream: StreamId, token: str, expires: int) -> dict[str, str]:
    match = re.fullmatch(r"carnax_([a-z0-9]+)_([A-Za-z0-9]+)", token)
    if not match:
        raise ValueError("invalid token for signing a URL, expected an access token of Carnax")
    token_id, secret = match.groups()
    lines = ["carnax-read-url-1", token_id, stream.topic, stream.topic_id, stream.partition, stream.offset, expires, stream.key]
    # The cluster stores only the hash of the secret.
    mac = hmac.digest(hashlib.sha256(secret.encode()).digest(), "\n".join(map(str, lines)).encode(), "sha256")
    return {"expires": str(expires), "signature": f"1.{token_id}.{base64.urlsafe_b64encode(mac).decode().rstrip('=')}"}
