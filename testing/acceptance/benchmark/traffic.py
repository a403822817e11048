"""One run of producers and consumers on a topic, with the check of all its records."""

import dataclasses
import time
from collections.abc import Callable, Iterable, Sequence

from clients import REPLAY, Client, Library, Load
from cluster import Cluster
from harness.process import Process
from records import Entry, check

# Connections are opened and code is compiled during this time.
WARM_UP_SECONDS = 3.0


@dataclasses.dataclass(frozen=True)
class Window:
    """The measured part of a run."""

    start: int
    end: int
    # Per second: requests by operation, CPU seconds by kind of process, and the growth of metrics.
    requests: dict[str, float]
    cores: dict[str, float]
    metrics: dict[str, float]

    def percentiles(self, entries: Iterable[Entry]) -> tuple[float, float, float]:
        """The median, the 99th percentile and the maximum in milliseconds, of the records that were sent in the window."""
        times = sorted(entry.done - entry.sent for entry in entries if self.start <= entry.sent < self.end)
        assert times, "no record of the measured time has arrived"
        return times[len(times) // 2] / 1e6, times[len(times) * 99 // 100] / 1e6, times[-1] / 1e6

    def rate(self, entries: Iterable[Entry]) -> float:
        return sum(self.start <= entry.done < self.end for entry in entries) * 1e9 / (self.end - self.start)


class Traffic:
    """Creates a topic, and starts one producer and optionally one consumer of all partitions per zone."""

    def __init__(self, cluster: Cluster, library: Library, load: Load, zones: int = 1, with_consumers: bool = False) -> None:
        self.cluster, self.load = cluster, load
        cluster.create_topic(load.topic, load.partitions, load.durability)
        self.producers = [Client(cluster, library.producer, load, number) for number in range(zones)]
        self.consumers = [Client(cluster, library.consumer, load, number) for number in range(zones) if with_consumers]
        self.sent: list[int] = []
        self.acknowledged: list[Entry] = []
        self.received: list[Entry] = []

    def measure(self, seconds: float, metrics: Sequence[str] = ()) -> Window:
        cluster = self.cluster
        kinds: dict[str, Sequence[Process]] = {"frontends": cluster.frontends, "nodes": cluster.nodes, "store": [cluster.store]}
        kinds["clients"] = self.producers + self.consumers

        def counters() -> tuple[dict[str, float], dict[str, float]]:
            cpu = {kind: sum(process.cpu_seconds() for process in processes) for kind, processes in kinds.items()}
            return cpu, {name: cluster.metric(name) for name in metrics}

        self.start()
        time.sleep(min(WARM_UP_SECONDS, seconds))
        before, start, _ = counters(), time.monotonic_ns(), cluster.take_store_requests()
        time.sleep(seconds)
        after, end, requests = counters(), time.monotonic_ns(), cluster.take_store_requests()
        self.stop()
        seconds = (end - start) / 1e9
        cores, growth = ({name: (new[name] - old[name]) / seconds for name in new} for old, new in zip(before, after, strict=True))
        return Window(start, end, {operation: count / seconds for operation, count in requests.items()}, cores, growth)

    def during(self, action: Callable[[], object]) -> Window:
        """For actions that end processes, whose counters are then lost."""
        self.start()
        start = time.monotonic_ns()
        action()
        end = time.monotonic_ns()
        self.stop()
        return Window(start, end, {}, {}, {})

    def start(self) -> None:
        for client in self.consumers + self.producers:
            client.read_line()
        for client in self.consumers + self.producers:
            client.tell("start")

    def stop(self) -> None:
        for producer in self.producers:
            producer.tell("stop")
        self.sent = [producer.finish() for producer in self.producers]
        self.acknowledged = [entry for producer in self.producers for entry in producer.entries()]
        stored = self.cluster.stored_records(self.load.topic)
        for consumer in self.consumers:
            consumer.tell(stored)
        for consumer in self.consumers:
            self.received += self.check(consumer, stored)

    def replay(self) -> float:
        """Reads and checks the whole topic with one consumer. Returns the seconds until it had the last record."""
        consumer = Client(self.cluster, REPLAY, self.load, 0)
        stored = self.cluster.stored_records(self.load.topic)
        consumer.read_line()
        start = time.monotonic_ns()
        consumer.tell(f"start\n{stored}")
        return (self.check(consumer, stored)[-1].done - start) / 1e9

    def check(self, consumer: Client, stored: int) -> list[Entry]:
        count = consumer.finish()
        assert count >= stored > 0, f"{consumer.log.stem} has received {count} of {stored} records"
        received = list(consumer.entries())
        check(self.sent, self.acknowledged, received)
        return received
