"""Versions that Kafka 3 serves and Kafka 4 does not."""

from batches import START, batch, old_message
from builders import commit, committed, delete_records, list_offsets, produce
from scenarios.configs import BROKER, describe
from scenarios.topics import create, new
from session import Request, Session, scenario


@scenario
def records(s: Session) -> None:
    topic, unknown = s.topic(partitions=2), s.name("unknown")
    s.call(produce(topic, batch(3)))
    s.call(delete_records([(topic, 0, 1)]))
    for step, time in {"latest": -1, "earliest": -2, "time 0": 0, "time of the records": START, "in the future": 2**62}.items():
        s.check(step, list_offsets([(topic, 0, time), (topic, 1, time), (unknown, 0, time)], version=0))
    for count in [0, 5]:
        s.check(f"{count} offsets", list_offsets([(topic, 0, -1)], {"max_num_offsets": count}, version=0))
    for version in range(3):
        s.check(f"produce v{version}", produce(topic, old_message(version // 2), version=version))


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
