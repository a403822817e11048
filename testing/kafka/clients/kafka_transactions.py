"""Checks that readers without Kafka see only committed records, and the commands for transactions: kafka_transactions.py SERVERS CARNAX

SERVERS are the Kafka brokers of the cluster at CARNAX_ENDPOINT, and CARNAX is the program. It reads with the Rust SDK.
"""

import argparse
import contextlib
import json
import os
import re
import subprocess
import tempfile
import urllib.request
from collections.abc import Iterator
from typing import Any

from confluent_kafka import KafkaError, KafkaException, Producer

TOPIC, ID = "holes", "app/1 ü"
DEADLINE_SECONDS = 60


class Carnax:
    def __init__(self, program: str, endpoint: str) -> None:
        self.command = [program, "--endpoint", endpoint]

    def text(self, *arguments: str, status: int = 0) -> str:
        done = subprocess.run([*self.command, *arguments], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
        assert done.returncode == status, done
        return done.stderr if status else done.stdout

    def documents(self, *arguments: str) -> list[Any]:
        return [json.loads(line) for line in self.text("--output", "json", *arguments).splitlines()]


@contextlib.contextmanager
def other_cluster(program: str) -> Iterator[str]:
    with tempfile.TemporaryDirectory() as folder:
        command = [program, "dev", "--listen", "127.0.0.1:0", "--dir", f"{folder}/data"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as server:
            try:
                assert server.stdout is not None
                yield server.stdout.readline().strip().removeprefix("export CARNAX_ENDPOINT=")
            finally:
                server.kill()


def get(path: str, accept: str) -> Any:
    request = urllib.request.Request(f"{os.environ['CARNAX_ENDPOINT']}/v1/topics/{TOPIC}{path}", headers={"accept": accept})
    return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=DEADLINE_SECONDS)


def streamed(path: str, end: int) -> list[str]:
    """The values of an event stream, until its id says that it has reached the offset `end`."""
    values, position = [], -1
    with get(path, "text/event-stream") as response:
        for line in response:
            if line.startswith(b"id: "):
                position = int(line.rpartition(b":")[2])
            elif line.startswith(b'data: {"'):
                values.append(json.loads(line.removeprefix(b"data: "))["value"])
            elif line == b"\n" and position >= end:
                break
    return values


class Readers:
    """Those with a position continue where the last check has left them."""

    def __init__(self, program: str, destination: str) -> None:
        self.source, self.copy = Carnax(program, os.environ["CARNAX_ENDPOINT"]), Carnax(program, destination)
        self.destination = destination
        self.read_by_group: list[str] = []

    def expect(self, values: list[str], high_watermark: int) -> None:
        self.read_by_group += self.source.text("consume", TOPIC, "--group", TOPIC).split()
        self.source.text("mirror", TOPIC, "--to", self.destination, "--groups", TOPIC)
        actual = {
            "consume": self.source.text("consume", TOPIC).split(),
            "group": self.read_by_group,
            "mirror": self.copy.text("consume", TOPIC).split(),
            "download": [json.loads(line)["value"] for line in get("/records", "application/x-ndjson")],
            "stream of the partition": streamed("/partitions/0/records?at=earliest", high_watermark),
            "stream of the topic": streamed("/records?follow&at=earliest", high_watermark),
        }
        assert all(read == values for read in actual.values()), f"expected {values}, actual {actual}"
        for cluster, end in [(self.source, high_watermark), (self.copy, len(values))]:
            [offset] = cluster.documents("group", "offsets", TOPIC, "--topic", TOPIC)[0]["offsets"]
            assert (offset["offset"], offset["high_watermark"]) == (end, end), f"expected {end}, actual {offset}"


def send(producer: Producer, *values: str) -> None:
    for value in values:
        producer.produce(TOPIC, value)
    assert producer.flush(DEADLINE_SECONDS) == 0


def check_commands(carnax: Carnax, first_offset: int, end: int) -> None:
    """Finds the open transaction as an operator would, and aborts it."""
    assert f"partition 0: ends at offset {end}, readers wait" in carnax.text("topic", "describe", TOPIC)
    for filters in [["--topic", TOPIC], ["--prefix", ID[:-1]], ["--all", "--prefix", ID]]:
        assert [(row["transactional_id"], row["state"]) for row in carnax.documents("transaction", "list", *filters)] == [(ID, "ongoing")]
    assert re.search(rf"\n{ID} +open +[\d.]+ s +10 min\n", carnax.text("transaction", "list", "--topic", TOPIC))
    [described] = carnax.documents("transaction", "describe", ID)
    assert described["partitions"] == [{"topic": TOPIC, "partition": 0, "first_offset": first_offset}], described
    assert carnax.text("transaction", "abort", ID) == f"aborted transaction {described['number']} of {ID}\n"
    assert carnax.documents("transaction", "list", "--prefix", ID) == []
    assert carnax.text("transaction", "describe", ID).startswith(f"{ID}: aborted, ")
    assert "has no open transaction" in carnax.text("transaction", "abort", ID, status=1)
    assert "transactional id not found" in carnax.text("transaction", "describe", "unknown", status=1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("servers")
    parser.add_argument("carnax")
    arguments = parser.parse_args()
    carnax = Carnax(arguments.carnax, os.environ["CARNAX_ENDPOINT"])
    carnax.text("topic", "create", TOPIC)
    settings = {"bootstrap.servers": arguments.servers, "log_level": 0}
    plain, producer = Producer(settings), Producer({**settings, "transactional.id": ID, "transaction.timeout.ms": 600_000})
    producer.init_transactions(DEADLINE_SECONDS)
    with other_cluster(arguments.carnax) as destination:
        readers = Readers(arguments.carnax, destination)
        # Holes at the start, in the middle and at the end.
        for values in [["x", "x"], ["a", "b"], ["x"], ["c"], ["x", "x"]]:
            producer.begin_transaction()
            send(producer, *values)
            (producer.abort_transaction if "x" in values else producer.commit_transaction)(DEADLINE_SECONDS)
        readers.expect(["a", "b", "c"], 8)

        producer.begin_transaction()
        send(producer, "d")
        send(plain, "e")
        readers.expect(["a", "b", "c"], 8)
        producer.commit_transaction(DEADLINE_SECONDS)
        producer.begin_transaction()
        send(producer, "x")
        send(plain, "f")
        send(producer, "x")
        readers.expect(["a", "b", "c", "d", "e"], 10)
        check_commands(carnax, first_offset=10, end=13)
        try:
            producer.commit_transaction(DEADLINE_SECONDS)
            raise AssertionError("an aborted transaction was committed")
        except KafkaException as exception:
            assert exception.args[0].code() == KafkaError._FENCED, exception
        readers.expect(["a", "b", "c", "d", "e", "f"], 13)
    print("Consumers, groups, downloads, event streams and the mirror have only the committed records.")


if __name__ == "__main__":
    main()
