"""All clients exchange records through one topic, and a wrong token is refused.

In each round, every client logs in with the round's mechanism and appends records in the round's codec. An HTTP client has to find them. Then
each client resumes its group, has to receive the records of all clients, and commits.
"""

import time

from clients import HEADERS, NULL, Client, Program, Record
from harness.servers import Cluster
from harness.waiting import wait_for
from report import Report
from zones import MECHANISMS, ZONES, Topic, create_token, login

# A client takes part until the first codec that it lacks, so the first rounds have all mechanisms and only codecs that all clients have.
ROUNDS = list(zip(["none", "gzip", "gzip", "snappy", "zstd", "lz4"], 2 * MECHANISMS, strict=True))
KEYS = 20


class Round:
    def __init__(self, cluster: Cluster, topic: Topic, variables: dict[str, str], codec: str, values: list[str]) -> None:
        self.folder, self.topic, self.variables, self.codec, self.values = cluster.folder, topic, variables, codec, values
        self.start = int(time.time() * 1000) - len(values)
        self.stored: list[Record] = []

    def rows(self, client: Client) -> list[tuple[int, str, str]]:
        return [(self.start + number, f"{client.name}/{number % KEYS}", value) for number, value in enumerate(self.values)]

    def produce(self, client: Client) -> None:
        with Program(client, self.variables, self.folder, "produce", self.topic.name, self.codec) as producer:
            producer.write(self.rows(client))
            producer.finish()

    def consume(self, client: Client) -> None:
        own = [record for record in self.stored if record.key.startswith(f"{client.name}/")]
        found = [(record.timestamp if client.sets_timestamps else 0, record.key, record.value, record.headers) for record in own]
        sent = [(timestamp if client.sets_timestamps else 0, key, value, HEADERS) for timestamp, key, value in self.rows(client)]
        # Only the records of one key have an order.
        for stored, expected in zip(*(sorted(rows, key=lambda row: row[1]) for rows in [found, sent]), strict=False):
            assert stored == expected, f"stored {stored}, expected {expected}"
        assert len(found) == len(sent), f"stored {len(found)} records, expected {len(sent)}"

        group = f"{self.topic.name}-{client.name}"
        with Program(client, self.variables, self.folder, "consume", self.topic.name, group) as consumer:
            wait_for(f"{len(self.stored)} records", lambda: consumer.is_running() and len(consumer.records) >= len(self.stored))
            consumer.finish()
        self.topic.check_received(consumer.records, self.stored, group)


def exchange(cluster: Cluster, report: Report, clients: list[Client], values: list[str]) -> None:
    topic, token = Topic(cluster, "exchange"), create_token(cluster, "exchange")
    for number, (codec, mechanism) in enumerate(ROUNDS):
        variables = {**login(cluster, token, mechanism), "KAFKA_ZONE": ZONES[number % len(ZONES)]}
        this = Round(cluster, topic, variables, codec, [*values, "grüße", NULL])
        clients = report.for_each(f"produce with {mechanism}, {codec}", [client for client in clients if codec in client.codecs], this.produce)
        this.stored = topic.read_on()
        clients = report.for_each(f"compare, consume and commit {len(this.stored)} records", clients, this.consume)


def wrong_token(cluster: Cluster, report: Report, clients: list[Client], mechanism: str) -> None:
    name = f"refused-{mechanism}"
    topic, token = Topic(cluster, name), create_token(cluster, name)
    variables = login(cluster, token[:-1] + ("b" if token.endswith("a") else "a"), mechanism)

    def is_refused(client: Client) -> None:
        with Program(client, variables, cluster.folder, "produce", topic.name, "none") as producer:
            producer.write([(1, "key", "value")])
            producer.end_input()
            # Some libraries log the error and try again for a long time.
            wait_for(f"error in {producer.log.name}", lambda: producer.process.poll() is not None or client.refusal in producer.log.read_text())
            assert producer.process.poll() != 0 and client.refusal in producer.log.read_text(), producer.failure()
        assert not topic.read_on(), "a record was stored"

    report.for_each(f"a wrong token is refused with {mechanism}", clients, is_refused)
