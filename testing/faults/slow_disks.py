"""Keeps all cores busy and delays each fsync of the metadata nodes, under appends and a queue. No election may follow."""

import argparse
import concurrent.futures
import os
import pathlib
import sys
import time

from harness.machines import compile_library
from harness.network import Loopback
from harness.process import Process
from harness.servers import Cluster, Server

# Each fsync takes up to 100 ms, and one in a hundred 3 s.
SLOW_DISK = """
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
static void delay(void) { usleep(rand() % 100 ? rand() % 100000 : 3000000); }
int fsync(int file) { delay(); return syscall(SYS_fsync, file); }
int fdatasync(int file) { delay(); return syscall(SYS_fdatasync, file); }
"""


def work(frontend: Server, end: float) -> int:
    """Returns the number of jobs that it has appended."""
    jobs = 0
    receipts: list[str] = []
    while time.monotonic() < end:
        frontend.call("POST", "/v1/topics/jobs/records", {"records": [{"value": "x"}]})
        receipts = [message["receipt"] for message in frontend.call("POST", "/v1/queues/jobs/receive", {"ack": receipts})["messages"]]
        jobs += 1
    return jobs


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder of the servers and carnax-s3-test-server")
    parser.add_argument("--seconds", type=float, default=600, help="[default: 600]")
    parser.add_argument("--spinners", type=int, default=2, help="busy processes per core; 0 if the machine is busy already [default: 2]")
    arguments = parser.parse_args()
    programs = arguments.programs.resolve()
    with Cluster(programs, programs / "carnax-s3-test-server", Loopback()) as cluster, concurrent.futures.ThreadPoolExecutor(8) as pool:
        library = cluster.folder / "slow-disk.so"
        compile_library(SLOW_DISK, library)
        for node in cluster.nodes:
            node.settings["LD_PRELOAD"] = str(library)
        cluster.start()
        cluster.carnax("topic", "create", "jobs", "--config", "append.durability=quorum")
        cluster.frontends[0].call("PUT", "/v1/queues/jobs", {"topics": ["jobs"]})
        term = cluster.leader().metric("carnax_metadata_term", must_exist=True)
        for number in range(arguments.spinners * (os.cpu_count() or 1)):
            cluster.clients.append(spinner := Process(f"spinner-{number}", pathlib.Path(sys.executable), cluster.folder))
            spinner.arguments = ["-c", "while True: pass"]
            spinner.start()
        end = time.monotonic() + arguments.seconds
        jobs = sum(pool.map(lambda frontend: work(frontend, end), cluster.frontends * 4))
        terms = [node.metric("carnax_metadata_term") for node in cluster.nodes]
        assert terms == [term] * 3, f"the terms went from {term} to {terms}"
        stored = cluster.frontends[0].call("GET", "/v1/topics/jobs")["partition_offsets"]
        assert sum(partition["high_watermark"] for partition in stored) == jobs
        print(f"no election in {arguments.seconds:.0f} s with {jobs} jobs")


if __name__ == "__main__":
    main()
