"""The workloads of Kafka clients, with their targets."""

import dataclasses
import time

import report
from clients import JAVA, KAFKA_PYTHON, LIBRDKAFKA, Library, Load, java_classes
from cluster import INLINE_BYTES, SEGMENTS, ZONES, Cluster, Plan
from harness.waiting import wait_for
from run import Run
from traffic import Traffic

# A byte on the Raft path crosses zones this often: to the leader, to two followers, and to two of three readers.
ZONE_CROSSINGS = 4.67
APPENDED_BYTES = "carnax_frontend_appended_bytes_total"
UPLOADS = "carnax_frontend_upload_seconds_count"
MERGED_BYTES = "carnax_frontend_merged_bytes_total"
PLANNED_PARTITIONS = "carnax_frontend_planned_partitions_total"
# A replay takes little more than a second, and so can one slow GET.
REPLAYS = 5


@dataclasses.dataclass(frozen=True)
class Pipeline:
    """Three zones, each with a producer of 500 keyed records of 1 kB per second and a consumer of all partitions."""

    plan: Plan = Plan()
    library: Library = LIBRDKAFKA
    partitions: int = 100
    durability: str = "bucket"
    share_of_seconds: float = 1.0
    p50_ms_max: float = 350
    p99_ms_max: float | None = 900
    puts_max: float | None = 16
    gets_max: float | None = 50
    # With a target, one consumer then reads everything through restarted frontends.
    replay_mb_per_second_min: float | None = None

    def __call__(self, run: Run) -> None:
        name = run.name
        with run.cluster(self.plan) as cluster:
            load = Load(run.name, self.partitions, rate=500, durability=self.durability)
            traffic = Traffic(cluster, self.library, load, len(ZONES), with_consumers=True)
            window = traffic.measure(run.seconds * self.share_of_seconds, [INLINE_BYTES, MERGED_BYTES])
            produce_p50, produce_p99, _ = window.percentiles(traffic.acknowledged)
            p50, p99, _ = window.percentiles(traffic.received)
            report_acknowledged(name, traffic, report.cores(window))
            report.line(name, "end to end p50, ms", p50, self.p50_ms_max, details=f"produce {produce_p50:,.0f}")
            report.line(name, "end to end p99, ms", p99, self.p99_ms_max, details=f"produce {produce_p99:,.0f}")
            report.line(name, "PUT/s", window.requests["put"], self.puts_max)
            report.line(name, "GET/s", window.requests["get"], self.gets_max, details=f"{window.metrics[MERGED_BYTES] / 1e6:.1f} MB/s merged")
            zones = window.metrics[INLINE_BYTES] * ZONE_CROSSINGS * report.PRICE_PER_BYTE_BETWEEN_ZONES * report.SECONDS_PER_MONTH
            details = f"and {zones:,.0f} for traffic between zones" if zones else ""
            report.line(name, "dollars per month for requests", report.dollars_per_month(window), self.gets_max and 260, details=details)
            if notices := cluster.get("/v1/cluster").get("notices"):
                report.line(name, "notices in the cluster status", len(notices), details=" ".join(notices))
            if self.replay_mb_per_second_min is not None:
                report_replay(name, traffic, self.replay_mb_per_second_min)


