"""Measures what reading snapshots back adds to the latency of small appends, and to the memory of a metadata node.

The nodes are restarted between phases with and without the read-back, in the order ABBA, so that growth and drift affect both alike.
Snapshots are far more frequent than by default.
"""

import argparse
import concurrent.futures
import http.client
import json
import pathlib
import re
import statistics
import time
from dataclasses import dataclass, field

from harness.network import Loopback
from harness.servers import Cluster, Server
from harness.waiting import DEADLINE_SECONDS, wait_for

WRITERS = 4
# Each writer appends this often, unless the previous append takes longer.
PERIOD_SECONDS = 0.01
WARM_UP_SECONDS = 2.0
BASELINE = {"CARNAX_DELIBERATE_BUG": "skip-read-back"}


@dataclass
class Result:
    milliseconds: list[float] = field(default_factory=list)
    snapshots: int = 0
    peak_mib: list[float] = field(default_factory=list)

    def percentile(self, percent: int) -> float:
        return statistics.quantiles(self.milliseconds, n=100)[percent - 1]


def send(connection: http.client.HTTPConnection, method: str, path: str, body: object) -> None:
    connection.request(method, path, json.dumps(body), {"content-type": "application/json"})
    response = connection.getresponse()
    text = response.read()
    assert response.status < 300, text


def create_topics(frontend: Server, numbers: range) -> None:
    connection = http.client.HTTPConnection(frontend.http_address, timeout=DEADLINE_SECONDS)
    for number in numbers:
        send(connection, "PUT", f"/v1/topics/topic-{number}", {"partitions": 1, "config": {"append.durability": "quorum"}})


def write(frontend: Server, topic: int, start: float, end: float) -> list[float]:
    connection = http.client.HTTPConnection(frontend.http_address, timeout=DEADLINE_SECONDS)
    milliseconds = []
    while (sent := time.monotonic()) < end:
        send(connection, "POST", f"/v1/topics/topic-{topic}/records", {"records": [{"value": "x" * 100}]})
        taken = time.monotonic() - sent
        if sent >= start:
            milliseconds.append(taken * 1_000)
        time.sleep(max(PERIOD_SECONDS - taken, 0))
    return milliseconds


def snapshots(cluster: Cluster) -> set[pathlib.Path]:
    return set(cluster.folder.glob("node-*/raft/snapshots/*.snapshot"))


def resident_mib(node: Server) -> float:
    return int(re.findall(r"VmRSS:\s+(\d+) kB", pathlib.Path(f"/proc/{node.running().pid}/status").read_text())[0]) / 1_024


def run_phase(cluster: Cluster, settings: dict[str, str], seconds: float, result: Result) -> None:
    frontend = cluster.frontends[0]
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        usual, node.settings = node.settings, node.settings | settings
        node.start()
        node.settings = usual
    cluster.wait_until_healthy()
    wait_for("first append", lambda: frontend.call("POST", "/v1/topics/topic-0/records", {"records": [{"value": "x"}]}))
    start = time.monotonic() + WARM_UP_SECONDS
    with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write, frontend, topic, start, start + seconds) for topic in range(WRITERS)]
        time.sleep(WARM_UP_SECONDS)
        before = snapshots(cluster)
        seen, peak = set(before), 0.0
        while concurrent.futures.wait(writers, timeout=0.03).not_done:
            seen |= snapshots(cluster)
            peak = max(peak, *map(resident_mib, cluster.nodes))
    result.milliseconds += [taken for writer in writers for taken in writer.result()]
    result.snapshots += len(seen - before)
    result.peak_mib.append(peak)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with programs that have the deliberate bugs, such as target/optimized")
    parser.add_argument("--topics", type=int, default=20_000)
    parser.add_argument("--seconds", type=float, default=20, help="length of each of the four phases")
    parser.add_argument("--snapshot-log-bytes", type=int, default=3_000_000, help="the default of a node is 268435456")
    arguments = parser.parse_args()
    programs = arguments.programs.resolve()
    with Cluster(programs, programs / "carnax-s3-test-server", Loopback(), 1, has_tokens=False) as cluster:
        for node in cluster.nodes:
            node.arguments += ["--snapshot-log-bytes", str(arguments.snapshot_log_bytes)]
        cluster.frontends[0].arguments += ["--roles", "serve"]
        cluster.start(store_options=cluster.folder_store())
        with concurrent.futures.ThreadPoolExecutor(32) as pool:
            list(pool.map(lambda first: create_topics(cluster.frontends[0], range(first, arguments.topics, 32)), range(32)))
        without, with_read_back = Result(), Result()
        for result in [without, with_read_back, with_read_back, without]:
            run_phase(cluster, BASELINE if result is without else {}, arguments.seconds, result)
        assert without.snapshots and with_read_back.snapshots, "no snapshot was written: lower --snapshot-log-bytes"
        print(f"{arguments.topics} topics, snapshots of {max(path.stat().st_size for path in snapshots(cluster)) / 2**20:.1f} MiB")
    for name, result in [("without read-back", without), ("with read-back", with_read_back)]:
        latency = f"p50 {result.percentile(50):.2f} ms, p99 {result.percentile(99):.2f} ms"
        memory = f"peak memory of a node {statistics.mean(result.peak_mib):.0f} MiB"
        print(f"{name}: {len(result.milliseconds)} appends, {latency}, {result.snapshots} snapshots on three nodes, {memory}")
    added_mib = statistics.mean(with_read_back.peak_mib) - statistics.mean(without.peak_mib)
    added = with_read_back.percentile(99) / without.percentile(99) - 1
    print(f"The read-back changes the p99 by {added:+.0%}, and the memory by {added_mib:+.0f} MiB.")


if __name__ == "__main__":
    main()
