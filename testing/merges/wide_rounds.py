"""Tests wide merge rounds on real processes.

writes  With all sizes divided by 64, each byte is written at most 2.3 times, although the workers and the leader are killed.
memory  A worker with plans of 1 GiB stays within its budget.
replay  Reading the last minute of a topic takes at most a fifth longer than with the servers in --released. A single partition
        misses this target, because it needs a request for each segment of the growing round. Its time is only printed.

The last two use the real sizes, and need optimized programs and 10 GiB of memory.
"""

import argparse
import contextlib
import pathlib
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from harness.network import Loopback
from harness.servers import ALLOCATOR_SETTINGS, Cluster, Server, on_folder
from harness.waiting import wait_for
from wide_load import Load

KIB, MIB = 2**10, 2**20
DIVISOR = 64
WRITES_MAX = 2.3
PLAN_MIB, WORKER_MIB = 1_024, 1_324
REPLAY_RATIO_MAX = 1.2
SERVING = ("--roles", "serve", "--linger-ms", "0")


def start_worker(cluster: Cluster, name: str = "worker") -> Server:
    worker = cluster.add_frontend(name, "--roles", "maintain", "--merge-workers", "1", "--memory-bytes", "8GiB")
    worker.settings |= ALLOCATOR_SETTINGS
    worker.start()
    worker.wait_until_ready()
    return worker


def object_sizes(cluster: Cluster, folder: str) -> list[int]:
    return [path.stat().st_size for path in (cluster.folder / "objects/1" / folder).rglob("*") if path.is_file()]


def kill_during_plan(cluster: Cluster, servers: list[Server]) -> None:
    """Kills the servers as soon as twelve partitions have a final object, and starts them again."""

    def merged_partitions() -> int:
        return len(list(cluster.folder.glob("objects/1/merged/*/*")))

    wait_for("final objects", lambda: merged_partitions() >= 12, pause_seconds=0.01)
    for server in servers:
        server.kill()
    print(f"killed {', '.join(server.name for server in servers)} when {merged_partitions()} partitions had a final object")
    for server in servers:
        server.start()


