"""The workloads of HTTP callers, with their targets."""

import concurrent.futures
import contextlib
import dataclasses
import functools
import http.client
import json
import pathlib
import random
import threading
import time
from collections.abc import Sequence
from typing import Any

import report
import traffic
from cluster import PUTS_PER_SECOND, SEGMENTS, Cluster, Plan
from harness.servers import Server
from harness.waiting import DEADLINE_SECONDS
from run import Run

RECORD = {"value": "x" * 100}
PAUSING_CALLERS = 200
LOOPING_WRITERS = 64
JOBS_PER_APPEND = 1_000


class Caller:
    """A client that keeps its connection open, as the SDKs do."""

    def __init__(self, frontend: Server, name: str) -> None:
        self.connection = http.client.HTTPConnection(frontend.http_address, timeout=DEADLINE_SECONDS)
        self.headers = {"content-type": "application/json", "user-agent": name}

    def post(self, path: str, body: object) -> Any:
        self.connection.request("POST", f"/v1/{path}", json.dumps(body).encode(), self.headers)
        response = self.connection.getresponse()
        content = response.read()
        assert response.status == http.HTTPStatus.OK, f"{path}: {response.status} {content!r}"
        return json.loads(content)

    def close(self) -> None:
        self.connection.close()


@dataclasses.dataclass(frozen=True)
class Rates:
    """The figures of a workload. All but the median are per second."""

    appends: float
    puts: float
    segments: float
    p50_ms: float

    def details(self) -> str:
        return f"{self.appends:,.1f} appends/s, {self.puts:.1f} PUT/s, {self.segments:.1f} segments/s, p50 {self.p50_ms:.0f} ms"


def append_singly(cluster: Cluster, names: Sequence[str], pause_seconds: float, seconds: float) -> Rates:
    """Each caller appends one record after the other. Its pauses have an exponential distribution with the given mean."""
    cluster.create_topic("single", 1)
    ended = threading.Event()
    # The end and the duration of each append.
    appends: list[tuple[float, float]] = []

    def call(number: int, name: str) -> None:
        pauses = random.Random(number)
        with contextlib.closing(Caller(cluster.frontends[0], name)) as caller:
            while not ended.wait(pause_seconds * pauses.expovariate(1)):
                sent = time.monotonic()
                caller.post("topics/single/records", {"records": [RECORD]})
                appends.append((time.monotonic(), time.monotonic() - sent))

    with concurrent.futures.ThreadPoolExecutor(len(names)) as pool, contextlib.ExitStack() as cleanup:
        cleanup.callback(ended.set)
        callers = [pool.submit(call, number, name) for number, name in enumerate(names)]
        time.sleep(traffic.WARM_UP_SECONDS)

        cluster.take_store_requests()
        segments = cluster.metric(SEGMENTS)
        start = time.monotonic()
        time.sleep(seconds)
        seconds = time.monotonic() - start
        segments = cluster.metric(SEGMENTS) - segments
        puts = cluster.take_store_requests()["put"]

    for caller in callers:
        caller.result()
    assert cluster.stored_records("single") == len(appends)

    durations = sorted(duration for end, duration in appends if start <= end < start + seconds)
    return Rates(len(durations) / seconds, puts / seconds, segments / seconds, durations[len(durations) // 2] * 1_000)


def http_loop(run: Run) -> None:
    with run.cluster(Plan(frontends=1)) as cluster:
        rates = append_singly(cluster, ["loop"], 0, run.seconds)
    report.line(run.name, "appends per second", rates.appends, at_least=20, details=rates.details())


def pausing_callers(run: Run) -> None:
    """Independent callers must share their uploads. They all have one address, as behind a load balancer."""
    names = {"their own names": [f"caller-{number}" for number in range(PAUSING_CALLERS)], "one name": ["caller"] * PAUSING_CALLERS}
    cases = {
        f"pauses of {pause} s, {kind}": functools.partial(append_singly, names=names[kind], pause_seconds=pause, seconds=run.seconds)
        for pause in [1, 10]
        for kind in names
    }
    results = run.side_by_side([(Plan(frontends=1), measure) for measure in cases.values()])

    # The token bucket holds the uploads of two more seconds. The other PUTs are those of merges and of the backup.
    segments_max = round(PUTS_PER_SECOND * (1 + 2 / run.seconds), 1)
    for name, rates in zip(cases, results, strict=True):
        report.line(run.name, f"{name}, segments/s", rates.segments, at_most=segments_max, details=rates.details())


def http_writers(run: Run) -> None:
    """Many callers in a loop, on a store with the latency of S3 and on one without latency."""
    for latency in ["s3", "0"]:
        with run.cluster(Plan(frontends=1, latency=latency)) as cluster:
            rates = append_singly(cluster, ["writer"] * LOOPING_WRITERS, 0, run.seconds / 2)
        report.line(run.name, f"latency {latency}, records/s", rates.appends, details=rates.details())


def loopback_bytes() -> int:
    """The traffic of all processes in this network namespace, with the headers of its packets."""
    return int(pathlib.Path("/proc/net/dev").read_text().partition(" lo:")[2].split()[0])


def quorum_job(run: Run) -> None:
    """A worker takes single jobs from a backlog that is not flushed yet. Another frontend has appended it, so the worker's cache is empty."""
    with run.cluster(Plan(frontends=2)) as cluster:
        writer, reader = cluster.frontends
        cluster.wait_for_small_appends()
        cluster.create_topic("jobs", 1, "quorum")
        writer.call("PUT", "/v1/queues/single", {"topics": ["jobs"], "start": "earliest"})
        for _ in range(3):
            writer.call("POST", "/v1/topics/jobs/records", {"records": [RECORD] * JOBS_PER_APPEND})

        receipts: list[str] = []
        before = loopback_bytes()
        with contextlib.closing(Caller(reader, "worker")) as worker:
            for offset in range(JOBS_PER_APPEND):
                [job] = worker.post("queues/single/receive", {"max": 1, "wait_ms": 20_000, "ack": receipts})["messages"]
                assert (int(job["offset"]), job["value"]) == (offset, RECORD["value"]), job
                receipts = [job["receipt"]]
        moved = loopback_bytes() - before

        inline = cluster.leader().metric("carnax_metadata_inline_bytes")
        assert inline >= 3 * JOBS_PER_APPEND * len(RECORD["value"]), f"only {inline:,.0f} bytes of the backlog are inline"
        report.line(run.name, "network kB per job of 100 bytes", moved / JOBS_PER_APPEND / 1e3, at_most=6)
