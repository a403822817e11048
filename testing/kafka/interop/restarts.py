"""The frontends restart one after the other, while clients with default settings produce and consume.

No error may reach an application, every record is stored and received once, and no group rebalances.
"""

import collections
import contextlib
import threading
import time
from collections.abc import Callable

from clients import JAVA_3, JAVA_4, LIBRDKAFKA, OLD_LIBRDKAFKA, Client, Program
from harness.servers import Cluster
from harness.waiting import wait_for
from report import Report
from zones import PARTITIONS, Topic, create_token, login

RESTARTED = [JAVA_3, JAVA_4, JAVA_4.with_consumer_protocol(), OLD_LIBRDKAFKA, LIBRDKAFKA, LIBRDKAFKA.with_consumer_protocol()]
MEMBERS = 2
KEYS = 20
RECORDS_PER_SECOND = 20
# Longer than the interval of heartbeats, from which a member learns of a rebalance.
SETTLE_RECORDS = 5 * RECORDS_PER_SECOND


class Application:
    """A producer and a group."""

    def __init__(self, cluster: Cluster, client: Client, cleanup: contextlib.ExitStack) -> None:
        self.name = f"restarts-{client.name}"
        self.topic = Topic(cluster, self.name)
        variables = login(cluster, create_token(cluster, self.name))
        self.producer = cleanup.enter_context(Program(client, variables, cluster.folder, "produce", self.name, "none"))
        self.members = [cleanup.enter_context(Program(client, variables, cluster.folder, "consume", self.name, self.name)) for _ in range(MEMBERS)]
        self.sent = 0
        self.assignments: list[list[int]] = []
        self.stopped = threading.Event()
        self.writer = threading.Thread(target=self.write, daemon=True)
        cleanup.callback(self.stopped.set)

    def start(self) -> None:
        self.wait_until("balanced group", lambda: all(member.assignments[-1:] == [PARTITIONS // MEMBERS] for member in self.members))
        self.assignments = [list(member.assignments) for member in self.members]
        self.writer.start()
        self.catch_up(1)

    def write(self) -> None:
        while not self.stopped.wait(1 / RECORDS_PER_SECOND):
            self.producer.write([(int(time.time() * 1000), str(self.sent % KEYS), str(self.sent))])
            self.sent += 1

    def catch_up(self, further: int) -> None:
        """Waits until the group has received what was sent, and further records."""
        count = self.sent + further
        self.wait_until(f"{count} records", lambda: sum(len(member.records) for member in self.members) >= count)

    def wait_until(self, what: str, condition: Callable[[], bool]) -> None:
        running = self.members if self.stopped.is_set() else [self.producer, *self.members]
        wait_for(what, lambda: all(program.is_running() for program in running) and condition())

    def finish(self) -> None:
        self.stopped.set()
        self.writer.join()
        self.producer.finish()
        self.catch_up(0)
        stored = self.topic.read_on()
        counts = collections.Counter(int(record.value) for record in stored)
        wrong = {number: counts[number] for number in range(self.sent) if counts[number] != 1}
        assert not wrong, f"records that are not stored once, with their counts: {wrong}"
        assignments = [member.assignments for member in self.members]
        assert assignments == self.assignments, f"the group has rebalanced: from {self.assignments} to {assignments}"
        self.wait_until("commit of all offsets", lambda: self.topic.committed(self.name) == self.topic.ends)
        self.topic.check_received([record for member in self.members for record in member.records], stored, self.name)


def restarts(cluster: Cluster, report: Report, clients: list[Client], rounds: int) -> None:
    applications: dict[str, Application] = {}

    def start(client: Client) -> None:
        applications[client.name] = Application(cluster, client, cleanup)
        applications[client.name].start()

    with contextlib.ExitStack() as cleanup:
        clients = report.for_each("start producers and groups", clients, start, at_once=2)
        for _ in range(rounds):
            for frontend in cluster.frontends:
                frontend.stop()
                frontend.start()
                frontend.wait_until_ready()
            clients = report.for_each("restart both frontends", clients, lambda client: applications[client.name].catch_up(SETTLE_RECORDS))
        report.for_each("no error, loss, duplicate or rebalance", clients, lambda client: applications[client.name].finish())
