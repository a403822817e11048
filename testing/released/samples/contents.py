"""What has been written to a sample, and which of its responses are recorded at the end."""

import dataclasses
from typing import Any

from api import Api


@dataclasses.dataclass
class Request:
    # Tells the test which fields may change, by a restore or with time.
    kind: str
    path: str
    body: object = None
    headers: dict[str, str] = dataclasses.field(default_factory=dict)

    def record(self, api: Api) -> dict[str, Any]:
        answer = api.get(self.path) if self.body is None else api.call("POST", self.path, self.body, self.headers)
        return dataclasses.asdict(self) | {"answer": answer}


@dataclasses.dataclass
class Jobs:
    """The values of the unfinished jobs of a queue."""

    queue: str
    waiting: list[str] = dataclasses.field(default_factory=list)
    # With their receipts.
    leased: dict[str, str] = dataclasses.field(default_factory=dict)
    scheduled: list[str] = dataclasses.field(default_factory=list)

    def end_leases(self) -> None:
        self.waiting += self.leased
        self.leased = {}


@dataclasses.dataclass
class Contents:
    # The second number of the version: 4 for 0.4.
    minor: int
    requests: list[Request] = dataclasses.field(default_factory=list)
    jobs: list[Jobs] = dataclasses.field(default_factory=list)
    tables: list[str] = dataclasses.field(default_factory=list)
    # Each may read the topic that is its key.
    tokens: dict[str, str] = dataclasses.field(default_factory=dict)

    def expect(self, kind: str, *paths: str) -> None:
        self.requests += [Request(kind, path) for path in paths]
