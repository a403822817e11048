"""The workloads. Each runs on one system, checks the stored records, and returns its figures."""

import dataclasses
import functools
import pathlib
import re
import sys
import time
from collections.abc import Callable

import report
from comparison.clients import HERE, entry_of, fill, java, read, started
from comparison.systems import CROSSING_SHARE, System
from harness.process import Process
from harness.waiting import DEADLINE_SECONDS, wait_for
from records import ACKNOWLEDGED, Entry, check
from traffic import Window

RECORD_BYTES = 1_000
BACKLOG_PARTITIONS = 6
LARGE_BATCHES = ("batch.size=1000000", "linger.ms=50")
# The settings with which librdkafka has as little in flight as a default Java producer.
SMALL_BATCHES = {"batch.size": 16_384, "max.in.flight": 5}


@dataclasses.dataclass(frozen=True)
class Options:
    # The folder with the Java clients. In a distribution, the tools are beside it.
    jars: pathlib.Path
    seconds: float
    warm_up: float
    # The measured time is extended until this many records are stored.
    records_min: int = 0
    # For workloads that end with their backlog.
    backlog_bytes: int = 0
    deadline: float = 0

    def tool(self, name: str) -> pathlib.Path:
        return self.jars.parent / "bin" / f"{name}.sh"


@dataclasses.dataclass
class Result:
    figures: dict[str, float]
    # The growth of the system's counters.
    growth: dict[str, float]
    # What went wrong, such as `unfinished`.
    remarks: list[str] = dataclasses.field(default_factory=list)


Workload = Callable[[System, Options], Result]


class Meter:
    """Measures a system from its creation until `result`."""

    def __init__(self, system: System) -> None:
        self.system, self.start = system, time.monotonic_ns()
        self.before = system.counters()

    def elapsed(self) -> float:
        return (time.monotonic_ns() - self.start) / 1e9

    def result(self, written_bytes: int, read_bytes: int = 0, seconds: float | None = None) -> Result:
        seconds = seconds or self.elapsed()
        growth = {name: value - self.before[name] for name, value in self.system.counters().items()}
        handled_bytes = written_bytes or read_bytes
        per_month = report.SECONDS_PER_MONTH / seconds

        figures = {"MB/s": handled_bytes / seconds / 1e6, "seconds": seconds, "cores": growth["cpu seconds"] / seconds}
        if handled_bytes:
            figures["CPU s/GB"] = growth["cpu seconds"] / handled_bytes * 1e9
        figures |= {"MiB": self.system.memory_mib(), "PUT/s": growth.get("puts", 0) / seconds}
        if growth.get("appended"):
            figures |= {"% inline": 100 * growth["inline"] / growth["appended"], "% merged": 100 * growth["merged"] / growth["appended"]}

        figures["$ requests"] = growth.get("request dollars", 0) * per_month
        figures["$ servers"] = self.system.bytes_between_zones(written_bytes, growth) * report.PRICE_PER_BYTE_BETWEEN_ZONES * per_month
        figures["$ clients"] = (written_bytes + read_bytes) * CROSSING_SHARE * report.PRICE_PER_BYTE_BETWEEN_ZONES * per_month
        return Result(figures, growth)


def measure_producer(system: System, options: Options, topic: str) -> tuple[Result, Window]:
    """Measures a running producer after the warm-up."""
    time.sleep(options.warm_up)
    meter = Meter(system)
    before, start = system.stored(topic), time.monotonic_ns()
    time.sleep(options.seconds)
    wait_for(f"{options.records_min} records", lambda: system.stored(topic) - before >= options.records_min)
    after, end = system.stored(topic), time.monotonic_ns()
    return meter.result((after - before) * RECORD_BYTES, seconds=(end - start) / 1e9), Window(start, end, {}, {}, {})


def wait_for_first_record(system: System, client: Process, topic: str) -> None:
    wait_for(f"first record of {client.name}", lambda: client.running() and system.stored(topic))


