"""The Kafka clients, as programs with one interface. Fields of lines are separated by tabs, and NULL stands for a missing value.

    PROGRAM produce TOPIC CODEC    appends lines `TIMESTAMP KEY VALUE` with the headers source=test and source=, until its input ends
    PROGRAM session TOPIC ID       takes the steps `send PARTITION KEY VALUE`, `begin`, `commit` and `abort`, and prints `done` after each.
                                   `fail` is a `send` for which the library must report an error.
                                   ID is the transactional id. If it is empty, the producer is only idempotent, if it can be
    PROGRAM consume TOPIC GROUP    prints `record PARTITION OFFSET TIMESTAMP KEY VALUE HEADERS` until its input ends, then commits and leaves.
                                   Java and librdkafka also print `assigned PARTITIONS` in each rebalance

Each error that the library passes to the application ends the program with a status other than 0. The programs connect to KAFKA_SERVERS.
With KAFKA_CA, they use TLS, KAFKA_MECHANISM, KAFKA_USER and KAFKA_PASSWORD. Consumers also use KAFKA_ZONE and KAFKA_GROUP_PROTOCOL, if they can.
With KAFKA_CONTINUE, the consumers of Sarama and kafkajs only log the errors from which their library recovers.
"""

import contextlib
import dataclasses
import os
import pathlib
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterable
from typing import NamedTuple, Self

from harness.waiting import DEADLINE_SECONDS, wait_for

HERE = pathlib.Path(__file__).resolve().parent
INSTALLED = (HERE.parents[2] / os.environ.get("CARGO_TARGET_DIR", "target") / "ci-clients").resolve()
CODECS = ("none", "gzip", "snappy", "zstd", "lz4")
HEADERS = "source=test,source="
NULL = "NULL"


class Record(NamedTuple):
    partition: int
    offset: int
    timestamp: int
    key: str
    value: str
    headers: str


@dataclasses.dataclass(frozen=True)
class Client:
    name: str
    # What install.sh has to have installed.
    parts: list[str]
    command: list[str]
    variables: dict[str, str] = dataclasses.field(default_factory=dict)
    codecs: tuple[str, ...] = CODECS
    sets_timestamps: bool = True
    has_transactions: bool = True
    is_idempotent: bool = True
    # Whether it joins a classic group in two requests, of which the first gets MEMBER_ID_REQUIRED.
    asks_for_member_id: bool = True
    # Whether a consumer commits the end of a partition even if no record is directly before it.
    commits_holes: bool = True
    # What it reports after a failed login.
    refusal: str = "access token unknown or revoked"

    def is_installed(self) -> bool:
        return all((INSTALLED / part / "installed").exists() for part in self.parts)

    def with_consumer_protocol(self) -> Self:
        variables = {**self.variables, "KAFKA_GROUP_PROTOCOL": "consumer"}
        return dataclasses.replace(self, name=f"{self.name}-kip-848", variables=variables, asks_for_member_id=False)


