"""Readers with their defaults. The shape names their library."""

import functools
import itertools
import math
import re
import signal
import statistics
import subprocess
import time

from confluent_kafka import Producer

from harness.servers import NODE_PORT, S3_LATENCY
from harness.waiting import DEADLINE_SECONDS
from load import Load
from measurement import Run
from merges import merge
from reader_processes import Readers
from records import MB, append, value

SMALL_BYTES = 100
IDLE_SECONDS = 15
NARROW_PARTITIONS = 100
# About what the Java client needs for a record with 10,000 partitions.
SESSION_INTERVAL_SECONDS = 0.03
QUORUM_PARTITIONS = 6
QUORUM_BYTES = 1_000
REPLAY_BYTES = 5_000
FETCHES = 'carnax_frontend_kafka_requests_total{api="Fetch"}'


def own_groups(count: int) -> list[str]:
    return [f"group-{number}" for number in range(count)]


def write(run: Run, topic: str, numbers: range, partitions: int = 1, value_bytes: int = SMALL_BYTES) -> None:
    """Each segment has up to 100 records, which go to the partitions in turn."""
    append(run, topic, ({"partition": number % partitions, "value": value(number, value_bytes)} for number in numbers), per_request=100)


def settled_readers(run: Run, groups: list[str], topic: str, partitions: int, config: dict[str, object] | None = None) -> Readers:
    """Creates a topic, and returns readers that have read and committed one record in each partition."""
    run.create_topic(topic, partitions, config)
    readers = Readers(run, groups, [topic])
    readers.wait_for_groups(phase="stable")
    write(run, topic, range(partitions), partitions)
    readers.wait_for_records(range(partitions))
    readers.wait_for_groups(offsets=partitions, lag=0)
    return readers


def deliver(run: Run, readers: Readers, topic: str, records: int, partitions: int = 1, interval_seconds: float = 0) -> None:
    """Appends one record to each of the first partitions, whenever the readers have the previous ones and the interval has passed."""
    first = len(readers.expected)
    for start in range(first, first + records, partitions):
        due = time.monotonic() + interval_seconds
        write(run, topic, range(start, start + partitions), partitions)
        readers.wait_for_records(range(start, start + partitions))
        time.sleep(max(0, due - time.monotonic()))


def node_work(run: Run) -> tuple[float, float]:
    """The CPU time and the wake-ups of the nodes during a pause, which the short version omits."""
    if run.is_short:
        return math.nan, math.nan

    nodes = run.cluster.nodes
    seconds = sum(node.cpu_seconds() for node in nodes)
    wake_ups = [node.wake_ups() for node in nodes]
    time.sleep(IDLE_SECONDS)

    seconds = sum(node.cpu_seconds() for node in nodes) - seconds
    return seconds, sum((node.wake_ups() - before).total() for node, before in zip(nodes, wake_ups, strict=True))


def linearizable_reads(run: Run) -> float:
    return sum(node.metric("carnax_metadata_read_index_seconds_count", must_exist=True) for node in run.cluster.nodes)


def idle(run: Run) -> None:
    """Each reader has its own group, and waits for the same three partitions."""
    run.start(None, store_options=S3_LATENCY)
    # The start of the cluster causes work for some seconds.
    time.sleep(0 if run.is_short else 5)
    seconds_alone, wake_ups_alone = node_work(run)
    readers = settled_readers(run, own_groups(run.size), "events", 3)

    start, reads = time.monotonic(), linearizable_reads(run)
    with run.measure():
        time.sleep(3)
        run.result.units = run.size * 3
    run.note("reads/s", (linearizable_reads(run) - reads) / (time.monotonic() - start))

    log_bytes = run.counters()["log"]
    seconds, wake_ups = node_work(run)
    run.note("node CPU ratio", seconds / seconds_alone)
    run.note("node cores", seconds / IDLE_SECONDS)
    run.note("node wake-up ratio", wake_ups / wake_ups_alone)
    run.note("log per reader", (run.counters()["log"] - log_bytes) / run.size)

    deliver(run, readers, "events", 1)
    readers.finish()


def narrow_cpu(run: Run, records: int, interval_seconds: float) -> float:
    """The CPU time of the servers for the load `wide` with few partitions."""
    readers = settled_readers(run, ["narrow"], "narrow", NARROW_PARTITIONS)
    before = run.counters()["CPU µs"]
    deliver(run, readers, "narrow", records, interval_seconds=interval_seconds)
    used = run.counters()["CPU µs"] - before
    readers.finish()
    return used


