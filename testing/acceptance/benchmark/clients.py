"""Producers and consumers, as programs with one interface. Each has the defaults of its library, except that librdkafka is idempotent.

A program gets its `Load` in the variables LOAD_*. It prints `ready` when it is connected, and starts at the first line of its input. The
second line stops a producer, and tells a consumer the number of records to wait for. The program then writes its log (records.py), and
prints the number of records that it has sent or received. An error that the library passes to the application ends the program.
"""

import dataclasses
import functools
import os
import pathlib
import select
import subprocess
import sys
import tempfile
from collections.abc import Iterator

from cluster import ZONES, Cluster
from harness.process import Process
from harness.waiting import DEADLINE_SECONDS
from records import ACKNOWLEDGED, RECEIVED, Entry

HERE = pathlib.Path(__file__).resolve().parent
INSTALLED = (HERE.parents[2] / os.environ.get("CARGO_TARGET_DIR", "target") / "ci-clients").resolve()


def installed(part: str) -> pathlib.Path:
    if not (INSTALLED / part / "installed").exists():
        raise FileNotFoundError(f"missing programs in {INSTALLED}: run testing/kafka/interop/install.sh {part}")
    return INSTALLED / part


@dataclasses.dataclass(frozen=True)
class Load:
    topic: str
    partitions: int
    # Records per second of each producer. With 0, it keeps `window` records without an acknowledgement; otherwise there is no such limit.
    rate: int = 0
    window: int = 0
    bytes: int = 1_000
    # The only partition that librdkafka writes to; -1 leaves the choice to the keys.
    partition: int = -1
    # The seconds that a client waits for the last acknowledgements, or for the next record.
    patience: int = 30
    # Whether records wait for uploads.
    durability: str = "bucket"
    # With more than 0, a Java producer writes in transactions of this duration.
    commit_ms: int = 0
    # An access token or a JWT, with which librdkafka logs in.
    token: str = ""


@dataclasses.dataclass(frozen=True)
class Program:
    # The part of testing/kafka/interop/install.sh with its library.
    part: str
    mode: str

    def command(self) -> list[str]:
        installed(self.part)
        if self.part != "java":
            return [sys.executable, "-B", str(HERE / "load.py"), self.mode]
        # These options save CPU time, which the clients share with the servers.
        options = ["-Xmx600m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        return ["java", *options, "-cp", f"{java_classes().name}:{INSTALLED}/java/4.3/*", "Load", self.mode]


@dataclasses.dataclass(frozen=True)
class Library:
    producer: Program
    consumer: Program


LIBRDKAFKA = Library(Program("python", "librdkafka"), Program("python", "consumer"))
OLD_LIBRDKAFKA = Library(Program("python_old", "librdkafka"), Program("python_old", "consumer"))
KAFKA_PYTHON = Library(Program("python", "kafka-python"), LIBRDKAFKA.consumer)
JAVA = Library(Program("java", "producer"), Program("java", "consumer"))
# A consumer of librdkafka without a group, which starts to fetch at the first line of its input.
REPLAY = Program("python", "replay")
# Commits `window` transactions and as many plain offsets with librdkafka, without waiting for its input.
COMMITS = Program("python", "commits")


@functools.cache
def java_classes() -> tempfile.TemporaryDirectory[str]:
    folder = tempfile.TemporaryDirectory(prefix="carnax-benchmark-")
    options = ["-J-XX:TieredStopAtLevel=1", "-Xlint:all,-path,-classfile", "-Werror", "-proc:none"]
    subprocess.run(["javac", *options, "-cp", f"{INSTALLED}/java/4.3/*", "-d", folder.name, HERE / "Load.java"], check=True)
    # The simple logger starts a second faster.
    factory = "log4j2.loggerContextFactory=org.apache.logging.log4j.simple.SimpleLoggerContextFactory\n"
    pathlib.Path(folder.name, "log4j2.component.properties").write_text(factory)
    return folder


class Client(Process):
    """A running program. Its number selects its zone."""

    def __init__(self, cluster: Cluster, program: Program, load: Load, number: int) -> None:
        executable, *arguments = program.command()
        super().__init__(f"{load.topic}-{program.mode}-{number}", pathlib.Path(executable), cluster.folder)
        self.entries_file = self.log.with_suffix(".entries")
        self.format = RECEIVED if program.mode in ("consumer", "replay") else ACKNOWLEDGED
        values = dataclasses.asdict(load) | {"number": number, "zone": ZONES[number], "log": self.entries_file}
        values |= {"servers": cluster.bootstrap_servers(), "ca": cluster.authority or ""}
        variables = {f"LOAD_{name.upper()}": str(value) for name, value in values.items()}
        # While an idempotent librdkafka producer has five records of a partition in flight and more are queued, the thread of its
        # broker spins. On shared cores that slows the servers down, which puts more records in flight.
        self.prefix = ["nice", "-n", "15"] if program.mode == "librdkafka" and load.durability == "bucket" else []
        self.arguments, self.settings = arguments, variables | {"PYTHONPATH": str(INSTALLED / program.part)}
        cluster.clients.append(self)
        self.start(with_pipes=True)

    def tell(self, line: object) -> None:
        print(line, file=self.running().stdin)

    def read_line(self) -> str:
        assert self.process is not None and self.process.stdout is not None
        assert select.select([self.process.stdout], [], [], DEADLINE_SECONDS)[0], self.failure()
        line: str = self.process.stdout.readline()
        assert line, self.failure()
        return line

    def finish(self) -> int:
        """Returns the number of records sent or received."""
        count = int(self.read_line())
        self.kill()
        return count

    def entries(self) -> Iterator[Entry]:
        return (Entry(*fields) for fields in self.format.iter_unpack(self.entries_file.read_bytes()))