def java(version: str, main: str) -> list[str]:
    classes = f"{INSTALLED}/java/classes:{INSTALLED}/java/{version}/*"
    return ["java", "-Xmx600m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classes, main]


def python(name: str, library: str, *parts: str) -> Client:
    path = ":".join(str(INSTALLED / part) for part in parts)
    return Client(name, list(parts), [sys.executable, str(HERE / "python_client.py"), library], {"PYTHONPATH": path})


def old(client: Client) -> Client:
    """A version from before transactions and member ids."""
    return dataclasses.replace(client, has_transactions=False, asks_for_member_id=False, commits_holes=False)


def go(name: str, program: str) -> Client:
    return Client(name, ["go"], [f"{INSTALLED}/go/{program}"], commits_holes=False)


JAVA_3 = Client("java-3.9", ["java"], java("3.9", "Client"))
JAVA_4 = Client("java-4.3", ["java"], java("4.3", "Client"))
LIBRDKAFKA = python("librdkafka-2.16", "librdkafka", "python")
OLD_LIBRDKAFKA = python("librdkafka-2.3", "librdkafka", "python_old")
OLD_KAFKA_PYTHON = python("kafka-python-2.0", "kafka-python", "python_old", "python")
# The clients that can log in.
CLIENTS = [
    JAVA_3,
    JAVA_4,
    OLD_LIBRDKAFKA,
    LIBRDKAFKA,
    LIBRDKAFKA.with_consumer_protocol(),
    Client("kcat", ["kcat"], [str(HERE / "kcat.sh")], sets_timestamps=False, has_transactions=False, is_idempotent=False),
    # Its version of SASL has no errors: the connection closes.
    dataclasses.replace(old(OLD_KAFKA_PYTHON), refusal="<authenticating>", is_idempotent=False),
    python("kafka-python-3.0", "kafka-python", "python"),
    python("aiokafka", "aiokafka", "python"),
    Client("kafkajs", ["node"], ["node", str(HERE / "node/client.js")], {"NODE_PATH": f"{INSTALLED}/node/node_modules"}, CODECS[:2]),
    # Debian's LZ4 library for Go rejects the valid block checksums of aiokafka. Sarama 1.22 lacks the version of Produce for zstd.
    dataclasses.replace(old(go("sarama-1.22", "sarama-old")), codecs=CODECS[:3], refusal="SASL Authentication failed"),
    dataclasses.replace(go("sarama-1.45", "sarama"), codecs=CODECS[:4]),
]
ALL_CLIENTS = [*CLIENTS, dataclasses.replace(old(go("kafka-go-0.2", "kafka-go")), is_idempotent=False)]


class Program:
    """A running client. Its errors go to a file in the folder."""

    def __init__(self, client: Client, variables: dict[str, str], folder: pathlib.Path, *arguments: str) -> None:
        self.records: list[Record] = []
        self.assignments: list[int] = []
        self.steps_done = 0
        with tempfile.NamedTemporaryFile(dir=folder, prefix=f"{client.name}-{arguments[0]}-", suffix=".log", delete=False) as log:
            self.log = pathlib.Path(log.name)
            environment = {**os.environ, "PYTHONUTF8": "1", **variables, **client.variables}
            command = [*client.command, *arguments]
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, env=environment, encoding="utf-8")
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def read(self) -> None:
        assert self.process.stdout is not None
        with self.process.stdout as lines:
            for line in lines:
                match line.rstrip("\n").split("\t"):
                    case ["assigned", partitions]:
                        self.assignments.append(int(partitions))
                    case ["done"]:
                        self.steps_done += 1
                    case ["record", partition, offset, timestamp, key, value, headers]:
                        self.records.append(Record(int(partition), int(offset), int(timestamp), key, value, headers))

    def write(self, rows: Iterable[tuple[object, ...]]) -> None:
        assert self.process.stdin is not None
        # A program that has failed is reported with its log when it is awaited.
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.writelines("\t".join(map(str, row)) + "\n" for row in rows)
            self.process.stdin.flush()

    def step(self, *fields: object) -> None:
        """Takes a step of a session, and waits until it is done."""
        done = self.steps_done
        self.write([fields])
        wait_for(f"{fields[0]} ({self.log.name})", lambda: self.steps_done > done or not self.is_running())

    def is_running(self) -> bool:
        """Fails if it is not."""
        assert self.process.poll() is None, self.failure()
        return True

    def end_input(self) -> None:
        assert self.process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.close()

    def wait(self) -> int:
        """Ends the input, and returns the exit status."""
        self.end_input()
        wait_for(f"end of the client ({self.log.name})", lambda: self.process.poll() is not None)
        self.reader.join(DEADLINE_SECONDS)
        return self.process.returncode

    def finish(self) -> None:
        assert self.wait() == 0, self.failure()

    def failure(self) -> str:
        return f"exit status {self.process.returncode}; {self.log.name} ends with:\n{self.log.read_text(errors='replace')[-1500:]}"
