"""Measures Kafka clients with their default settings on a store with the latency of Amazon S3: `carnax-acceptance benchmark --parts kafka`.

A lost, duplicated or reordered record and a failed call fail the run; a missed target is only marked.
The clients come from `testing/kafka/interop/install.sh python python_old java`, and the peers of the row `jobs` from its part `peers`.
"""

import argparse
import asyncio
import dataclasses
import pathlib
import sys
import time
import traceback
from collections.abc import Callable

import report
from clients import JAVA, OLD_LIBRDKAFKA, installed
from cluster import Plan
from failover import frontend_killed, leader_killed
from http_callers import http_loop, http_writers, pausing_callers, quorum_job
from idle_leader import idle_leader
from jobs.tenants import tenants
from run import Run
from throughput import kafka_throughput, throughput
from transactions import commit_time, transactional_producer
from workloads import Pipeline, idle_partitions, java_on_bucket, merge_rate, quorum_producers, restarts, waiting_loop, wide_producer


def jobs(run: Run) -> None:
    # The other rows need no peers.
    sys.path.append(str(installed("peers")))
    from jobs.compare import compare

    asyncio.run(compare(run, installed("peers")))


def python_bursts(run: Run) -> None:
    # The other rows use the Python clients only in child processes.
    sys.path.append(str(installed("python")))
    from bursts import report_bursts

    report_bursts(run)


# Too short for a steady number of GETs, which come in bursts with each merge.
VARIANT = Pipeline(share_of_seconds=1 / 4, gets_max=None)
# Neighbors with equal plans share a cluster.
ROWS: dict[str, Callable[[Run], None]] = {
    "pipeline-java": dataclasses.replace(VARIANT, library=JAVA),
    "pipeline-librdkafka-2.3": dataclasses.replace(VARIANT, library=OLD_LIBRDKAFKA),
    "pipeline-100": Pipeline(replay_mb_per_second_min=40),
    "pipeline-2000": Pipeline(partitions=2_000, p50_ms_max=500, p99_ms_max=1_500, replay_mb_per_second_min=20),
    "pipeline-restarts": restarts,
    "frontend-killed": frontend_killed,
    "pipeline-9-frontends": Pipeline(Plan(frontends=9)),
    "pipeline-tls": dataclasses.replace(VARIANT, plan=Plan(tls=True)),
    "pipeline-balancer": dataclasses.replace(VARIANT, plan=Plan(balancer=True), puts_max=None),
    "pipeline-quorum": dataclasses.replace(VARIANT, durability="quorum", p50_ms_max=30, p99_ms_max=None, puts_max=2),
    "producers-quorum": quorum_producers,
    "idle-partitions": idle_partitions,
    "java-bucket": java_on_bucket,
    "python-bursts": python_bursts,
    "http-loop": http_loop,
    "http-pausing": pausing_callers,
    "http-writers": http_writers,
    "quorum-job": quorum_job,
    "idle-leader": idle_leader,
    "waiting-loop": waiting_loop,
    "transaction-commit": commit_time,
    "transaction-producer": transactional_producer,
    "java-1500": wide_producer,
    "merges": merge_rate,
    "jobs": jobs,
    "tenants": tenants,
    "leader-killed": leader_killed,
    "throughput": throughput,
    "throughput-kafka": kafka_throughput,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin-dir", type=pathlib.Path, required=True, help="folder with the servers, carnax-s3-test-server and carnax")
    parser.add_argument("--old-bin-dir", type=pathlib.Path, help="a build to compare with, in `jobs`, `tenants` and `throughput…`")
    parser.add_argument("--seconds", type=float, default=60, help="measured time of the main workloads; the others take a part of it")
    parser.add_argument("--rows", default=",".join(ROWS), help="workloads, comma-separated")
    arguments = parser.parse_args()
    names = arguments.rows.split(",")
    if unknown := [name for name in names if name not in ROWS]:
        parser.error(f"unknown row {unknown[0]!r}; the rows are {', '.join(ROWS)}")
    if not arguments.seconds >= 1:
        parser.error(f"too short: {arguments.seconds} seconds, minimum 1")
    run, failed = Run(arguments.bin_dir, arguments.old_bin_dir, arguments.seconds), []
    report.heading()
    for name in names:
        run.name, started = name, time.monotonic()
        try:
            ROWS[name](run)
        except Exception:
            traceback.print_exc()
            failed.append(name)
        print(f"{name}: {'failed' if name in failed else 'done'} after {time.monotonic() - started:.0f} s", file=sys.stderr)
    run.end()
    sys.exit(f"failed: {', '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    main()
