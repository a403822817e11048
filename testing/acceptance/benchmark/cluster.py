"""The cluster of a benchmark: frontends in up to three zones, by default without access tokens."""

import contextlib
import dataclasses
import itertools
import pathlib
import socket
import struct
import threading
from collections.abc import Iterator
from typing import Any

from balancer import balancing
from harness import servers
from harness.network import Loopback
from harness.servers import KAFKA_PORT, Server
from harness.waiting import DEADLINE_SECONDS, wait_for

ZONES = ["zone-a", "zone-b", "zone-c"]
# The default uploads per second of a frontend: those that all writers share, and the ceiling with blocked writers.
PUTS_PER_SECOND = 4
PUTS_PER_SECOND_MAX = 25
INLINE_BYTES = "carnax_frontend_inline_bytes_total"
SEGMENTS = "carnax_frontend_segments_total"


@dataclasses.dataclass(frozen=True)
class Plan:
    frontends: int = 3
    flags: tuple[str, ...] = ()
    latency: str = "s3"
    tls: bool = False
    balancer: bool = False


class Cluster(servers.Cluster):
    def __init__(self, programs: pathlib.Path, store: pathlib.Path, plan: Plan, has_tokens: bool = False) -> None:
        super().__init__(programs, store, Loopback(), plan.frontends, has_tokens)
        self.plan, self.balancer = plan, self.network.add("balancer")
        self.settings |= servers.ALLOCATOR_SETTINGS
        self.authority = self.require_tls(self.balancer) if plan.tls else None
        for frontend, zone in zip(self.frontends, itertools.cycle(ZONES)):
            frontend.timeout = DEADLINE_SECONDS
            advertised = self.bootstrap_servers() if plan.balancer else frontend.kafka_address
            frontend.arguments += [*plan.flags, "--zone", zone, "--kafka-advertise", advertised]

    def bootstrap_servers(self) -> str:
        return f"{self.balancer}:{KAFKA_PORT}" if self.plan.balancer else super().bootstrap_servers()

    def wait_until_healthy(self) -> None:
        super().wait_until_healthy()
        voters = ["voter"] * len(self.nodes)
        wait_for("all voters", lambda: [node["role"] for node in self.get("/v1/cluster")["metadata"]["nodes"]] == voters)
        # Clients keep their first list of brokers for five minutes.
        brokers = 1 if self.plan.balancer else len(self.frontends)
        wait_for("complete list of brokers", lambda: all(self.count_brokers(frontend) == brokers for frontend in self.frontends))

    def count_brokers(self, frontend: Server) -> int:
        """Sends a Metadata request of version 1 without a client id and without topics."""
        connection = socket.create_connection((frontend.address, KAFKA_PORT), DEADLINE_SECONDS)
        if frontend.tls:
            connection = frontend.tls.wrap_socket(connection, server_hostname=frontend.address)
        with connection, connection.makefile("rb") as response:
            connection.sendall(struct.pack(">ihhihi", 14, 3, 1, 0, -1, 0))
            # The number follows the length and the correlation id.
            return int.from_bytes(response.read(12)[8:])

    def restart(self, *servers: Server) -> None:
        for server in servers:
            server.running().terminate()
        for server in servers:
            server.wait()
            server.start()
        self.wait_until_healthy()

    def check(self) -> None:
        for server in self.servers:
            assert server.running() and "panicked at" not in server.log.read_text(), server.failure()

    def get(self, path: str) -> Any:
        return self.frontends[0].call("GET", path)

    def create_topic(self, name: str, partitions: int, durability: str = "bucket") -> None:
        self.frontends[0].call("PUT", f"/v1/topics/{name}", {"partitions": partitions, "config": {"append.durability": durability}})

    def remove_topic(self, name: str) -> None:
        """Also purges the topic, whose merges would otherwise run during the next measurement."""
        self.frontends[0].call("DELETE", f"/v1/topics/{name}")
        for deleted in self.get("/v1/deleted-topics")["topics"]:
            self.frontends[0].call("DELETE", f"/v1/deleted-topics/{deleted['name']}/{deleted['topic_id']}")

    def wait_for_small_appends(self) -> None:
        """The nodes of a new cluster refuse them at first, and a frontend then uploads its segments for a while."""

        def is_inline() -> bool:
            before = self.metric(INLINE_BYTES)
            self.frontends[0].call("POST", "/v1/topics/probe/records", {"records": [{"value": "x"}]})
            return self.metric(INLINE_BYTES) > before

        self.create_topic("probe", 1, "quorum")
        wait_for("small append", is_inline, pause_seconds=0.3)
        self.remove_topic("probe")

    def stored_records(self, topic: str) -> int:
        return sum(int(partition["high_watermark"]) for partition in self.get(f"/v1/topics/{topic}")["partition_offsets"])

    def metric(self, name: str) -> float:
        """The sum over all frontends."""
        return sum(frontend.metric(name, must_exist=True) for frontend in self.frontends)


@contextlib.contextmanager
def running(programs: pathlib.Path, store: pathlib.Path, plan: Plan) -> Iterator[Cluster]:
    """A healthy cluster, whose memory is sampled."""
    ended = threading.Event()

    def sample_memory() -> None:
        while not ended.wait(0.25):
            for server in cluster.servers:
                server.sample_memory()

    with Cluster(programs, store, plan) as cluster, contextlib.ExitStack() as cleanup:
        cleanup.callback(ended.set)
        threading.Thread(target=sample_memory, daemon=True).start()
        cluster.start(store_options=["--latency", plan.latency])
        if plan.balancer:
            cleanup.enter_context(balancing(cluster.balancer, [frontend.address for frontend in cluster.frontends], KAFKA_PORT))
        yield cluster
        cluster.check()
