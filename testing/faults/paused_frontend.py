"""Pauses the frontend of idempotent librdkafka producers permanently, and prints their longest waits with several timeouts."""

import argparse
import concurrent.futures
import pathlib
import signal
import threading
import time
from typing import Any

import confluent_kafka

from harness import servers
from harness.waiting import wait_for

SETTINGS: list[dict[str, int]] = [
    {},
    {"request.timeout.ms": 10_000},
    {"socket.timeout.ms": 10_000},
    {"socket.timeout.ms": 10_000, "socket.connection.setup.timeout.ms": 3_000},
    {"socket.timeout.ms": 10_000, "socket.connection.setup.timeout.ms": 3_000, "topic.metadata.refresh.interval.ms": 5_000},
]
TOPIC, PARTITIONS, PRODUCERS_PER_SETTING = "events", 6, 4
# The default of `message.timeout.ms`.
DELIVERY_SECONDS = 300


class Producer:
    def __init__(self, cluster: servers.Cluster, settings: dict[str, int]) -> None:
        common: dict[str, Any] = {"bootstrap.servers": cluster.bootstrap_servers(), "enable.idempotence": True, "log_level": 0}
        self.client = confluent_kafka.Producer(common | settings)
        self.settings = settings
        self.waits: list[float] = []

    def run(self, stop: threading.Event) -> None:
        while not stop.wait(0.5):
            for partition in range(PARTITIONS):
                self.client.produce(TOPIC, b"x", partition=partition, on_delivery=self.on_delivery)
            self.client.poll(0)
        assert self.client.flush(DELIVERY_SECONDS) == 0, "a producer has unsent records"

    def on_delivery(self, error: object, message: Any) -> None:
        assert error is None, f"failed to produce: {error}"
        self.waits.append(message.latency())


def pause_frontend(cluster: servers.Cluster, producers: list[Producer], kill_after: float | None) -> servers.Server:
    wait_for("first records", lambda: all(len(producer.waits) > 20 * PARTITIONS for producer in producers))
    metadata = producers[0].client.list_topics(TOPIC, timeout=30)
    host = metadata.brokers[metadata.topics[TOPIC].partitions[0].leader].host
    [frontend] = [frontend for frontend in cluster.frontends if frontend.address == host]
    frontend.signal(signal.SIGSTOP)
    time.sleep(kill_after or 5)
    if kill_after:
        frontend.kill()
    return frontend


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder of the servers")
    parser.add_argument("--kill-after", type=float, metavar="SECONDS", help="kill the paused frontend, as a watchdog does")
    arguments = parser.parse_args()
    with servers.on_folder(arguments.programs.resolve(), 2) as cluster:
        cluster.frontends[0].call("PUT", f"/v1/topics/{TOPIC}", {"partitions": PARTITIONS})
        producers = [Producer(cluster, settings) for settings in SETTINGS * PRODUCERS_PER_SETTING]
        stop = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(len(producers)) as pool:
            tasks = [pool.submit(producer.run, stop) for producer in producers]
            try:
                paused = pause_frontend(cluster, producers, arguments.kill_after)
            finally:
                stop.set()
        for task in tasks:
            task.result()

        [survivor] = [frontend for frontend in cluster.frontends if frontend is not paused]
        stored = sum(partition["high_watermark"] for partition in survivor.call("GET", f"/v1/topics/{TOPIC}")["partition_offsets"])
        acknowledged = sum(len(producer.waits) for producer in producers)
        assert stored == acknowledged, f"{stored} records after {acknowledged} acknowledgements"

    print(f"| settings of librdkafka {confluent_kafka.libversion()[0]} | longest wait of each producer, s |\n|---|---|")
    for settings in SETTINGS:
        waits = sorted(max(producer.waits) for producer in producers if producer.settings == settings)
        print(f"| {', '.join(f'{name}={value}' for name, value in settings.items()) or 'defaults'} | {' '.join(f'{wait:.1f}' for wait in waits)} |")


if __name__ == "__main__":
    main()
