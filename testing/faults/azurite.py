"""Runs Azurite, the emulator of Azure Storage, with the container `carnax`: `azurite.py PORT`.

Prints the environment variables for clients, and ends when its input is closed.
"""

import base64
import contextlib
import email.utils
import hmac
import os
import secrets
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator

from harness.waiting import wait_for

ACCOUNT, CONTAINER = "tests", "carnax"


def create_container(endpoint: str, key: bytes) -> bool:
    headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    resource = [f"/{ACCOUNT}/{ACCOUNT}/{CONTAINER}", "restype:container"]
    # The signature has a line for each of eleven standard headers, which are not sent.
    signed = "\n".join(["PUT", *[""] * 11, *(f"{name}:{value}" for name, value in headers.items()), *resource])
    signature = base64.b64encode(hmac.digest(key, signed.encode(), "sha256")).decode()
    headers["authorization"] = f"SharedKey {ACCOUNT}:{signature}"
    request = urllib.request.Request(f"{endpoint}/{CONTAINER}?restype=container", headers=headers, method="PUT")
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30):
        return True


@contextlib.contextmanager
def running(port: int) -> Iterator[dict[str, str]]:
    """The variables for clients."""
    key = secrets.token_bytes(32)
    encoded, endpoint = base64.b64encode(key).decode(), f"http://127.0.0.1:{port}/{ACCOUNT}"
    command = ["azurite-blob", "--blobHost", "127.0.0.1", "--blobPort", str(port), "--inMemoryPersistence", "--disableTelemetry", "--silent"]
    environment = {**os.environ, "AZURITE_ACCOUNTS": f"{ACCOUNT}:{encoded}"}
    with tempfile.TemporaryDirectory() as folder, subprocess.Popen(command, stdout=subprocess.DEVNULL, cwd=folder, env=environment) as server:
        try:
            wait_for("start of Azurite", lambda: create_container(endpoint, key))
            connection = f"AccountName={ACCOUNT};AccountKey={encoded};BlobEndpoint={endpoint}"
            yield {"AZURE_STORAGE_CONNECTION_STRING": connection, "CARNAX_OBJECT_STORE": f"az://{CONTAINER}"}
        finally:
            server.kill()


if __name__ == "__main__":
    with running(int(sys.argv[1])) as variables:
        print(*(f"{name}={value}" for name, value in variables.items()), sep="\n", flush=True)
        sys.stdin.read()