def wide(run: Run, interval_seconds: float = 0) -> None:
    """One reader has all partitions of a topic, of which the first is busy.

    CPU times are comparable only with an interval. A client is slower with more partitions, and a record costs a server more after a longer sleep.
    """
    records = 1_000
    run.start(None)
    narrow = narrow_cpu(run, records, interval_seconds)
    readers = settled_readers(run, ["wide"], "wide", run.size)
    with run.measure():
        deliver(run, readers, "wide", records, interval_seconds=interval_seconds)
        run.result.units = records
    run.note("CPU ratio", run.result.totals["CPU µs"] / narrow)
    readers.finish()


def topics(run: Run) -> None:
    """One reader waits for many topics. It has one fetch in flight, so each lasts until the frontend counts the next."""
    run.start(None, store_options=S3_LATENCY)
    names = [f"events-{number}" for number in range(run.size)]
    for name in names:
        run.create_topic(name, 1)
    readers = Readers(run, ["group"], names)
    deliver(run, readers, names[0], 1)
    deliver(run, readers, names[-1], 1)

    arrivals: dict[float, float] = {}
    with run.measure():
        end = time.monotonic() + 30
        while time.monotonic() < end:
            arrivals.setdefault(run.frontend.metric(FETCHES, must_exist=True), time.monotonic())
            time.sleep(0.05)
        run.result.units = run.size
    durations = [later - earlier for earlier, later in itertools.pairwise([*arrivals.values(), end])]
    run.note("longest fetch ms", max(durations) * 1_000)
    run.note("longest/median fetch", max(durations) / statistics.median(durations))

    deliver(run, readers, names[run.size // 2], 1)
    readers.finish()


def bytes_from_nodes(run: Run) -> int:
    """What the frontend has received on its open connections to the nodes."""
    nodes = " or ".join(f"dst {node.address}:{NODE_PORT}" for node in run.cluster.nodes)
    sockets = subprocess.check_output(["ss", "--tcp", "--info", "--processes", "--oneline", nodes], text=True)
    counts = re.findall(rf"pid={run.frontend.running().pid},.* bytes_received:(\d+)", sockets)
    assert counts, f"no connections with a count of bytes: {sockets}"
    return sum(map(int, counts))


def groups(run: Run) -> None:
    """All groups read the end of one `quorum` topic. The writer does not wait for them, so their positions differ."""
    records = 200 if run.is_short else 1_500
    # Nodes accept small appends only with a backup and three voters.
    run.start(None, store_options=S3_LATENCY, has_backup=True)
    run.cluster.wait_for_voters()
    readers = settled_readers(run, own_groups(run.size), "events", QUORUM_PARTITIONS, {"append.durability": "quorum"})
    numbers = range(QUORUM_PARTITIONS, QUORUM_PARTITIONS + records)

    sent, inline = bytes_from_nodes(run), run.frontend.metric("carnax_frontend_inline_bytes_total")
    producer = Producer({"bootstrap.servers": run.cluster.bootstrap_servers(), "enable.idempotence": True})
    with run.measure():
        for number in numbers:
            producer.produce("events", value(number, QUORUM_BYTES), partition=number % QUORUM_PARTITIONS)
            time.sleep(0.002)
        assert producer.flush(DEADLINE_SECONDS) == 0
        readers.wait_for_records(numbers)
        run.result.units = records * run.size
    inline = run.frontend.metric("carnax_frontend_inline_bytes_total") - inline
    assert inline >= records * QUORUM_BYTES, f"only {inline:,.0f} bytes were small appends"
    run.note("sent per inline byte", (bytes_from_nodes(run) - sent) / inline)
    readers.finish()


def members(run: Run) -> None:
    """One group has a member for each partition, and each append has a record for each."""
    run.start(None, store_options=S3_LATENCY)
    readers = settled_readers(run, ["group"] * run.size, "events", run.size)
    with run.measure():
        deliver(run, readers, "events", 20 * run.size, partitions=run.size)
        run.result.units = 20 * run.size
    readers.finish()


def replay_seconds(run: Run, group: str, records: range) -> float:
    readers = Readers(run, [group], ["events"])
    readers.wait_for_records(records)
    readers.finish()
    return readers.last_arrival - readers.started


def empty_cache(run: Run) -> None:
    run.frontend.stop()
    run.frontend.start()
    run.cluster.wait_until_healthy()


def replay(run: Run, partitions: int, is_merged: bool) -> None:
    """A cold read of the size in MB: first from a store without delays, and then with the latency and the bandwidth of S3."""
    records = range(run.size * MB // REPLAY_BYTES)
    run.start(None, store_options=[*S3_LATENCY, "--bandwidth", "s3"])
    run.cluster.store.signal(signal.SIGUSR2)
    run.create_topic("events", partitions)
    write(run, "events", records, partitions, REPLAY_BYTES)
    if is_merged:
        worker = merge(run, partitions)
        assert worker.metric("carnax_frontend_merged_bytes_total") >= run.size * MB / 2, "too few slices for merges: raise the size"
        worker.stop()
        run.cluster.servers.remove(worker)

    without_delays = math.nan
    if not run.is_short:
        empty_cache(run)
        without_delays = replay_seconds(run, "fast", records)

    empty_cache(run)
    run.cluster.store.signal(signal.SIGUSR2)
    with run.measure():
        seconds = replay_seconds(run, "slow", records)
        run.result.units = run.size
    run.note("MB/s", run.size / seconds)
    run.note("speed ratio", without_delays / seconds)
    run.note("read per byte", run.result.value("read") / MB)


def replay_load(partitions: int, is_merged: bool, short_size: int = 0) -> Load:
    name = f"replay-{partitions}-{'merged' if is_merged else 'unmerged'}"
    function = functools.partial(replay, partitions=partitions, is_merged=is_merged)
    at_most = {"read per byte": 1.1}
    reasons: dict[str, str] = {}
    if is_merged:
        at_most["GETs"] = 1.2
        reasons["GETs"] = "up to one for each block; slices below 1 MiB can share a GET"
    return Load(name, function, "MB", LIBRARIES, 20, short_size, at_most=at_most, at_least={"speed ratio": 0.7}, reasons=reasons)


# The short version runs the second library of a load.
WITHOUT_SESSIONS = ("rust", "librdkafka", "python")
WITH_GROUPS = ("java", "librdkafka", "rust")
LIBRARIES = (*WITH_GROUPS, "python")
# They depend on times or on timers, so they have a limit only at 10 N, and none in the short version.
TIMED = {"node CPU ratio", "node wake-up ratio", "log per reader", "CPU ratio", "longest/median fetch", "speed ratio"}
# They compare two short times, between which the speed of a machine can change by half.
NOISY = {"node CPU ratio", "speed ratio"}
FEW_PLANS = {"plans": 0.5}
IDLE = FEW_PLANS | {"node CPU ratio": 1.3, "node wake-up ratio": 2.5, "log per reader": 700, "reads/s": 5}
# Java also repeats its offset commit every 5 s, which needs a linearizable read.
IDLE_JAVA = FEW_PLANS | {"node CPU ratio": 1.3, "node wake-up ratio": 4.5, "log per reader": 700}
RENEWALS = dict.fromkeys(["entries", "log"], "each group renews its offsets once in 10 minutes")
WIDE_COMMITS = dict.fromkeys(["log", "CPU µs"], "Java commits all its partitions together; the CPU ratio has its own limit")
EACH_PARTITION = {"CPU µs": "without a fetch session, each request names all partitions"}
LOOKUPS = {"plans": "the reader looks for new partitions once a minute, which plans each existing one"}
SENT_ONCE = FEW_PLANS | {"sent per inline byte": 2.0}
BACKUP = {"written": "the backup writes at its own times"}
wide_session = functools.partial(wide, interval_seconds=SESSION_INTERVAL_SECONDS)
LOADS = [
    Load("readers-idle", idle, "reader and second", WITHOUT_SESSIONS, size=50, short_size=2, at_most=IDLE, reasons=RENEWALS, nodes=3),
    Load("readers-idle-java", idle, "reader and second", ("java",), size=50, at_most=IDLE_JAVA, reasons=RENEWALS, nodes=3),
    Load("readers-wide-session", wide_session, "record", ("java",), size=1_000, at_most=FEW_PLANS | {"CPU ratio": 3}, reasons=WIDE_COMMITS),
    Load("readers-wide-plain", wide, "record", ("rust", "librdkafka"), size=1_000, at_most=FEW_PLANS, reasons=EACH_PARTITION),
    Load("readers-wide-python", wide, "record", ("python",), size=1_000, at_most={"plans": 100}, reasons=EACH_PARTITION | LOOKUPS),
    Load("readers-topics", topics, "topic", ("java", "librdkafka"), size=200, at_most={"longest/median fetch": 3}, nodes=3),
    Load("readers-groups", groups, "record and group", LIBRARIES, size=2, short_size=1, at_most=SENT_ONCE, reasons=BACKUP, nodes=3),
    Load("readers-members", members, "record", WITH_GROUPS, size=20, at_most=FEW_PLANS),
    replay_load(1, is_merged=False),
    replay_load(1, is_merged=True),
    replay_load(100, is_merged=False, short_size=1),
    replay_load(100, is_merged=True),
]
