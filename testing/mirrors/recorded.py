"""Copies from the recorded answers of Apache Kafka. Then the answers are changed, which `verify` and `check` must notice."""

import pathlib
from collections.abc import Callable

from kafka.record.util import calc_crc32c

import clusters
import contents
import replay
from harness.servers import Cluster

ANSWERS = pathlib.Path(__file__).parent / "answers"
KAFKA_2_1 = {
    "ApiVersions": 2,
    "Metadata": 7,
    "DescribeConfigs": 2,
    "ListOffsets": 4,
    "Fetch": 10,
    "OffsetForLeaderEpoch": 2,
    "DescribeAcls": 1,
    "InitProducerId": 1,
}


def run(programs: pathlib.Path, _source: clusters.Source, _short: bool) -> None:
    for name, versions in [("3.9", KAFKA_2_1), ("4.2", {})]:
        with replay.Broker(ANSWERS / f"{name}.json") as broker, clusters.destination(programs, {"old": broker.settings}) as new:
            broker.versions = versions
            new.carnax("mirror", "check", "old", "--topics", "*")
            new.carnax("mirror", "create", "old", "--topics", "*")
            for topic, expected in broker.recording["kcat"].items():
                contents.wait_until_equal(new, topic, expected)
            new.carnax("mirror", "verify", "old")
            if not versions:
                new.carnax("mirror", "pause", "old")
                differences_are_found(broker, new)
                invalid_responses_are_refused(broker, new)
            broker.shutdown()


def differences_are_found(broker: replay.Broker, new: Cluster) -> None:
    def verify(topic: str, change: Callable[[bytes], bytes], expected: str) -> None:
        name = f"contents-{topic}"
        broker.change_records = lambda other, records: b"".join(map(change, replay.batches(records))) if other == name else records
        code, output = clusters.attempt(new, "mirror", "verify", "old", name)
        assert code == 1 and f"{name}/" in output and expected in output, (expected, code, output)

    verify("trimmed", lambda batch: sealed(batch.replace(b"trimmed 8", b"trimmed X")), "offset 8: the value differs")
    verify("trimmed", lambda batch: sealed(batch.replace(b"key-6", b"key-X")), "offset 6: the key differs")
    verify("trimmed", lambda batch: sealed(batch.replace(b"\x02h\x01", b"\x02X\x01")), "offset 6: a header differs")
    verify("trimmed", lambda batch: batch.replace(b"trimmed 8", b"trimmed X"), "checksum")
    verify("stamped", lambda batch: sealed(batch[:35] + bytes(8) + batch[43:]), "offset 0: the timestamp differs")
    verify("codecs", lambda batch: emptied(batch) if batch[:8] == bytes(8) else batch, "offset 0: the record is only in the copy")
    # Without the transactional bit, aborted records count.
    verify("transactions", lambda batch: sealed(batch[:22] + bytes([batch[22] & ~16]) + batch[23:]), "offset 0: the record is only in the source")
    verify("compacted", lambda batch: emptied(batch) if b"closing" in batch else batch, "the last value of this key")


def invalid_responses_are_refused(broker: replay.Broker, new: Cluster) -> None:
    changes: dict[str, Callable[[bytes], bytes]] = {
        "2147483647 bytes, limit 67108864": lambda frame: b"\x7f\xff\xff\xff" + frame[4:],
        "wrong correlation id": lambda frame: frame[:4] + b"\xff" + frame[5:],
        "message truncated": lambda frame: frame[:10] + b"\x7f" + frame[11:],
        "Kafka 2.1 or later": lambda frame: frame,
    }
    broker.versions = KAFKA_2_1 | {"Metadata": 4}
    clusters.describe(new, "invalid", broker.settings)
    for expected, broker.change_frame in changes.items():
        code, output = clusters.attempt(new, "mirror", "check", "invalid", "--topics", "*")
        assert code == 1 and expected in output, (expected, code, output)


def sealed(batch: bytes) -> bytes:
    """With the right length and checksum."""
    return batch[:8] + (len(batch) - 12).to_bytes(4) + batch[12:17] + int(calc_crc32c(batch[21:])).to_bytes(4) + batch[21:]


def emptied(batch: bytes) -> bytes:
    return sealed(batch[:21] + bytes(2) + batch[23:57] + bytes(4))