def report_replay(name: str, traffic: Traffic, mb_per_second_min: float) -> None:
    """The GETs follow the number of slices, which depends on how long ago the last merge was."""
    cluster, runs = traffic.cluster, []
    for _ in range(REPLAYS):
        cluster.restart(*cluster.frontends)
        cluster.take_store_requests()
        runs.append((traffic.replay(), cluster.take_store_requests()["get"]))
    seconds, gets = sorted(runs)[REPLAYS // 2]
    megabytes = len(traffic.acknowledged) * traffic.load.bytes / 1e6
    slices = cluster.leader().metric("carnax_metadata_slices") / traffic.load.partitions
    report.line(name, "replay, MB/s", megabytes / seconds, at_least=mb_per_second_min, details=f"{megabytes:.0f} MB, median of {REPLAYS}")
    report.line(name, "replay, GETs per MB", gets / megabytes, at_most=6, details=f"{slices:.0f} slices per partition")


def report_acknowledged(name: str, traffic: Traffic, details: str = "") -> None:
    report.line(name, "acknowledged, %", 100 * len(traffic.acknowledged) / sum(traffic.sent), at_least=100, details=details)


def restarts(run: Run) -> None:
    """The pipeline while every server is restarted in turn, and a frontend is killed."""
    with run.cluster(Plan()) as cluster:
        traffic = Traffic(cluster, LIBRDKAFKA, Load(run.name, 100, rate=500), len(ZONES), with_consumers=True)

        def disturb() -> None:
            pause = run.seconds / 60
            for server in cluster.nodes + cluster.frontends:
                time.sleep(pause)
                cluster.restart(server)
            time.sleep(pause)
            cluster.frontends[1].kill()
            time.sleep(3 * pause)
            cluster.frontends[1].start()
            cluster.wait_until_healthy()
            time.sleep(pause)

        window = traffic.during(disturb)
        p50, p99, longest = window.percentiles(traffic.received)
        report_acknowledged(run.name, traffic, f"{sum(traffic.sent):,} records")
        report.line(run.name, "longest end to end, ms", longest, details=f"p50 {p50:,.0f}, p99 {p99:,.0f}")


def waiting_loop(run: Run) -> None:
    """A producer that waits for each record."""
    with run.cluster(Plan(frontends=1)) as cluster:
        for durability, target in [("quorum", 10), ("bucket", 60)]:
            traffic = Traffic(cluster, LIBRDKAFKA, Load(durability, 1, window=1, durability=durability))
            window = traffic.measure(run.seconds / 12)
            traffic.replay()
            p50, p99, _ = window.percentiles(traffic.acknowledged)
            details = f"p99 {p99:,.1f}; {window.requests['put']:.1f} PUT/s, {report.dollars_per_month(window):.0f} dollars per month"
            report.line(run.name, f"{durability}, p50, ms", p50, at_most=target, details=details)


def java_on_bucket(run: Run) -> None:
    """A Java producer at full speed on one `bucket` partition: with the default budget, and with two ways to have none."""

    def produce(cluster: Cluster) -> tuple[float, float, float]:
        traffic = Traffic(cluster, JAVA, Load("java", 1, window=500))
        window = traffic.measure(run.seconds, [APPENDED_BYTES, UPLOADS])
        traffic.replay()
        upload_bytes = window.metrics[APPENDED_BYTES] / window.metrics[UPLOADS]
        return window.rate(traffic.acknowledged) * traffic.load.bytes / 1e6, upload_bytes / 1e3, window.requests["put"]

    java_classes()
    unlimited = [("--puts-per-second", "1000"), ("--linger-ms", "0")]
    (rate, upload_kb, puts), *others = run.side_by_side([(Plan(frontends=1, flags=flags), produce) for flags in [(), *unlimited]])

    report.line(run.name, "MB/s", rate, details=f"{puts:.1f} PUT/s")
    report.line(run.name, "mean upload, kB", upload_kb, at_least=60)
    for flags, (other_rate, other_kb, other_puts) in zip(unlimited, others, strict=True):
        details = f"{other_rate:.2f} MB/s, uploads of {other_kb:.0f} kB, {other_puts:.1f} PUT/s"
        report.line(run.name, f"relative to `{' '.join(flags)}`", rate / other_rate, at_least=0.9, details=details)


def quorum_producers(run: Run) -> None:
    """Producers that send as fast as they can, and whose libraries keep little in flight."""
    cases = [("Java", JAVA, 1, 4), ("kafka-python", KAFKA_PYTHON, 1, 2), ("kafka-python", KAFKA_PYTHON, 12, 3)]
    with run.cluster(Plan(frontends=1)) as cluster:
        for name, library, partitions, target in cases:
            load = Load(f"{name}-{partitions}", partitions, window=2_000, durability="quorum")
            traffic = Traffic(cluster, library, load)
            window = traffic.measure(run.seconds / 8, [INLINE_BYTES])
            traffic.replay()
            megabytes = window.rate(traffic.acknowledged) * load.bytes / 1e6
            details = f"{window.requests['put']:.1f} PUT/s, {window.metrics[INLINE_BYTES] / 1e6:.1f} MB/s through Raft; {report.cores(window)}"
            report.line(run.name, f"{name}, {partitions} partition{'s' * (partitions > 1)}, MB/s", megabytes, at_least=target, details=details)
            cluster.remove_topic(load.topic)


def wide_producer(run: Run) -> None:
    """A Java producer of 10,000 keyed records of 220 bytes per second to 1,500 partitions: nearly every record is a batch."""
    run.end_cluster()
    with run.cluster(Plan(frontends=1)) as cluster:
        traffic = Traffic(cluster, JAVA, Load("wide", 1_500, rate=10_000, bytes=220))
        window = traffic.measure(run.seconds / 3, [SEGMENTS])
        traffic.replay()
        segments, (p50, _, _) = window.metrics[SEGMENTS], window.percentiles(traffic.acknowledged)
        details = f"{segments:.1f} of segments; {report.dollars_per_month(window):.0f} dollars per month; produce p50 {p50:,.0f} ms"
        report.line(run.name, "PUT/s", window.requests["put"], at_most=5, details=f"{details}; {report.cores(window)}")


def idle_partitions(run: Run) -> None:
    """A consumer of 2,001 partitions, one of which gets ten records per second."""
    with run.cluster(Plan(frontends=1)) as cluster:
        traffic = Traffic(cluster, LIBRDKAFKA, Load("idle", 2_001, rate=10, partition=0, durability="quorum"), with_consumers=True)
        window = traffic.measure(run.seconds / 6, [PLANNED_PARTITIONS])
        details = f"end to end p50 {window.percentiles(traffic.received)[0]:.1f} ms; {report.cores(window)}"
        report.line(run.name, "planned partitions per second", window.metrics[PLANNED_PARTITIONS], at_most=2_500, details=details)


def merge_rate(run: Run) -> None:
    """One worker with an empty cache merges a backlog of batches of 16 KiB in 64 partitions."""
    with run.cluster(Plan(frontends=1, flags=("--roles", "serve"))) as cluster:
        load = Load("backlog", 64, window=20_000)
        traffic = Traffic(cluster, JAVA, load)
        backlog = run.seconds * 8e6
        traffic.during(lambda: wait_for("backlog", lambda: cluster.metric(APPENDED_BYTES) >= backlog))
        cluster.take_store_requests()
        worker = cluster.add_frontend("worker", "--roles", "maintain", "--merge-workers", "1")
        worker.start()
        worker.wait_until_ready()
        # The last records may be too few for a merge.
        started = time.monotonic()
        wait_for("merge of half of the backlog", lambda: worker.metric(MERGED_BYTES) >= backlog / 2)
        seconds, mebibytes, gets = time.monotonic() - started, worker.metric(MERGED_BYTES) / 2**20, cluster.take_store_requests()["get"]
        details = f"{mebibytes:.0f} MiB, {gets} GETs, {worker.cpu_seconds() / mebibytes * 1_024:.1f} s of CPU time per GiB"
        traffic.replay()
        report.line(run.name, "MiB/s of one worker", mebibytes / seconds, details=f"{details}, {worker.peak_mib:.0f} MiB of memory")
