"""One client behind a gateway with faults, for the scenarios of behavior.py."""

import os
import pathlib
import random
import re
import time
from collections.abc import Callable, Sequence

from faulty_gateway import Fault, FaultyGateway, Request
from gateway import credentials
from harness.process import Process
from harness.servers import TOKEN
from harness.waiting import wait_for
from sdk import KEY, PARTS, Sdk

SHORT_TIMEOUT_SECONDS = 4
LONG_LEASE_MS = 600_000


class Trial:
    def __init__(self, sdk: Sdk, gateway: FaultyGateway, seed: int, is_long: bool) -> None:
        self.sdk, self.gateway, self.is_long = sdk, gateway, is_long
        self.random = random.Random(f"{seed} {sdk.name}")
        self.parts = PARTS[sdk.language]
        self.records = 0
        # Otherwise, Node.js lets its heap grow by itself, which would hide a leak.
        sdk.settings["NODE_OPTIONS"] = "--max-old-space-size=64 --max-semi-space-size=1"
        self.log_in(self.random.choice(["token", "iam"]))

    def log_in(self, method: str) -> None:
        port, settings = self.gateway.server_port, self.sdk.settings
        settings |= {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull, **credentials("KEY")}
        if method == "token":
            settings |= {"CARNAX_ENDPOINT": f"http://127.0.0.1:{port}", "CARNAX_TOKEN": TOKEN}
        else:
            settings |= {"CARNAX_ENDPOINT": f"http://id.lambda-url.eu-west-1.localhost:{port}", "CARNAX_TOKEN": ""}

    def shorten_timeout(self) -> None:
        """The long form keeps the defaults."""
        if not self.is_long:
            self.sdk.settings |= {"TIMEOUT_MS": str(SHORT_TIMEOUT_SECONDS * 1_000), "CARNAX_TIMEOUT": str(SHORT_TIMEOUT_SECONDS)}

    def inject(self, faults: Sequence[Fault], share: float = 1) -> None:
        """Replaces the faults of the gateway."""
        self.gateway.choose = lambda _: self.random.choice(faults) if faults and self.random.random() < share else None

    def count(self, condition: Callable[[Request, Fault | None], object]) -> int:
        return sum(bool(condition(*entry)) for entry in self.gateway.requests.copy())

    def fail(self, command: str, argument: str = "") -> str:
        """Returns the error of a command that must fail."""
        result = self.sdk.attempt(command, argument)
        assert result.returncode != 0, f"{command} has succeeded: {result.stdout}"
        return result.stderr

    def serve(self, parts: list[str] | None = None) -> Process:
        """Starts the worker and the followers, and returns when all have done some work."""
        self.parts = parts or self.parts
        self.sdk.serve(self.parts)
        self.add("succeed")
        wait_for("the start", lambda: self.has_started(lambda: self.sdk.serve(self.parts)), pause_seconds=0.3)
        self.wait_for_progress()
        return self.sdk.workers[-1]

    def has_started(self, start: Callable[[], Process]) -> bool:
        """On a busy machine, the first response can take longer than a short timeout. The client then rightly ends, and is started again."""
        worker = self.sdk.workers[-1]
        if worker.process and worker.process.poll() is not None and "no response from" in worker.log.read_text():
            worker = start()
        worker.running()
        return all(self.sdk.starts() if part == "worker" else self.followed(part) for part in self.parts)

    def add(self, action: str) -> None:
        self.sdk.add(action, key=KEY)
        self.records += 1

    def advance(self) -> None:
        self.add("succeed")
        self.wait_for_progress()

    def wait_for_progress(self) -> None:
        """Waits until all jobs are acknowledged and followed."""
        self.wait_for_followers()
        if "worker" in self.parts:
            self.wait_for("the acknowledgements", lambda: self.sdk.has(backlog=0, leased=0, waiting=0, kept=0))
            assert {start.offset for start in self.sdk.starts()} == set(range(self.records)), self.sdk.starts()

    def wait_for_followers(self) -> None:
        followers, expected = [part for part in self.parts if part != "worker"], list(range(self.records))
        self.wait_for("the followers", lambda: all(expected[-1] in self.followed(part) for part in followers))
        for part in followers:
            # A group repeats records whose offsets it could not commit.
            actual = list(dict.fromkeys(self.followed(part))) if part == "group" else self.followed(part)
            assert actual == expected, f"the follower of a {part} has read {actual}"

    def followed(self, part: str) -> list[int]:
        return [int(offset) for offset in re.findall(rf"followed {part} (\d+)\n", self.sdk.workers[-1].log.read_text(errors="replace"))]

    def wait_for(self, what: str, condition: Callable[[], object]) -> None:
        """Fails at once if the latest process ends."""
        wait_for(what, lambda: self.sdk.workers[-1].running() and condition(), pause_seconds=0.3)

    def keep_running(self, seconds: float) -> None:
        for _ in range(round(seconds)):
            time.sleep(1)
            self.sdk.workers[-1].running()

    def usage(self) -> tuple[float, int]:
        """The resident MiB and the open files of the latest process, with its children."""
        folders = [pathlib.Path(f"/proc/{pid}") for pid in self.sdk.workers[-1].family()]
        pages = sum(int((folder / "statm").read_text().split()[1]) for folder in folders)
        return pages * os.sysconf("SC_PAGE_SIZE") / 2**20, sum(len(os.listdir(folder / "fd")) for folder in folders)
