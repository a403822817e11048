"""What the scenarios of differences.py share: a cluster of their own, and a program of each client."""

import contextlib
import dataclasses
import pathlib
import shutil
from collections.abc import Callable, Iterator

from clients import Client, Program, Record
from harness.network import Loopback
from harness.servers import Cluster
from harness.waiting import wait_for
from proxy import Proxy
from report import Report
from zones import Topic


@dataclasses.dataclass
class Stage:
    """A client that fails a step is left out of the following ones."""

    programs: pathlib.Path
    report: Report
    clients: list[Client]
    is_long: bool

    @contextlib.contextmanager
    def cluster(self, frontends: int = 1, store_latency_ms: int | None = None, has_proxy: bool = False) -> Iterator[Cluster]:
        """One metadata node and its frontends, without TLS and tokens, so that all clients can connect.

        With a proxy, clients know only its address.
        """
        failed = self.report.failed
        with Cluster(self.programs, self.programs / "carnax-s3-test-server", Loopback(), frontends, has_tokens=False, nodes=1) as cluster:
            self.folder, self.servers = cluster.folder, cluster.bootstrap_servers()
            with contextlib.ExitStack() as self.cleanup:
                if has_proxy:
                    self.proxy = Proxy(self.cleanup)
                    self.proxy.frontends, self.servers = cluster.frontends, self.proxy.kafka_address
                    for frontend in cluster.frontends:
                        frontend.arguments += ["--kafka-advertise", self.servers]
                cluster.start(store_options=cluster.folder_store() if store_latency_ms is None else ["--latency", str(store_latency_ms)])
                yield cluster
            if self.report.failed > failed:
                print(f"The logs are in {shutil.copytree(cluster.folder, f'{cluster.folder}-failed', ignore=shutil.ignore_patterns('objects'))}.")

    def step(self, title: str, check: Callable[[Client], object]) -> None:
        self.clients = self.report.for_each(title, self.clients, check, at_once=max(len(self.clients), 1))

    def start(self, client: Client, *arguments: str) -> Program:
        return self.cleanup.enter_context(Program(client, {"KAFKA_SERVERS": self.servers}, self.folder, *arguments))

    def start_persistent(self, client: Client, topic: Topic, group: str) -> Program:
        """A consumer that continues after errors, as the manual tells those of Sarama and kafkajs."""
        return self.start(dataclasses.replace(client, variables={**client.variables, "KAFKA_CONTINUE": "1"}), "consume", topic.name, group)

    def start_all(self, command: str, topic: Callable[[Client], Topic], name: str) -> dict[str, Program]:
        """Starts a program of each client, by its name. Each has its own group or transactional id, unless the name is empty."""
        return {client.name: self.start(client, command, topic(client).name, name and f"{name}-{client.name}") for client in self.clients}

    def topics(self, cluster: Cluster, name: str, config: dict[str, str] | None = None) -> Callable[[Client], Topic]:
        """Creates a topic with one partition for each client."""
        topics = {client.name: Topic(cluster, f"{name}-{client.name}", 1, config) for client in self.clients}
        return lambda client: topics[client.name]


def restore(cluster: Cluster) -> None:
    """Restores the metadata from the backup, and waits until appends succeed."""
    probe = Topic(cluster, "probe", partitions=1)
    cluster.restore()
    wait_for("append after the restore", lambda: probe.frontend.call("POST", "/v1/topics/probe/records", {"records": [{"value": ""}]}))


def expect_records(consumer: Program, expected: list[Record]) -> None:
    """Waits until a consumer has delivered these records. Fails at the first one that is not the next of its partition."""

    def has_all() -> bool:
        received = list(consumer.records)
        for partition in {record.partition for record in received}:
            wanted = (record for record in expected if record.partition == partition)
            for found in (record for record in received if record.partition == partition):
                following = next(wanted, None)
                assert found == following, f"received {brief(found)}, expected {brief(following)}"
        return len(received) == len(expected) or not consumer.is_running()

    wait_for(f"{len(expected)} records ({consumer.log.name})", has_all)


def brief(record: Record | None) -> Record | None:
    return record and record._replace(value=record.value[:40])
