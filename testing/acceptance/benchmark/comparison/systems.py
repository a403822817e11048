"""The systems that are compared, behind one interface."""

import abc
import concurrent.futures
import contextlib
import os
import pathlib
import secrets
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

import report
from cluster import Cluster, Plan, running
from harness.network import Loopback
from harness.process import Process, status
from harness.waiting import DEADLINE_SECONDS, wait_for

BROKER_PORT, CONTROLLER_PORT = 11991, 11990
# With three zones, two of three connections cross between them.
CROSSING_SHARE = 2 / 3
FOLLOWERS = 2


class System(abc.ABC):
    def __init__(self, bootstrap_servers: str, servers: Sequence[Process], folder: pathlib.Path) -> None:
        self.bootstrap_servers, self.servers, self.folder = bootstrap_servers, servers, folder
        self.admin = AdminClient({"bootstrap.servers": bootstrap_servers, "log_level": 0, "reconnect.backoff.max.ms": 500})
        # The number of partitions of each topic that a workload uses.
        self.topics: dict[str, int] = {}

    def create_topic(self, partitions: int, name: str | None = None) -> str:
        name = name or f"topic-{secrets.token_hex(4)}"
        self.admin.create_topics([NewTopic(name, partitions)], request_timeout=DEADLINE_SECONDS)[name].result()
        self.topics[name] = partitions

        def has_leaders() -> bool:
            # The list replaces what librdkafka has cached from a broker that did not know the topic yet.
            is_listed = name in self.admin.list_topics(timeout=DEADLINE_SECONDS).topics
            return is_listed and all(future.exception() is None for future in self.list_ends(name))

        wait_for(f"leaders of {name}", has_leaders)
        return name

    def delete_topics(self) -> None:
        for name in self.topics:
            self.admin.delete_topics([name], request_timeout=DEADLINE_SECONDS)[name].result()
        self.topics.clear()

    def list_ends(self, topic: str) -> list[concurrent.futures.Future]:  # type: ignore[type-arg]
        partitions = {TopicPartition(topic, index): OffsetSpec.latest() for index in range(self.topics[topic])}  # type: ignore[no-untyped-call]
        return list(self.admin.list_offsets(partitions, request_timeout=DEADLINE_SECONDS).values())

    def stored(self, topic: str) -> int:
        return sum(future.result().offset for future in self.list_ends(topic))

    def memory_mib(self) -> float:
        """The resident memory of all servers."""
        return sum(int(status(server.running().pid)[21]) for server in self.servers) * os.sysconf("SC_PAGE_SIZE") / 2**20

    def counters(self) -> dict[str, float]:
        return {"seconds": time.monotonic(), "cpu seconds": sum(server.cpu_seconds() for server in self.servers)}

    @abc.abstractmethod
    def bytes_between_zones(self, written_bytes: float, growth: dict[str, float]) -> float:
        """The traffic among the servers, from the growth of the counters."""


class Kafka(System):
    def bytes_between_zones(self, written_bytes: float, growth: dict[str, float]) -> float:
        return written_bytes * FOLLOWERS


class Carnax(System):
    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster.bootstrap_servers(), cluster.servers, cluster.folder)
        self.cluster, self.request_dollars, self.puts = cluster, 0.0, 0

    def choose(self, durability: str) -> None:
        """Applies to new topics, including those that Streams and MirrorMaker create."""
        self.cluster.carnax("cluster", "settings", f"topic.default.append.durability={durability}")

    def counters(self) -> dict[str, float]:
        requests = self.cluster.take_store_requests()
        self.puts += requests["put"]
        self.request_dollars += sum(count * report.REQUEST_PRICES[operation] for operation, count in requests.items())

        names = {"uploads": "upload_seconds_count"} | {kind: f"{kind}_bytes_total" for kind in ["appended", "inline", "merged"]}
        metrics = {key: self.cluster.metric(f"carnax_frontend_{name}") for key, name in names.items()}
        return super().counters() | metrics | {"puts": self.puts, "request dollars": self.request_dollars}

    def bytes_between_zones(self, written_bytes: float, growth: dict[str, float]) -> float:
        return growth["inline"] * (CROSSING_SHARE + FOLLOWERS)


@contextlib.contextmanager
def carnax(programs: pathlib.Path, store: pathlib.Path, frontends: int) -> Iterator[Carnax]:
    with running(programs, store, Plan(frontends)) as cluster:
        cluster.wait_for_small_appends()
        yield Carnax(cluster)


def kafka_variables(folder: pathlib.Path) -> dict[str, str]:
    """The scripts of a distribution then write nothing into it, and open no port for JMX."""
    return {"LOG_DIR": str(folder), "KAFKA_JMX_OPTS": " "}


def known_brokers(address: str) -> int:
    """The number of brokers that the one at this address lists."""
    admin = AdminClient({"bootstrap.servers": address, "log_level": 0, "reconnect.backoff.max.ms": 500})
    return len(admin.list_topics(timeout=DEADLINE_SECONDS).brokers)


@contextlib.contextmanager
def kafka(distribution: pathlib.Path) -> Iterator[Kafka]:
    """Three brokers that are also the controllers, started by the scripts of the distribution."""
    folder, network, cluster_id = pathlib.Path(tempfile.mkdtemp(prefix="carnax-kafka-")), Loopback(), f"{secrets.token_hex(10)}AA"
    brokers = [Process(f"broker-{index}", distribution / "bin/kafka-server-start.sh", folder) for index in range(1 + FOLLOWERS)]
    hosts = [network.add(broker.name) for broker in brokers]

    with contextlib.ExitStack() as cleanup:
        for index, broker in enumerate(brokers):
            settings = {
                "node.id": index,
                "process.roles": "broker,controller",
                "controller.quorum.voters": ",".join(f"{voter}@{host}:{CONTROLLER_PORT}" for voter, host in enumerate(hosts)),
                "controller.listener.names": "CONTROLLER",
                "listeners": f"PLAINTEXT://{hosts[index]}:{BROKER_PORT},CONTROLLER://{hosts[index]}:{CONTROLLER_PORT}",
                "log.dirs": folder / "data" / broker.name,
                "default.replication.factor": len(brokers),
                "min.insync.replicas": 2,
            }
            file = folder / f"{broker.name}.properties"
            file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
            broker.arguments, broker.settings = [str(file)], kafka_variables(folder / broker.name)

            storage = [str(distribution / "bin/kafka-storage.sh"), "format", "--cluster-id", cluster_id, "--config", str(file)]
            quick = {"KAFKA_JVM_PERFORMANCE_OPTS": "-XX:TieredStopAtLevel=1"}
            subprocess.run(storage, env=os.environ | broker.settings | quick, check=True, stdout=subprocess.DEVNULL)

        # After a failure, the logs stay, but not the gigabytes of records.
        cleanup.callback(shutil.rmtree, folder / "data")
        for broker in brokers:
            broker.start()
            cleanup.callback(broker.kill)

        # librdkafka fails its requests to a broker that another one does not list yet.
        addresses = [f"{host}:{BROKER_PORT}" for host in hosts]
        wait_for(f"start of Kafka in {folder}", lambda: all(known_brokers(address) == len(brokers) for address in addresses))
        try:
            yield Kafka(",".join(addresses), brokers, folder)
        except BaseException:
            print(f"The logs are in {folder}.", file=sys.stderr)
            raise
    shutil.rmtree(folder)
