"""A Python library or the command `carnax` as a client of clients.py, which describes the lines: python_client.py LIBRARY TOPIC

Each class imports its library, so that a process loads only one.
"""

import contextlib
import json
import os
import queue
import select
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from typing import Any

PAUSE_SECONDS = 0.2
READ_SECONDS = 5
KEY = "counter"
EXIT_UNAVAILABLE = 3


class Library:
    def append(self, value: int) -> None:
        raise NotImplementedError

    def latest(self) -> int | None:
        """None if a request has failed that the library does not repeat."""
        raise NotImplementedError

    def follow(self) -> Iterator[int]:
        raise NotImplementedError

    def stop_writer(self) -> None:
        pass


class Sdk(Library):
    def __init__(self, topic: str) -> None:
        import carnax

        self.record = carnax.Record
        self.writer, self.reader, self.follower = (carnax.Carnax().topic(topic) for _ in range(3))

    def append(self, value: int) -> None:
        self.writer.append(self.record(value, key=KEY))

    def latest(self) -> int:
        record = self.reader.key(KEY).latest()
        return int(record.value) if record else 0

    def follow(self) -> Iterator[int]:
        return (int(record.value) for record in self.follower.read(follow=True))


class Command(Library):
    """`produce` reports no single acknowledgements, so a value counts as acknowledged when `consume` has printed it."""

    def __init__(self, topic: str) -> None:
        self.topic, self.program = topic, ["setpriv", "--pdeathsig", "KILL", f"{os.environ['CARNAX_BIN_DIR']}/carnax"]
        self.writer = subprocess.Popen([*self.program, "produce", topic], stdin=subprocess.PIPE, stdout=sys.stderr, text=True)
        consume = ["consume", topic, "--follow", "--from", "earliest", "--group", topic]
        self.follower = subprocess.Popen([*self.program, *consume], stdout=subprocess.PIPE, text=True)
        self.printed: queue.Queue[int] = queue.Queue()

    def append(self, value: int) -> None:
        print(value, file=self.writer.stdin, flush=True)
        while self.writer.poll() is None:
            with contextlib.suppress(queue.Empty):
                if self.printed.get(timeout=1) == value:
                    return
        raise ChildProcessError("produce has ended")

    def latest(self) -> int | None:
        # Starting the program is expensive.
        time.sleep(2 * PAUSE_SECONDS)
        result = subprocess.run([*self.program, "topic", "describe", self.topic, "--output", "json"], stdout=subprocess.PIPE, text=True)
        # A command that has never reached a server gives up early.
        if result.returncode == EXIT_UNAVAILABLE:
            return None
        result.check_returncode()
        return int(json.loads(result.stdout)["partition_offsets"][0]["high_watermark"])

    def follow(self) -> Iterator[int]:
        for line in self.follower.stdout or []:
            yield int(line)
            self.printed.put(int(line))

    def stop_writer(self) -> None:
        self.writer.communicate()
        assert self.writer.returncode == 0


class Librdkafka(Library):
    def __init__(self, topic: str) -> None:
        import confluent_kafka

        self.topic, self.kafka = topic, confluent_kafka
        settings = {"bootstrap.servers": os.environ["KAFKA_SERVERS"], "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
        settings |= {"sasl.username": "token", "sasl.password": os.environ["CARNAX_TOKEN"]}
        self.writer = confluent_kafka.Producer(dict(settings))
        self.reader, self.follower = (confluent_kafka.Consumer({**settings, "group.id": topic, "auto.offset.reset": "earliest"}) for _ in range(2))

    def append(self, value: int) -> None:
        errors: list[object] = []
        self.writer.produce(self.topic, str(value), KEY, on_delivery=lambda error, _: errors.append(error))
        self.writer.flush()
        assert errors == [None], errors

    def latest(self) -> int | None:
        try:
            offsets = self.reader.get_watermark_offsets(self.kafka.TopicPartition(self.topic, 0), READ_SECONDS)
        except self.kafka.KafkaException as error:
            print(error, file=sys.stderr)
            return None
        return offsets[1] if offsets else None

    def follow(self) -> Iterator[int]:
        self.follower.subscribe([self.topic])
        while True:
            message: Any = self.follower.poll(1)
            if message is not None:
                assert message.error() is None, message.error()
                yield int(message.value())


def show(line: str) -> None:
    """One system call, so that the lines of the threads do not mix."""
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def write(library: Library) -> None:
    count = 0
    while not select.select([sys.stdin], [], [], PAUSE_SECONDS)[0]:
        count += 1
        library.append(count)
        show(f"acknowledged {count}")
    library.stop_writer()
    show("stopped")


def read(library: Library) -> None:
    while True:
        show("reading")
        if (value := library.latest()) is not None:
            show(f"read {value}")
        time.sleep(PAUSE_SECONDS)


def follow(library: Library) -> None:
    for value in library.follow():
        show(f"followed {value}")
    raise EOFError("the follower has ended")


def run_or_exit(role: Callable[[Library], None], library: Library) -> None:
    try:
        role(library)
    except Exception:
        traceback.print_exc()
        os._exit(1)


def main() -> None:
    libraries: dict[str, Callable[[str], Library]] = {"python": Sdk, "command": Command, "librdkafka": Librdkafka}
    library = libraries[sys.argv[1]](sys.argv[2])
    for role in [write, read]:
        threading.Thread(target=run_or_exit, args=(role, library)).start()
    run_or_exit(follow, library)


if __name__ == "__main__":
    main()
