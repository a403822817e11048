"""What clients have sent, and when it was acknowledged and received."""

import collections
import dataclasses
import threading
import time


@dataclasses.dataclass
class Entry:
    """One record. The times are those of `time.monotonic`."""

    topic: str
    writer: str
    sent: float
    acknowledged: float | None = None
    # Partition and offset. librdkafka reports no offset for some batches that it has sent twice.
    place: tuple[int, int | None] | None = None
    received: dict[str, float] = dataclasses.field(default_factory=dict)


class Ledger:
    """Values have the form KEY/NUMBER, with increasing numbers for each key. All methods are safe for threads."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.entries: dict[str, Entry] = {}
        self.readers: set[str] = set()

    def send(self, writer: str, topic: str, value: str) -> None:
        with self.lock:
            self.entries[value] = Entry(topic, writer, time.monotonic())

    def acknowledge(self, value: str, partition: int, offset: int | None) -> None:
        with self.lock:
            entry = self.entries[value]
            entry.acknowledged, entry.place = time.monotonic(), (partition, offset)

    def receive(self, reader: str, value: str) -> None:
        with self.lock:
            self.entries[value].received.setdefault(reader, time.monotonic())

    def is_settled(self, before: float) -> bool:
        """Whether all records that were sent before this time are acknowledged, and received by all readers."""
        with self.lock:
            entries = (entry for entry in self.entries.values() if entry.sent < before)
            return all(entry.acknowledged is not None and entry.received.keys() == self.readers for entry in entries)

    def longest_waits(self, start: float, end: float) -> dict[str, float]:
        """By client, for the records that were sent in this time. Readers wait from the acknowledgement on."""
        waits: dict[str, float] = collections.defaultdict(float)
        with self.lock:
            for entry in self.entries.values():
                if start <= entry.sent < end and entry.acknowledged is not None:
                    waits[entry.writer] = max(waits[entry.writer], entry.acknowledged - entry.sent)
                    for reader, received in entry.received.items():
                        waits[reader] = max(waits[reader], received - entry.acknowledged)
        return waits

    def check(self, stored: dict[tuple[str, int], list[str]]) -> None:
        """Compares the values of all partitions with the acknowledgements."""
        for (topic, partition), values in stored.items():
            last: dict[str, int] = {}
            for offset, value in enumerate(values):
                entry = self.entries[value]
                is_in_place = entry.topic == topic and entry.place in [(partition, offset), (partition, None)]
                assert is_in_place, f"{value} is at {topic}/{partition}/{offset}: {entry}"
                key, number = value.split("/")
                assert int(number) > last.get(key, -1), f"{value} is stored after {key}/{last[key]}"
                last[key] = int(number)
        lost = self.entries.keys() - {value for values in stored.values() for value in values}
        assert not lost, f"{len(lost)} records are lost: {sorted(lost)[:5]}"
