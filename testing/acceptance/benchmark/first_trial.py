"""The first minutes of a new cluster with default settings, for writers that wait for their responses."""

import concurrent.futures
import contextlib
import time

import report
from clients import JAVA, Load, java_classes
from cluster import Cluster, Plan, running
from run import Run
from traffic import Traffic


def java_producer(cluster: Cluster, seconds: float) -> float:
    load = Load("trial", 1, window=2_000)
    traffic = Traffic(cluster, JAVA, load)
    window = traffic.during(lambda: time.sleep(seconds))
    traffic.replay()
    return window.rate(traffic.acknowledged) * load.bytes / 1e6


def append_loop(cluster: Cluster, seconds: float) -> float:
    cluster.create_topic("trial", 1)
    end, appends = time.monotonic() + seconds, 0
    while time.monotonic() < end:
        cluster.frontends[0].call("POST", "/v1/topics/trial/records", {"records": [{"value": "x"}]})
        appends += 1
    assert cluster.stored_records("trial") == appends
    return appends / seconds


def first_trial(run: Run) -> None:
    """Each writer and build has its own cluster. They run at the same time, because they mostly wait."""
    run.end_cluster()
    java_classes()
    seconds = 5 * run.seconds
    writers = {"Java, one partition, MB/s": java_producer, "loop of single appends, per second": append_loop}
    builds = {"": run.programs} | ({" (other build)": run.old_programs} if run.old_programs else {})
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(len(writers) * len(builds)) as pool:
        trials = []
        for name, write in writers.items():
            for suffix, programs in builds.items():
                cluster = stack.enter_context(running(programs, run.programs / "carnax-s3-test-server", Plan(frontends=1)))
                cluster.take_store_requests()
                trials.append((name + suffix, cluster, pool.submit(write, cluster, seconds)))
        for name, cluster, rate in trials:
            report.line(run.name, name, rate.result(), details=f"{cluster.take_store_requests()['put']:,} PUTs in {seconds:.0f} s")
