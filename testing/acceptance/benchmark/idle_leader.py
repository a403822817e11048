"""The CPU time of an idle leader, with few and with many partitions."""

import time

import report
from cluster import Cluster, Plan
from harness.waiting import wait_for
from run import Run

TOPIC_PARTITIONS = 10_000
APPEND_PARTITIONS = 1_000
MERGE_BACKLOG = 'carnax_metadata_job_backlog{job="merge"}'


def fill(cluster: Cluster, topics: range) -> None:
    """Creates the topics, with one record in each partition."""
    for number in topics:
        cluster.create_topic(f"wide-{number}", TOPIC_PARTITIONS)
        for first in range(0, TOPIC_PARTITIONS, APPEND_PARTITIONS):
            records = [{"partition": partition, "value": "x"} for partition in range(first, first + APPEND_PARTITIONS)]
            cluster.frontends[0].call("POST", f"/v1/topics/wide-{number}/records", {"records": records})


def idle_cores(cluster: Cluster, seconds: float) -> float:
    """Measures the leader after the merges, and after a pause in which the backup and the snapshots catch up."""
    wait_for("end of the merges", lambda: cluster.leader().metric(MERGE_BACKLOG, must_exist=True) == 0, pause_seconds=2)
    time.sleep(seconds / 2)
    leader = cluster.leader()
    before = leader.cpu_seconds()
    time.sleep(seconds)
    used = leader.cpu_seconds() - before
    assert cluster.leader() is leader, "the leader has changed"
    return used / seconds


def idle_leader(run: Run) -> None:
    # The options only shorten the filling.
    with run.cluster(Plan(frontends=1, flags=("--linger-ms", "0"), latency="0")) as cluster:
        fill(cluster, range(2))
        few = idle_cores(cluster, run.seconds / 2)
        fill(cluster, range(2, 20))
        many = idle_cores(cluster, run.seconds / 2)
    report.line(run.name, "CPU with 200,000 partitions, relative to 20,000", many / few, at_most=1.5, details=f"{many:.4f} and {few:.4f} cores")
