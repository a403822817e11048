"""Clients with a token and default settings, which write, read and follow while the standby is promoted.

Each is a program with a topic as its last argument. Three separate instances of its library run at once, and print these lines:

    acknowledged N    the writer has stored the value N, counting from 1
    stopped           the input has ended, and the writer with it
    reading           the reader starts a request
    read N            its result: the latest value of the key, or the end offset, which is the same number
    followed N        the follower or the member of a consumer group has received the value N

Any error that a library passes to the application ends the program, unless it belongs to a single read that the library never repeats.
"""

import os
import pathlib
import sys
import threading
import time
from collections.abc import Callable, Iterable, Sequence

import view
from harness.process import Process
from harness.servers import TOKEN
from harness.waiting import wait_for
from regions import Regions, Site

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
JARS = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "ci-clients/java"
PYTHON = [sys.executable, str(HERE / "python_client.py")]
JAVA = ["java", "-Xmx200m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
COMMANDS = {
    **{library: [*PYTHON, library] for library in ["python", "command", "librdkafka"]},
    "typescript": ["node", str(ROOT / "sdk/typescript/dist/test/promotion.js")],
    **{f"java-{version}": [*JAVA, "-cp", f"{JARS}/{version}/*", str(HERE / "JavaClient.java")] for version in ["3.9", "4.3"]},
}
SHORT = ["python", "typescript", "command", "librdkafka"]
# These also run without the balancer, with the endpoints of both clusters.
WITH_LIST = ["python", "typescript"]
# Of their topics and groups.
PREFIX = "moving"
# The writes, reads and followed records that each client must complete in each cluster.
STEPS = 3


class Client(Process):
    def __init__(self, name: str, command: list[str], settings: dict[str, str], folder: pathlib.Path) -> None:
        super().__init__(name, pathlib.Path(command[0]), folder)
        self.topic = f"{PREFIX}-{name}"
        self.arguments, self.settings = [*command[1:], self.topic], settings
        self.acknowledged = self.reads = 0
        self.followed: list[int] = []
        self.old_reads: list[str] = []
        self.has_stopped = False
        self.longest_pause = 0.0

    def begin(self) -> None:
        self.start(with_pipes=True)
        threading.Thread(target=self.watch, args=[self.running().stdout], daemon=True).start()

    def watch(self, lines: Iterable[str]) -> None:
        before_read, written = 0, None
        for line in lines:
            match line.split():
                case ["acknowledged", value]:
                    now = time.monotonic()
                    self.longest_pause = max(self.longest_pause, now - (written or now))
                    self.acknowledged, written = int(value), now
                case ["stopped"]:
                    self.has_stopped = True
                case ["reading"]:
                    before_read = self.acknowledged
                case ["read", value]:
                    self.reads += 1
                    if int(value) < before_read:
                        self.old_reads.append(f"{value} after the acknowledgement of {before_read}")
                case ["followed", value]:
                    self.followed.append(int(value))

    def progress(self) -> list[int]:
        return [self.acknowledged, self.reads, len(self.followed)]

    def end_input(self) -> None:
        stdin = self.running().stdin
        assert stdin is not None
        stdin.close()


class Clients:
    def __init__(self, world: Regions, old: Site, new: Site, names: Sequence[str]) -> None:
        balanced = {"CARNAX_TOKEN": TOKEN, "AWS_EC2_METADATA_DISABLED": "true", "CARNAX_BIN_DIR": str(world.programs)}
        balanced |= {"CARNAX_ENDPOINT": f"http://{world.balancer.http_address}", "KAFKA_SERVERS": world.balancer.kafka_address}
        listed = balanced | {"CARNAX_ENDPOINT": f"http://{old.frontend.http_address},http://{new.frontend.http_address}"}
        self.all = [Client(name, COMMANDS[name], balanced, old.cluster.folder) for name in names]
        self.all += [Client(f"{name}-list", COMMANDS[name], listed, old.cluster.folder) for name in names if name in WITH_LIST]
        old.cluster.clients += self.all
        for client in self.all:
            old.frontend.call("PUT", f"/v1/topics/{client.topic}", {"partitions": 1})
            client.begin()

    def wait_until(self, what: str, condition: Callable[[Client], bool]) -> None:
        """Reports all clients that fail, not only the first."""

        def has_failed(client: Client) -> bool:
            return bool(client.old_reads) or client.process is None or client.process.poll() is not None

        try:
            wait_for(what, lambda: all(condition(client) or has_failed(client) for client in self.all))
        finally:
            failures = [
                f"{client.name} has read {client.old_reads[0]}" if client.old_reads else f"{client.failure()}\nprogress: {client.progress()}"
                for client in self.all
                if has_failed(client) or not condition(client)
            ]
            assert not failures, f"{what}:\n" + "\n".join(failures)

    def wait_for_progress(self) -> None:
        before = {client: client.progress() for client in self.all}
        self.wait_until(
            "progress of the clients", lambda client: all(now >= then + STEPS for now, then in zip(client.progress(), before[client], strict=True))
        )

    def finish(self, site: Site) -> None:
        """Each acknowledged value must be stored and followed once, and in order."""
        for client in self.all:
            client.end_input()
        self.wait_until("last records of the clients", lambda client: client.has_stopped and client.acknowledged in client.followed)
        for client in self.all:
            client.kill()
            expected = list(range(1, client.acknowledged + 1))
            stored = [int(record["value"]) for record in view.records(site.frontend, client.topic)]
            assert stored == expected, f"{client.name} has stored {stored}, with {client.acknowledged} acknowledgements"
            assert client.followed == expected, f"{client.name} has followed {client.followed}"
            print(f"{client.name}: {client.acknowledged} records, {client.reads} current reads, a pause of {client.longest_pause:.0f} s", flush=True)
