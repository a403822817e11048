"""One default producer of librdkafka, with the interface of Producers.java: librdkafka.py TOPIC RATE LOG BOOTSTRAP_SERVERS"""

import pathlib
import select
import sys
import time
from typing import Any

from confluent_kafka import Producer

from records import ACKNOWLEDGED, HEADER


def main() -> None:
    topic, rate, log_file, servers = sys.argv[1:]
    log = bytearray()

    def delivered(error: object, message: Any) -> None:
        assert error is None, error
        log.extend(ACKNOWLEDGED.pack(*HEADER.unpack_from(message.value()), time.monotonic_ns()))

    producer = Producer({"bootstrap.servers": servers, "on_delivery": delivered})
    producer.list_topics(topic)

    due, sequence = time.monotonic_ns(), 0
    while not select.select([sys.stdin], [], [], max(due - time.monotonic_ns(), 0) / 1e9)[0]:
        producer.produce(topic, HEADER.pack(0, sequence, due).ljust(1_000))
        producer.poll(0)
        due, sequence = due + 1_000_000_000 // int(rate), sequence + 1

    pathlib.Path(log_file).write_bytes(log)
    print(sequence, flush=True)


if __name__ == "__main__":
    main()
