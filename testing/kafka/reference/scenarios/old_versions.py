"""Versions that Kafka 3 serves and Kafka 4 does not."""

from batches import START, batch, old_compressed, old_message, record
from builders import commit, committed, delete_records, fetch, fetch_all, list_offsets, produce, produce_all
from scenarios.configs import BROKER, describe
from scenarios.topics import create, new
from session import Request, Session, scenario


@scenario
def offsets_by_time(s: Session) -> None:
    topic, unknown = s.topic(partitions=2), s.name("unknown")
    s.call(produce(topic, batch(3), version=7))
    s.call(delete_records([(topic, 0, 1)]))
    for step, time in {"latest": -1, "earliest": -2, "time 0": 0, "time of the records": START, "in the future": 2**62}.items():
        s.check(step, list_offsets([(topic, 0, time), (topic, 1, time), (unknown, 0, time)], version=0))
    for count in [0, 5]:
        s.check(f"{count} offsets", list_offsets([(topic, 0, -1)], {"max_num_offsets": count}, version=0))


@scenario
def old_producers(s: Session) -> None:
    topic, unknown = s.topic(), s.name("unknown")
    for version in range(3):
        magic = version // 2
        messages = old_message(magic, b"k", None) + old_message(magic, None, b"", offset=1)
        s.check(f"v{version}", produce_all([(topic, 0, messages), (unknown, 0, messages)], version=version))
    for magic, compression in [(0, "gzip"), (0, "snappy"), (1, "gzip"), (1, "snappy"), (1, "lz4")]:
        s.check(f"format {magic}, {compression}", produce(topic, old_compressed(magic, compression, old_message(magic)), version=2))
    s.check("fetch", fetch(topic, version=2))
    s.check("fetch in the current format", fetch(topic, 8, version=4))
    cases = {
        "no bytes": b"",
        "wrong checksum": old_message(1)[:-1] + b"w",
        "incomplete message": old_message(1)[:-1],
        "incomplete second message": old_message(1) + old_message(1)[:-1],
        "both formats": old_message(0) + old_message(1),
        "format 2": batch(),
        "other format inside": old_compressed(1, "gzip", old_message(0)),
        "compressed twice": old_compressed(1, "gzip", old_compressed(1, "gzip", old_message(1))),
        "zstd": old_compressed(1, "zstd", old_message(1)),
        "too large": old_message(1, value=bytes(1_100_000)),
    }
    other = s.topic("other", len(cases))
    for partition, (step, messages) in enumerate(cases.items()):
        s.check(step, produce_all([(other, partition, messages)], version=2))
    s.check("no key", produce(s.topic("compacted", config={"cleanup.policy": "compact"}), old_message(1), version=2))
    s.check("log append time", produce(s.topic("stamped", config={"message.timestamp.type": "LogAppendTime"}), old_message(1), version=2))


@scenario
def old_consumers(s: Session) -> None:
    topic, unknown = s.topic(partitions=2), s.name("unknown")
    records = [record(0, 0, None, b"", [(b"header", b"")]), record(1, 3, b"k", None)]
    for compression in ["none", "gzip"]:
        s.call(produce(topic, batch(records, compression=compression, max_time=START + 3), version=7))
    s.call(produce_all([(topic, 1, batch(compression="zstd"))], version=7))
    for version in range(4):
        s.check(f"v{version}", fetch_all([(topic, 0, 0), (topic, 2, 0), (unknown, 0, 0)], version=version))
    for offset in [1, 4, 5]:
        s.check(f"offset {offset}", fetch(topic, offset, version=3))
    s.check("first batch above the limit", fetch(topic, max_bytes=1, version=3))
    s.check("zstd", fetch_all([(topic, 1, 0)], version=3))
    stamped = s.topic("stamped", config={"message.timestamp.type": "LogAppendTime"})
    s.call(produce(stamped, batch(), version=7))
    s.check("log append time", fetch(stamped, version=3))


@scenario
def offsets(s: Session) -> None:
    topic, group = s.topic(), s.name("g")
    s.check("commit v1", commit(group, [(topic, 0, 3), (topic, 1, 3)], {"committed_metadata": "note"}, version=1))
    s.check("commit v1 with a time", commit(group, [(topic, 0, 4)], {"commit_timestamp": START}, version=1))
    s.check("commit v1 of an unknown member", commit(group, [(topic, 0, 5)], epoch=1, member_id="m", version=1))
    s.check("result", committed(group, {topic: [0]}, version=1))


@scenario
def administration(s: Session) -> None:
    topic = s.topic(config={"retention.ms": "1000000"})
    for version in range(2):
        create(s, f"create v{version}", new(s.name(f"v{version}")), new(topic), new("a b"), version=version)
    create(s, "validate v1", new(s.name("validated")), version=1, validate_only=True)
    s.check("delete v0", Request("DeleteTopics", 0, topic_names=[s.name("v1"), s.name("validated")], timeout_ms=10_000))
    s.check("configuration v0", describe([topic, s.name("unknown")], ["retention.ms", "cleanup.policy"], version=0))
    s.check("broker configuration v0", describe([""], ["unknown"], BROKER, version=0))
    s.check("log directories v0", Request("DescribeLogDirs", 0, topics=[{"topic": topic, "partitions": [0]}]))
