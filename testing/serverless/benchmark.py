"""Compares the Lambda functions of two builds, which take turns: a follower's wait, a cold start, and a producer's repeated requests.

Each build has a cluster of its own, whose store answers after 30 ms. Requests go to a function URL with buffered responses and an access token.
"""

import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import statistics
import time
from collections.abc import Callable

import repeats
import templates
from harness.waiting import wait_for
from lambda_cluster import LambdaCluster

RECORDS = "/v1/topics/events/records"
STORE_LATENCY_MS = 30
# The follower then waits in the function.
FOLLOWER_LEAD_SECONDS = 1
LOADS = [repeats.Load("steady", 3_000, 100, 0.005), repeats.Load("bulk", 200, 100_000, 0)]


def append(cluster: LambdaCluster, value: str) -> int:
    return int(cluster.url.call("POST", RECORDS, {"records": [{"value": value}]})["results"][0]["base_offset"])


def cold_start(cluster: LambdaCluster) -> float:
    """From a request, which starts a process, to the acknowledgement."""
    cluster.function("http-tokens").end_idle_environments()
    started = time.monotonic()
    append(cluster, "cold")
    return time.monotonic() - started


def follower_wait(cluster: LambdaCluster) -> float:
    """From the start of an append to its record at a waiting follower."""
    function = cluster.function("http-tokens")
    function.end_idle_environments()
    offset = append(cluster, "previous") + 1

    def follow() -> float:
        while True:
            with cluster.url.open("GET", f"/v1/topics/events/partitions/0/records?follow&offset={offset}") as response:
                if b'"awaited"' in response.read():
                    return time.monotonic()

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        arrival = pool.submit(follow)
        wait_for("request of the follower", lambda: not function.idle)
        # Starts the environment of the producer.
        cluster.url.call("GET", "/v1/topics/events")
        time.sleep(FOLLOWER_LEAD_SECONDS)
        started = time.monotonic()
        append(cluster, "awaited")
        return arrival.result() - started


def compare(title: str, measure: Callable[[LambdaCluster], float], clusters: list[LambdaCluster], rounds: int) -> None:
    if not rounds:
        return
    times: list[list[float]] = [[] for _ in clusters]
    for number in range(rounds):
        for index in [0, 1] if number % 2 else [1, 0]:
            times[index].append(1_000 * measure(clusters[index]))
    print(f"\n| {title}, {rounds} rounds | min ms | median ms | max ms |\n|---|--:|--:|--:|")
    for cluster, row in zip(clusters, times, strict=True):
        print(f"| {cluster.programs} | {min(row):.1f} | {statistics.median(row):.1f} | {max(row):.1f} |")
    differences = [new - old for old, new in zip(*times, strict=True)]
    slower = sum(difference > 0 for difference in differences)
    print(f"\nnew minus old: median {statistics.median(differences):+.1f} ms; new is slower in {slower} of {rounds} rounds", flush=True)


def compare_producers(clusters: list[LambdaCluster], rounds: int) -> None:
    print(f"\n| producer, {rounds} rounds | load | requests | repeated | MB sent | seconds |\n|---|---|--:|--:|--:|--:|")
    for load in LOADS:
        counts = [[repeats.produce(cluster, load) for cluster in clusters] for _ in range(rounds)]
        for cluster, runs in zip(clusters, zip(*counts, strict=True), strict=False):
            requests, repeated, sent, seconds = map(sum, zip(*runs, strict=True))
            print(f"| {cluster.programs} | {load.name} | {requests} | {repeated / requests:.1%} | {sent / 1e6:.1f} | {seconds:.1f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=pathlib.Path, help="folder with carnax, carnax-lambda and carnax-metadata-node")
    parser.add_argument("new", type=pathlib.Path, help="the same, of the other build")
    parser.add_argument("--store", type=pathlib.Path, help="the current carnax-s3-test-server (default: the one in NEW)")
    parser.add_argument("--cold-starts", type=int, default=100)
    parser.add_argument("--follows", type=int, default=5, help="each takes 30 s with version 0.4.0")
    parser.add_argument("--producers", type=int, default=3, help="rounds of each load")
    arguments = parser.parse_args()
    store, deployment = arguments.store or arguments.new / "carnax-s3-test-server", templates.render()
    with contextlib.ExitStack() as stack:
        clusters = [stack.enter_context(LambdaCluster(folder, store, deployment)) for folder in [arguments.old, arguments.new]]
        for cluster in clusters:
            cluster.deploy(["--latency", str(STORE_LATENCY_MS)])
            cluster.function("http-tokens").rotates = False
            cluster.url.call("PUT", "/v1/topics/events", {"partitions": 1})
            # Brings the program into the page cache.
            cold_start(cluster)
        print(f"{os.cpu_count()} cores, load {os.getloadavg()[0]:.1f}")
        compare("cold start with one append", cold_start, clusters, arguments.cold_starts)
        compare("from an append to a follower", follower_wait, clusters, arguments.follows)
        compare_producers(clusters, arguments.producers)


if __name__ == "__main__":
    main()