@dataclasses.dataclass(frozen=True)
class PerfTest:
    """kafka-producer-perf-test at full speed. It is ended after the measured time."""

    partitions: int = 1
    settings: tuple[str, ...] = ()

    def __call__(self, system: System, options: Options) -> Result:
        topic = system.create_topic(self.partitions)
        arguments = ["--topic", topic, "--num-records", 10**9, "--record-size", RECORD_BYTES, "--throughput", -1]
        arguments += ["--producer-props", f"bootstrap.servers={system.bootstrap_servers}", *self.settings]
        with started(system, options.tool("kafka-producer-perf-test"), *arguments) as client:
            wait_for_first_record(system, client, topic)
            result, _ = measure_producer(system, options, topic)
            client.running()

        # The tool fills each value with random letters.
        values = [message.value()[:32] for message in read(system, topic)]
        acknowledged = sum(map(int, re.findall(r"^(\d+) records sent", client.log.read_text(), re.MULTILINE)))
        assert len(set(values)) == len(values) >= acknowledged, f"{len(values)} stored, {len(set(values))} distinct, {acknowledged} acknowledged"
        return result


@dataclasses.dataclass(frozen=True)
class Producers:
    """Producers that log each acknowledgement, so that the latencies exclude the warm-up."""

    partitions: int = 1
    count: int = 1
    # Records per second of each; 0 is full speed.
    rate: int = 0
    settings: tuple[str, ...] = ()
    is_librdkafka: bool = False

    def __call__(self, system: System, options: Options) -> Result:
        topic = system.create_topic(self.partitions)
        log, servers = system.folder / f"{topic}.entries", system.bootstrap_servers
        if self.is_librdkafka:
            command = [sys.executable, "-B", "-P", HERE / "librdkafka.py", topic, self.rate, log, servers]
        else:
            command = [*java(options.jars, "Producers"), topic, self.count, self.rate, log, f"bootstrap.servers={servers}", *self.settings]

        with started(system, *map(str, command), with_pipes=True) as client:
            wait_for_first_record(system, client, topic)
            result, window = measure_producer(system, options, topic)
            output, _ = client.running().communicate("stop\n", DEADLINE_SECONDS)
        assert output, client.failure()

        acknowledged = [Entry(*fields) for fields in ACKNOWLEDGED.iter_unpack(log.read_bytes())]
        check([int(output)] * self.count, acknowledged, map(entry_of, read(system, topic)))

        # A producer that falls behind may get no acknowledgement for the records that were due in the window.
        times = sorted(entry.done - entry.sent for entry in acknowledged if window.start <= entry.done < window.end)
        if self.rate and times:
            result.figures |= {"p50 ms": times[len(times) // 2] / 1e6, "p99 ms": times[len(times) * 99 // 100] / 1e6}
        if result.figures["MB/s"] < 0.9 * self.count * self.rate * RECORD_BYTES / 1e6:
            result.remarks.append("rate not sustained")
        return result


def consumer_perf_test(system: System, options: Options, fill_settings: dict[str, int] | None = None) -> Result:
    """kafka-consumer-perf-test on five times the backlog. The time excludes joining the group."""
    topic, records = system.create_topic(BACKLOG_PARTITIONS), 5 * options.backlog_bytes // RECORD_BYTES
    filling = Meter(system)
    fill(system, topic, records, RECORD_BYTES, fill_settings)
    written = filling.result(records * RECORD_BYTES).figures

    meter = Meter(system)
    arguments = ["--bootstrap-server", system.bootstrap_servers, "--topic", topic, "--messages", records, "--timeout", int(options.deadline * 1_000)]
    with started(system, options.tool("kafka-consumer-perf-test"), *arguments) as client:
        client.wait()

    lines = client.log.read_text().splitlines()
    heading = next(line for line in lines if line.startswith("start.time"))
    columns = dict(zip(heading.split(", "), lines[-1].split(", "), strict=True))
    assert int(columns["data.consumed.in.nMsg"]) == records, client.failure()

    result = meter.result(0, records * RECORD_BYTES, int(columns["fetch.time.ms"]) / 1_000)
    # The CPU time includes the start of the tool.
    del result.figures["cores"]
    if "% inline" in written:
        result.figures["% inline"] = written["% inline"]
    return result


def measure_copy(meter: Meter, options: Options, destination: str, backlog: list[Entry], record_bytes: int) -> Result:
    """Reads the copy of a backlog until it is complete, or until the deadline."""
    copied: list[Entry] = []
    for message in read(meter.system, destination, lambda: len(copied) >= len(backlog) or meter.elapsed() > options.deadline):
        copied.append(entry_of(message))
    result = meter.result(len(copied) * record_bytes, len(copied) * record_bytes)

    is_finished = len(copied) >= len(backlog)
    check([len(backlog)] * BACKLOG_PARTITIONS, backlog if is_finished else [], copied)
    if not is_finished:
        result.remarks.append(f"unfinished: {len(copied):,} of {len(backlog):,} records")
    return result


@dataclasses.dataclass(frozen=True)
class Streams:
    """Exactly-once Streams copies a backlog from six partitions to one. The time runs from its first record to its last commit."""

    record_bytes: int
    settings: tuple[str, ...] = ()

    def __call__(self, system: System, options: Options) -> Result:
        source, destination = system.create_topic(BACKLOG_PARTITIONS), system.create_topic(1)
        backlog = fill(system, source, options.backlog_bytes // self.record_bytes, self.record_bytes)
        command = [*java(options.jars, "Copy"), source, destination, f"bootstrap.servers={system.bootstrap_servers}", f"application.id={source}"]
        command += [f"state.dir={system.folder}/streams", "processing.guarantee=exactly_once_v2", *self.settings]

        with started(system, *command) as client:
            wait_for("start of Streams", lambda: client.running() and "copying" in client.log.read_text(), pause_seconds=0.02)
            result = measure_copy(Meter(system), options, destination, backlog, self.record_bytes)

        if fenced := client.log.read_text().count("Detected that the thread is being fenced"):
            result.remarks.append(f"times fenced: {fenced}")
        return result


def mirror_maker(system: System, options: Options) -> Result:
    """MirrorMaker copies a backlog within one system, which has both of its aliases. The time runs from the first copied record."""
    source = system.create_topic(BACKLOG_PARTITIONS)
    destination = system.create_topic(BACKLOG_PARTITIONS, f"a.{source}")
    backlog = fill(system, source, options.backlog_bytes // RECORD_BYTES, RECORD_BYTES)

    # An earlier run leaves its group and its internal topics behind, so each has its own alias.
    alias, file = f"b-{source}", system.folder / f"{source}.properties"
    settings = {"clusters": f"a,{alias}", f"a->{alias}.enabled": "true", "topics": source}
    settings |= {f"{name}.bootstrap.servers": system.bootstrap_servers for name in ["a", alias]}
    # This only shortens the start.
    settings[f"{alias}->a.emit.heartbeats.enabled"] = "false"
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))

    with started(system, options.tool("connect-mirror-maker"), file) as client:
        wait_for_first_record(system, client, destination)
        return measure_copy(Meter(system), options, destination, backlog, RECORD_BYTES)


WORKLOADS: dict[str, Workload] = {
    "full-speed": PerfTest(),
    "steady": Producers(rate=1_000),
    "librdkafka": Producers(rate=1_000, is_librdkafka=True),
    "large-batches": PerfTest(12, LARGE_BATCHES),
    "consumer": consumer_perf_test,
    "consumer-small-batches": functools.partial(consumer_perf_test, fill_settings=SMALL_BATCHES),
    "streams": Streams(10_000),
    "streams-1kB": Streams(RECORD_BYTES, ("commit.interval.ms=1000",)),
    "mirror-maker": mirror_maker,
    "merges": Producers(24, count=3, rate=5_000),
    **{f"partitions-{partitions}": Producers(partitions) for partitions in [1, 2, 3, 6, 12, 24]},
    **{f"producers-{count}": Producers(count=count) for count in [1, 2, 3, 5, 10, 20, 50]},
}
