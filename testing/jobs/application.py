"""An application in one SDK: two workers, and a client that schedules and changes jobs. All are processes with a restricted token.

`PROGRAM worker NAME TOPIC...` declares the topics `NAME-TOPIC` and `NAME-results`, and the queue NAME, and then works on 4 jobs at a time. It
prints "started JOB ID TIME" for each delivery, and "told JOB" if its handler is cancelled. A job has a `name`, a `gate` and an `action`. It
ends by storing its name in `NAME-results` together with its acknowledgement, except as follows:

| action | the handler                                                 |
|--------|-------------------------------------------------------------|
| ack    | acknowledges with an append without records                 |
| flaky  | fails in the first delivery                                 |
| hold   | waits while the file `gate` exists                          |
| poll   | takes 100 ms and postpones the job, while that file exists  |
| reject | rejects the job while that file exists                      |

`PROGRAM client NAME` reads lines `[CALL, ARGUMENT...]`, and prints `{"ok": RESULT}` or `{"error": TEXT}` for each. program.py has the calls.
"""

import dataclasses
import json
import pathlib
import re
from typing import Any, NamedTuple

from harness.process import Process
from harness.servers import Cluster

CONCURRENCY = 4
LEASE_MS = 2_000


class Start(NamedTuple):
    time_ms: int
    job: str
    id: str
    worker: str


class RefusedError(Exception):
    """The error of a call in an SDK."""


@dataclasses.dataclass
class Application:
    cluster: Cluster
    name: str
    program: list[str]
    # The running ones, the oldest first.
    workers: list[Process] = dataclasses.field(default_factory=list)
    all_workers: list[Process] = dataclasses.field(default_factory=list)

    def __post_init__(self) -> None:
        grants = [
            {"operations": ["read", "write", "create"], "topics": {"prefix": f"{self.name}-"}},
            {"operations": ["read", "write", "create"], "topics": {"name": self.name}},
            {"operations": ["group"], "groups": {"prefix": self.name}},
        ]
        self._token = self.cluster.frontends[0].call("POST", "/v1/tokens", {"grants": grants})["token"]
        # The application also changes and purges its queue.
        acl = {"principal": f"User:{self._token.split('_')[1]}", "resource_type": "group", "pattern": "prefixed", "name": self.name}
        self.cluster.frontends[0].call("POST", "/v1/acls", {"add": [acl | {"operation": "all", "permission": "allow"}]})
        self._client = self._process("client", "client", self.name)
        self._client.start(with_pipes=True)
        self._seen_warnings = 0

    def call(self, *call: object) -> Any:
        client = self._client.running()
        assert client.stdin and client.stdout, "it has pipes"
        print(json.dumps(call), file=client.stdin, flush=True)
        line = client.stdout.readline()
        assert line, self._client.failure()
        if "error" in (response := json.loads(line)):
            raise RefusedError(f"{self.name}: {call}: {response['error']}")
        return response["ok"]

    def refusal(self, *call: object) -> str:
        """The error of a call that must fail."""
        try:
            result = self.call(*call)
        except RefusedError as error:
            return str(error).removeprefix(f"{self.name}: {call}: ")
        raise AssertionError(f"{self.name}: {call} has returned {result}")

    def new_warnings(self) -> str:
        """What the client has logged since the last call of this method."""
        log = self._client.log.read_text()
        warnings = log[self._seen_warnings :]
        self._seen_warnings = len(log)
        return warnings

    def start_worker(self, topics: list[str]) -> None:
        worker = self._process(f"worker-{len(self.all_workers)}", "worker", self.name, *topics)
        worker.start()
        self.workers.append(worker)
        self.all_workers.append(worker)

    def check_workers(self) -> None:
        for worker in self.workers:
            worker.running()

    def starts(self) -> list[Start]:
        """In the order of their times."""
        return sorted(
            Start(int(time_ms), job, id, worker.name)
            for worker in self.all_workers
            for job, id, time_ms in re.findall(r"started (\S+) (\S+) (\d+)\n", worker.log.read_text(errors="replace"))
        )

    def holders(self) -> dict[str, str]:
        """The worker that has last started each job."""
        return {start.job: start.worker for start in self.starts()}

    def was_told(self, worker: str, job: str) -> bool:
        return f"told {job}\n" in (self.cluster.folder / f"{worker}.log").read_text(errors="replace")

    def _process(self, role: str, *arguments: str) -> Process:
        process = Process(f"{self.name}-{role}", pathlib.Path(self.program[0]), self.cluster.folder)
        # Each process prefers another frontend than the one before it.
        frontends = self.cluster.frontends[:: 1 if len(self.all_workers) % 2 else -1]
        endpoints = ",".join(f"http://{frontend.http_address}" for frontend in frontends)
        process.arguments, process.settings = [*self.program[1:], *arguments], {"CARNAX_ENDPOINT": endpoints, "CARNAX_TOKEN": self._token}
        self.cluster.clients.append(process)
        return process