def check_writes(programs: pathlib.Path, is_short: bool) -> None:
    value_bytes = 128 * KIB // DIVISOR
    load = Load(2, 22, value_bytes, records=280, seconds=12) if is_short else Load(4, 48, value_bytes, records=800, seconds=40)
    with ThreadPoolExecutor() as pool, on_folder(programs, load.ranks, *SERVING, "--segment-bytes", str(8 * MIB // DIVISOR)) as cluster:
        cluster.frontends[0].call("PATCH", "/v1/cluster/settings", {"settings": {"merge.bytes": str(128 * MIB // DIVISOR)}})
        load.create_topic(cluster)
        workers = [start_worker(cluster, f"worker-{number + 1}") for number in range(load.ranks // 2)]
        writers = [pool.submit(load.write, cluster, rank) for rank in range(load.ranks)]
        kill_during_plan(cluster, [*workers, cluster.leader()])
        appended = sum(writer.result() for writer in writers)

        def is_merged() -> bool:
            time.sleep(1)
            [job] = (job for job in cluster.frontends[0].call("GET", "/v1/cluster/maintenance")["jobs"] if job["job"] == "merge")
            return job["backlog"] == 0 and cluster.leader().metric("carnax_metadata_slices") <= 32 * len(load.partitions)

        wait_for("end of the merges", is_merged)
        # Within `delete.grace.ms`, the bucket still has every object that was written.
        merged = object_sizes(cluster, "merged")
        writes = (sum(object_sizes(cluster, "segments")) + sum(merged)) / appended
        final = sum(size for size in merged if size >= 16 * MIB // DIVISOR) / appended
        print(f"{appended / MIB:.0f} MiB appended, {writes:.2f} writes per byte, {final:.2f} of them into final objects")
        cluster.wait_until_healthy()
        load.read(cluster, load.partitions)
        print(cluster.carnax("cluster", "verify"))
        # Each byte that is not final yet will be written once more.
        assert writes + max(0, 1 - final) <= WRITES_MAX and final >= 0.75


@contextlib.contextmanager
def on_s3(programs: pathlib.Path, store: pathlib.Path, load: Load) -> Iterator[Cluster]:
    with Cluster(programs, store, Loopback(), load.ranks, has_tokens=False, nodes=1) as cluster:
        for frontend in cluster.frontends:
            frontend.arguments += SERVING
        cluster.start()
        load.create_topic(cluster)
        yield cluster


def check_memory(programs: pathlib.Path, store: pathlib.Path) -> None:
    """The backlog fills two plans of 64,000 slices, so that memory which the first one leaves behind counts too."""
    load = Load(1, 126, 16 * KIB, records=1_024)
    with on_s3(programs, store, load) as cluster:
        appended = load.write(cluster, 0)
        cluster.take_store_requests()
        started = time.monotonic()
        worker = start_worker(cluster)

        def is_merged() -> bool:
            worker.sample_memory()
            # Up to 31 of the 1,024 segments can remain, because no partition then has `merge.slices` slices.
            return worker.metric("carnax_frontend_merged_bytes_total") >= 0.96 * appended

        wait_for("merge of the backlog", is_merged)
        seconds, requests = time.monotonic() - started, cluster.take_store_requests()
        print(f"{appended / MIB:.0f} MiB merged in {seconds:.1f} s, with {worker.cpu_seconds():.1f} s of CPU time and {requests}")
        print(f"peak memory of the worker's process: {worker.peak_mib:.0f} MiB of {WORKER_MIB}")
        load.read(cluster, load.partitions[::25])
        assert worker.peak_mib >= 0.9 * PLAN_MIB, "no plan was full; a round spans a minute, so the machine must write a plan in that time"
        assert requests["get"] < 2.5 * load.records, "each plan needs one request per segment, and none for footers"
        assert worker.peak_mib <= WORKER_MIB


def replay(cluster: Cluster, load: Load, partitions: range) -> tuple[float, int]:
    """The seconds and the GET requests of a frontend with an empty cache."""
    [frontend] = cluster.frontends
    frontend.kill()
    frontend.start()
    frontend.wait_until_ready()
    cluster.take_store_requests()
    return load.read(cluster, partitions), cluster.take_store_requests()["get"]


def check_replay(programs: pathlib.Path, store: pathlib.Path, released: pathlib.Path) -> None:
    """The load ends in the middle of its third round. The workers end with it, so that all readers find the same objects."""
    load = Load(1, 48, 128 * KIB, records=320, seconds=60)
    with ThreadPoolExecutor() as pool, on_s3(released, store, load) as old, on_s3(programs, store, load) as new:
        workers = [start_worker(cluster) for cluster in (old, new)]
        list(pool.map(load.write, (old, new), (0, 0)))
        print("MiB merged, released and current:", *(round(worker.metric("carnax_frontend_merged_bytes_total") / MIB) for worker in workers))
        for worker in workers:
            worker.kill()
        ratios = []
        for partitions in (load.partitions, load.partitions[:1]):
            runs = [[replay(cluster, load, partitions) for cluster in (old, new)] for _ in range(3)]
            before, after = (sorted(results)[1] for results in zip(*runs, strict=True))
            ratios.append(after[0] / before[0])
            print(f"{len(partitions)} partitions: {after[0]:.2f} s, {after[1]} GETs; released {before[0]:.2f} s, {before[1]} GETs")
        assert ratios[0] <= REPLAY_RATIO_MAX, ratios


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=pathlib.Path, help="the folder with the programs")
    parser.add_argument("check", choices=["writes", "memory", "replay"])
    parser.add_argument("--short", action="store_true", help="for writes: a smaller load")
    parser.add_argument("--released", type=pathlib.Path, help="for replay: the folder with the servers of the previous release")
    options = parser.parse_args()
    programs = options.programs.resolve()
    store = programs / "carnax-s3-test-server"
    if options.check == "writes":
        check_writes(programs, options.short)
    elif options.check == "memory":
        check_memory(programs, store)
    else:
        check_replay(programs, store, (options.released or parser.error("replay needs --released")).resolve())


if __name__ == "__main__":
    main()
