"""How long writers wait when the process of a server is killed."""

import concurrent.futures
import functools
import itertools
import statistics
import threading
import time

import report
from clients import JAVA, LIBRDKAFKA, Load
from cluster import ZONES, Cluster, Plan
from harness.servers import Server
from run import Run
from traffic import WARM_UP_SECONDS, Traffic

ROUNDS = 3
# Longer than the target, so that a client which waits for the restart is noticed.
DOWNTIME_SECONDS = 8.0


def report_rounds(name: str, what: str, seconds: list[float], at_most: float) -> None:
    details = f"median {statistics.median(seconds):.2f} of {' '.join(f'{wait:.2f}' for wait in seconds)}"
    report.line(name, f"{what}, s", max(seconds), at_most, details=details)


def kill_and_restart(cluster: Cluster, server: Server) -> None:
    time.sleep(WARM_UP_SECONDS)
    server.kill()
    time.sleep(DOWNTIME_SECONDS)
    server.start()
    cluster.wait_until_healthy()


def leader_killed(run: Run) -> None:
    """One HTTP writer without retries, which waits for each record."""
    with run.cluster(Plan(frontends=1)) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        cluster.create_topic(run.name, 1, "quorum")
        offsets, ended = itertools.count(), threading.Event()

        def longest_append() -> float:
            longest = 0.0
            while not ended.wait(0.005):
                start = time.monotonic()
                response = cluster.frontends[0].call("POST", f"/v1/topics/{run.name}/records", {"records": [{"value": "x"}]})
                longest = max(longest, time.monotonic() - start)
                assert response["results"][0]["base_offset"] == next(offsets), response
            return longest

        waits = []
        for _ in range(ROUNDS):
            ended.clear()
            writer = pool.submit(longest_append)
            try:
                kill_and_restart(cluster, cluster.leader())
            finally:
                ended.set()
            waits.append(writer.result())
        report_rounds(run.name, "longest append", waits, 1.5)


def frontend_killed(run: Run) -> None:
    """The producers of the pipeline. Each round kills the only frontend of another zone."""
    with run.cluster(Plan()) as cluster:
        for name, library in [("librdkafka", LIBRDKAFKA), ("Java", JAVA)]:
            waits = []
            for frontend in cluster.frontends[:ROUNDS]:
                traffic = Traffic(cluster, library, Load(f"{name}-{frontend.name}", 100, rate=100), len(ZONES), with_consumers=True)
                window = traffic.during(functools.partial(kill_and_restart, cluster, frontend))
                assert len(traffic.acknowledged) == sum(traffic.sent), "records without an acknowledgement"
                waits.append(window.percentiles(traffic.acknowledged)[2] / 1e3)
            report_rounds(run.name, f"longest wait of a {name} producer", waits, 5)
