"""The HTTP API of a server of any release."""

import json
import urllib.error
import urllib.request
from typing import Any

from harness.waiting import wait_for

# Not a secret: the samples are public.
TOKEN = "carnax_ops_0000000000000000000000000000000000000000"
REQUEST_SECONDS = 60
FOREVER = {"retention.ms": "-1"}


class Api:
    def __init__(self, address: str) -> None:
        self.address = address
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def call(self, method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> Any:
        """Raises OSError if the server is unavailable, and AssertionError for other refusals."""
        # A duplicate must have the same bytes, and the test writes JSON with sorted names and without spaces.
        data = None if body is None else json.dumps(body, sort_keys=True, separators=(",", ":")).encode()
        headers = {"authorization": f"Bearer {TOKEN}", "content-type": "application/json", **(headers or {})}
        request = urllib.request.Request(f"http://{self.address}{path}", data, headers, method=method)

        try:
            with self.opener.open(request, timeout=REQUEST_SECONDS) as response:
                return json.loads(response.read() or "null")
        except urllib.error.HTTPError as error:
            # A new cluster gets its token just after its start.
            failure = OSError if error.code >= 500 or error.code == 401 else AssertionError
            raise failure(f"{method} {path}: {error.code} {error.read().decode()}") from None

    def get(self, path: str) -> Any:
        """Retries while the server is unavailable."""
        return wait_for(f"response to {path}", lambda: self.call("GET", path))

    def create_topic(self, name: str, config: dict[str, str] | None = None, partitions: int = 1) -> None:
        self.call("PUT", f"/v1/topics/{name}", {"partitions": partitions, "config": FOREVER | (config or {})})

    def append(self, topic: str, *records: dict[str, Any], query: str = "") -> Any:
        return self.call("POST", f"/v1/topics/{topic}/records{query}", {"records": records})

    def read(self, topic: str, partition: int) -> list[Any]:
        """All records of a partition, with bytes in base64."""
        records: list[Any] = []
        start = "at=earliest"
        while True:
            page = self.get(f"/v1/topics/{topic}/partitions/{partition}/records?{start}&max_records=1000&encoding=base64")
            records += page["records"]
            if page["next_offset"] >= page["high_watermark"]:
                return records
            start = f"offset={page['next_offset']}"
