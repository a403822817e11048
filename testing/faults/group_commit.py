"""Compares folders of programs under single appends through three frontends, while each sync of a metadata node takes 2 ms longer."""

import argparse
import concurrent.futures
import contextlib
import http.client
import json
import pathlib
import statistics
import time

from harness.machines import compile_library
from harness.network import Loopback
from harness.servers import Cluster, Server

FRONTENDS, WRITERS_PER_FRONTEND, ROUNDS = 3, 4, 3
# Adds a byte to the file $SYNCS for each sync.
SLOW_DISK = """
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
static int syncs;
__attribute__((constructor)) static void start(void) { syncs = open(getenv("SYNCS"), O_WRONLY | O_CREAT | O_APPEND, 0600); }
int fdatasync(int file) { write(syncs, "", 1); usleep(MICROSECONDS); return syscall(SYS_fdatasync, file); }
"""


def start(cluster: Cluster, sync_ms: float) -> None:
    library = cluster.folder / "slow-disk.so"
    compile_library(SLOW_DISK, library, f"-DMICROSECONDS={round(sync_ms * 1_000)}")
    for node in cluster.nodes:
        node.settings |= {"LD_PRELOAD": str(library), "SYNCS": str(cluster.folder / f"{node.name}.syncs")}
    for frontend in cluster.frontends:
        frontend.arguments += ["--inline-bytes-per-second", "32MiB"]
    cluster.start(store_options=cluster.folder_store())


def write(frontend: Server, topic: str, end: float) -> list[float]:
    """Returns the milliseconds of each append."""
    body = json.dumps({"records": [{"value": "x" * 100}]}).encode()
    times = []
    with contextlib.closing(http.client.HTTPConnection(frontend.http_address, timeout=frontend.timeout)) as connection:
        while (began := time.monotonic()) < end:
            connection.request("POST", f"/v1/topics/{topic}/records", body, {"content-type": "application/json"})
            response = connection.getresponse()
            text = response.read()
            assert response.status == 200, text
            times.append((time.monotonic() - began) * 1_000)
    return times


def measure(cluster: Cluster, topic: str, seconds: float) -> list[float]:
    """Returns the columns of the table."""

    def counters() -> list[float]:
        syncs = statistics.mean(file.stat().st_size for file in cluster.folder.glob("*.syncs"))
        entries = cluster.leader().metric("carnax_metadata_applied_index", must_exist=True)
        return [syncs, entries, sum(server.cpu_seconds() for server in cluster.servers)]

    cluster.frontends[0].call("PUT", f"/v1/topics/{topic}", {"partitions": 1, "config": {"append.durability": "quorum"}})
    before = counters()
    end = time.monotonic() + seconds
    with concurrent.futures.ThreadPoolExecutor(FRONTENDS * WRITERS_PER_FRONTEND) as pool:
        writers = [pool.submit(write, frontend, topic, end) for frontend in cluster.frontends * WRITERS_PER_FRONTEND]
    times = [milliseconds for writer in writers for milliseconds in writer.result()]
    syncs, entries, cpu_seconds = (new - old for old, new in zip(before, counters(), strict=True))
    stored = cluster.frontends[0].call("GET", f"/v1/topics/{topic}")["partition_offsets"][0]["high_watermark"]
    assert stored == len(times), f"{stored} records after {len(times)} appends"
    percentiles = statistics.quantiles(times, n=100)
    return [len(times) / seconds, percentiles[49], percentiles[98], entries / syncs, cpu_seconds * 1e6 / len(times)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, nargs="+", help="folders of the servers")
    parser.add_argument("--seconds", type=float, default=4, help=f"of each of the {ROUNDS} rounds of a folder [default: 4]")
    parser.add_argument("--sync-ms", type=float, default=2, help="added to each sync [default: 2]")
    arguments = parser.parse_args()
    with contextlib.ExitStack() as stack:
        rounds: dict[Cluster, list[list[float]]] = {}
        for programs in map(pathlib.Path.resolve, arguments.programs):
            cluster = stack.enter_context(Cluster(programs, programs / "carnax-s3-test-server", Loopback(), FRONTENDS, has_tokens=False))
            start(cluster, arguments.sync_ms)
            rounds[cluster] = []
        # The folders take turns, so that other work of the machine affects them alike.
        for number in range(ROUNDS):
            for cluster, figures in rounds.items():
                figures.append(measure(cluster, f"round-{number}", arguments.seconds))
    print("| programs | appends per second | p50, ms | p99, ms | entries per sync | server CPU per append, µs |\n|---|--:|--:|--:|--:|--:|")
    for cluster, figures in rounds.items():
        rate, p50, p99, entries, cpu = map(statistics.median, zip(*figures, strict=True))
        print(f"| {cluster.programs} | {rate:,.0f} | {p50:.1f} | {p99:.1f} | {entries:.2f} | {cpu:,.0f} |")


if __name__ == "__main__":
    main()
