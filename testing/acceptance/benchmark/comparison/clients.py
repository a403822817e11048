"""Starts the client programs, and fills and reads topics."""

import contextlib
import functools
import pathlib
import secrets
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from comparison.systems import System, kafka_variables
from harness.process import Process
from harness.waiting import DEADLINE_SECONDS
from records import HEADER, Entry

HERE = pathlib.Path(__file__).resolve().parent


@contextlib.contextmanager
def started(system: System, program: str | pathlib.Path, *arguments: object, with_pipes: bool = False) -> Iterator[Process]:
    name = f"{pathlib.Path(program).stem}-{secrets.token_hex(4)}"
    process = Process(name, pathlib.Path(program), system.folder)
    process.arguments, process.settings = [str(argument) for argument in arguments], kafka_variables(system.folder / name)
    process.settings["PYTHONPATH"] = str(HERE.parent)
    process.start(with_pipes)
    try:
        yield process
    finally:
        process.kill()


def java(jars: pathlib.Path, program: str) -> list[str]:
    """The command of a program in this folder. Its options save CPU time, which the clients share with the servers."""
    classes = compiled(jars, program).name
    logging = [f"-Dlog4j.configuration=file:{jars.parent}/config/tools-log4j.properties"]
    return ["java", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", *logging, "-cp", f"{classes}:{jars}/*", program]


@functools.cache
def compiled(jars: pathlib.Path, program: str) -> tempfile.TemporaryDirectory[str]:
    folder = tempfile.TemporaryDirectory(prefix="carnax-benchmark-")
    subprocess.run(["javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", f"{jars}/*", "-d", folder.name, HERE / f"{program}.java"], check=True)
    # For distributions with Log4j 2: the simple logger starts a second faster.
    factory = "log4j2.loggerContextFactory=org.apache.logging.log4j.simple.SimpleLoggerContextFactory\nlog4j2.simplelogLevel=WARN\n"
    pathlib.Path(folder.name, "log4j2.component.properties").write_text(factory)
    return folder


def fill(system: System, topic: str, records: int, record_bytes: int, settings: dict[str, int] | None = None) -> list[Entry]:
    """Writes a backlog, by default in large batches. Each partition counts as one producer, so a copy must keep the order of each."""
    producer = Producer({"bootstrap.servers": system.bootstrap_servers, "linger.ms": 100, "queue.buffering.max.messages": 0, **(settings or {})})
    partitions = system.topics[topic]
    entries = [Entry(number % partitions, number // partitions, 0, 0) for number in range(records)]
    for entry in entries:
        producer.produce(topic, HEADER.pack(entry.producer, entry.sequence, 0).ljust(record_bytes), partition=entry.producer)

    # The delivery timeout of five minutes limits this wait.
    producer.flush()
    assert system.stored(topic) == records, f"incomplete backlog in {topic}: expected {records}, actual {system.stored(topic)}"
    return entries


def read(system: System, topic: str, is_done: Callable[[], bool] | None = None) -> Iterator[Any]:
    """The committed messages of a topic: until `is_done`, or else until its end."""
    settings = {"bootstrap.servers": system.bootstrap_servers, "group.id": "check", "enable.auto.commit": False, "log_level": 0}
    settings |= {"isolation.level": "read_committed", "enable.partition.eof": True, "fetch.queue.backoff.ms": 10, "fetch.wait.max.ms": 100}
    unfinished, deadline = set(range(system.topics[topic])), time.monotonic() + DEADLINE_SECONDS

    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in unfinished])
        while not is_done() if is_done else unfinished:
            assert is_done or time.monotonic() < deadline, f"no end of the partitions {unfinished} of {topic}"
            messages: list[Any] = consumer.consume(10_000, 0.05)
            for message in messages:
                if message.error() is None:
                    yield message
                else:
                    assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                    unfinished.discard(message.partition())


def entry_of(message: Any) -> Entry:
    producer, sequence, sent = HEADER.unpack_from(message.value())
    return Entry(producer, sequence, sent, time.monotonic_ns(), message.partition())
