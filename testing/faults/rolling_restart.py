"""Compares folders of programs by the longest wait of their writers in a rolling restart that waits only for readiness.

Each node is behind a slow link, so it needs several seconds for the entries that it has missed.
"""

import argparse
import contextlib
import pathlib
import socket
import threading
import time

from harness.network import Loopback
from harness.servers import NODE_PORT, Cluster, Server
from writers import Writers, attempt

# The port of a node behind its link, which has the usual one.
INNER_PORT = NODE_PORT + 1
CHUNK_BYTES = 4_096
RECORD_BYTES = 8_000


class SlowLink:
    """Forwards connections to a node. All bytes towards it share one rate."""

    def __init__(self, node: Server, bytes_per_second: float) -> None:
        self.node, self.bytes_per_second = node, bytes_per_second
        self.lock, self.free_at = threading.Lock(), 0.0
        self.listener = socket.create_server((node.address, NODE_PORT))
        node.arguments[node.arguments.index("--node-listen") + 1] = f"{node.address}:{INNER_PORT}"
        node.arguments += ["--node-advertise", f"{node.address}:{NODE_PORT}"]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            caller, _ = self.listener.accept()
            try:
                node = socket.create_connection((self.node.address, INNER_PORT))
            except OSError:
                caller.close()
                continue
            for source, target in [(caller, node), (node, caller)]:
                target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.copy, args=(source, target, target is node), daemon=True).start()

    def copy(self, source: socket.socket, target: socket.socket, is_slow: bool) -> None:
        with contextlib.suppress(OSError):
            while chunk := source.recv(CHUNK_BYTES):
                if is_slow:
                    self.wait_for_turn(len(chunk))
                target.sendall(chunk)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def wait_for_turn(self, size: int) -> None:
        with self.lock:
            end = self.free_at = max(self.free_at, time.monotonic()) + size / self.bytes_per_second
        time.sleep(max(0.0, end - time.monotonic()))


def fill_log(frontend: Server, bytes_per_second: float, done: threading.Event) -> None:
    while not done.wait(RECORD_BYTES / bytes_per_second):
        attempt(frontend, "POST", "/v1/topics/ballast/records", {"records": [{"value": "x" * RECORD_BYTES}]})


def measure(programs: pathlib.Path, arguments: argparse.Namespace) -> tuple[float, float]:
    """Returns the longest wait of a writer, and the longest time from the start of a node to its readiness."""
    with Cluster(programs, programs / "carnax-s3-test-server", Loopback(), has_tokens=False) as cluster:
        for node in cluster.nodes:
            SlowLink(node, arguments.link_kb * 1_000)
        cluster.start(store_options=cluster.folder_store())
        frontend = cluster.frontends[0]
        frontend.call("PUT", "/v1/topics/ballast", {"partitions": 1, "config": {"append.durability": "quorum"}})

        with Writers(cluster.frontends, ["quorum"], pause_seconds=0.05) as writers:
            threading.Thread(target=fill_log, args=(frontend, arguments.load_kb * 1_000, writers.finishing), daemon=True).start()
            writers.wait_for_appends()

            start, until_ready = time.monotonic(), []
            for node in [*cluster.followers(), cluster.leader()]:
                node.stop()
                time.sleep(arguments.down_seconds)
                started = time.monotonic()
                node.start()
                node.wait_until_ready()
                until_ready.append(time.monotonic() - started)

            writers.wait_for_appends()
            writers.finish()
            return writers.longest_wait(start), max(until_ready)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, nargs="+", help="folders of the servers")
    parser.add_argument("--rounds", type=int, default=3, help="for each folder [default: 3]")
    parser.add_argument("--link-kb", type=float, default=600, help="kB/s towards each node [default: 600]")
    parser.add_argument("--load-kb", type=float, default=400, help="kB/s of small appends, at most [default: 400]")
    parser.add_argument("--down-seconds", type=float, default=15, help="for which each node is stopped [default: 15]")
    arguments = parser.parse_args()

    print("| programs | longest wait of a writer, s | longest time until ready, s |\n|---|--:|--:|")
    for programs in arguments.programs * arguments.rounds:
        wait, until_ready = measure(programs.resolve(), arguments)
        print(f"| {programs} | {wait:.2f} | {until_ready:.1f} |", flush=True)


if __name__ == "__main__":
    main()
