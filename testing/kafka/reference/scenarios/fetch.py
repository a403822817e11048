"""Fetch, ListOffsets, OffsetForLeaderEpoch and DeleteRecords."""

from batches import START, batch, record
from builders import by_topic, delete_records, end_offset, fetch, fetch_all, list_offsets, produce, produce_all
from session import Request, Session, scenario

LONG_MS = 60_000
"""A request that waits this long misses the deadline of the test."""


def filled(s: Session, name: str = "t") -> str:
    """A topic with the batches 0-1, 2-3 and 4-5 in partition 0, with 0-1 in partition 1, and with an empty partition 2."""
    topic = s.topic(name, 3)
    for time in [10, 30, 20]:
        records = batch([record(0), record(1, 2)], time=START + time, max_time=START + time + 2)
        s.call(produce_all([(topic, 0, records), (topic, 1, records)][: 2 if time == 10 else 1]))
    return topic


@scenario
def versions(s: Session) -> None:
    topic, unknown = filled(s), s.name("unknown")
    for version in range(4, 13):
        s.check(f"v{version}", fetch_all([(topic, 1, 0), (topic, 3, 0), (unknown, 0, 0)], version=version))
    topics = [{"topic_id": each, "partitions": [{"partition": 1, "partition_max_bytes": 1000}]} for each in [s.topic_ids[topic], b"u" * 16]]
    for version in range(13, 19):
        s.check(f"v{version}", Request("Fetch", version, topics=topics))


@scenario
def elements(s: Session) -> None:
    topic = filled(s)
    for offset in [3, 6, 7, -1, -2]:
        s.check(f"offset {offset}", fetch(topic, offset))
    s.check("empty partition", fetch_all([(topic, 2, 0)]))
    s.check("no topics", fetch_all([], max_wait_ms=LONG_MS, min_bytes=1))
    s.check("no partitions", Request("Fetch", topics=[{"topic": topic}]))
    s.check("negative partition", fetch_all([(topic, -1, 0)]))
    s.check("invalid names", fetch_all([(name, 0, 0) for name in ["", "a b"]]))
    s.check("partition twice", fetch_all([(topic, 0, 6), (topic, 0, 4)]))
    s.check("read committed", fetch(topic, 4, isolation_level=1))
    s.check("isolation level 2", fetch(topic, 4, isolation_level=2))
    s.check("unknown rack", fetch(topic, 4, rack_id="elsewhere"))
    s.check("debugging replica", fetch(topic, 4, replica_id=-2))
    s.check("follower", fetch(topic, 4, replica_id=77))
    for epoch in [0, 1, -2]:
        s.check(f"leader epoch {epoch}", fetch(topic, 4, {"current_leader_epoch": epoch}))
    s.check("last fetched epoch 0", fetch(topic, 4, {"last_fetched_epoch": 0}))
    s.check("last fetched epoch 0 after the end", fetch(topic, 9, {"last_fetched_epoch": 0}))
    s.check("last fetched epoch 1", fetch(topic, 4, {"last_fetched_epoch": 1}))
    compressed = s.topic("zstd")
    s.call(produce(compressed, batch(compression="zstd")))
    s.check("zstd in v9", fetch(compressed, version=9))


@scenario
def limits(s: Session) -> None:
    topic = filled(s)
    both = [(topic, 0, 0), (topic, 1, 0)]
    # A batch has 79 bytes.
    for limit in [-1, 0, 1, 157, 158, 316]:
        s.check(f"max bytes {limit}", fetch_all(both, max_bytes=limit))
    for limit in [-1, 0, 1, 79, 158]:
        s.check(f"partition max bytes {limit}", fetch_all(both, {"partition_max_bytes": limit}))
    s.check("first partition is empty", fetch_all([(topic, 2, 0), (topic, 1, 0), (topic, 0, 0)], max_bytes=1))


@scenario
def waiting(s: Session) -> None:
    topic = filled(s)
    s.check("min bytes 0", fetch(topic, 6, max_wait_ms=LONG_MS))
    s.check("negative wait", fetch(topic, 6, max_wait_ms=-1, min_bytes=1))
    s.check("negative min bytes", fetch(topic, 6, max_wait_ms=LONG_MS, min_bytes=-1))
    s.check("fewer than min bytes", fetch(topic, 4, max_wait_ms=100, min_bytes=10_000))
    s.check("offset out of range", fetch_all([(topic, 0, 6), (topic, 1, 9)], max_wait_ms=LONG_MS, min_bytes=1))
    pending = s.start(fetch(topic, 6, max_wait_ms=LONG_MS, min_bytes=1))
    s.call(produce(topic, batch()))
    s.keep("until an append", s.finish(pending))


@scenario
def sessions(s: Session) -> None:
    topic = s.topic()
    for session, epoch in [(0, 0), (-1, -1), (5, -1), (5, 0), (5, 1), (0, 1), (0, -2)]:
        s.check(f"session {session}, epoch {epoch}", fetch(topic, session_id=session, session_epoch=epoch))
    s.check("forgotten topics", fetch(topic, forgotten_topics_data=[{"topic": topic, "partitions": [0]}]))


@scenario
def offsets(s: Session) -> None:
    topic, unknown = filled(s), s.name("unknown")
    for version in range(1, 12):
        s.check(f"v{version}", list_offsets([(topic, 0, START + 11), (topic, 1, -1), (topic, 3, -1), (unknown, 0, -1)], version=version))
    times = {f"time {time}": time for time in [0, -1, -2, -3, -4, -5, -6, -7]} | {f"start+{time}": START + time for time in [10, 13, 21, 32, 33]}
    for step, time in times.items():
        s.check(step, list_offsets([(topic, 0, time), (topic, 2, time)]))
    for version, time in [(6, -3), (7, -4), (8, -5)]:
        s.check(f"time {time} in v{version}", list_offsets([(topic, 0, time)], version=version))
    s.check("no topics", list_offsets([]))
    s.check("invalid elements", list_offsets([("", 0, -1), ("a b", 0, -1), (topic, -1, -1)]))
    s.check("partition twice", list_offsets([(topic, 0, -1), (topic, 0, -2), (topic, 1, -1)]))
    s.check("read committed", list_offsets([(topic, 0, -1)], isolation_level=1))
    for epoch in [0, 1, -2]:
        s.check(f"leader epoch {epoch}", list_offsets([(topic, 0, -1)], {"current_leader_epoch": epoch}))


@scenario
def leader_epochs(s: Session) -> None:
    topic = filled(s)

    def request(partitions: list[tuple[str, int]], epoch: int = 0, current: int = -1, version: int | None = None) -> Request:
        elements = [(name, {"partition": index, "leader_epoch": epoch, "current_leader_epoch": current}) for name, index in partitions]
        return Request("OffsetForLeaderEpoch", version, replica_id=-1, topics=by_topic(elements, name="topic"))

    for version in range(2, 5):
        s.check(f"v{version}", request([(topic, 0), (topic, 2), (topic, 3), (s.name("unknown"), 0)], version=version))
    for epoch, current in [(-1, -1), (1, -1), (0, 0), (0, 1)]:
        s.check(f"epoch {epoch}, current {current}", request([(topic, 0)], epoch, current))


@scenario
def deleted_records(s: Session) -> None:
    topic, unknown = filled(s), s.name("unknown")
    for version in range(3):
        s.check(f"v{version}", delete_records([(topic, 0, version + 1), (topic, 3, 0), (unknown, 0, 0)], version=version))
    for offset in [1, 7, -2]:
        s.check(f"offset {offset}", delete_records([(topic, 0, offset)]))
    s.check("fetch before the start", fetch(topic, 2))
    s.check("fetch at the start", fetch(topic, 3))
    for step, time in {"earliest": -2, "time of a deleted record": START, "newest": -3}.items():
        s.check(step, list_offsets([(topic, 0, time)]))
    s.check("append", produce(topic, batch()))
    s.check("all", delete_records([(topic, 0, -1), (topic, 2, -1)]))
    s.check("end", end_offset(topic))
    s.check("time without records", list_offsets([(topic, 0, 0)]))
    s.check("no topics", delete_records([]))
    s.check("invalid elements", delete_records([("", 0, 0), ("a b", 0, 0), (topic, -1, 0)]))
    s.check("partition twice", delete_records([(topic, 1, 2), (topic, 1, 1)]))
    for number, policy in enumerate(["compact", "compact,delete"]):
        other = s.topic(f"c{number}", config={"cleanup.policy": policy})
        s.call(produce(other, batch(2)))
        s.check(policy, delete_records([(other, 0, 1)]))
        s.check(f"{policy}, offset 0", delete_records([(other, 0, 0)]))


@scenario
def times_within_batches(s: Session) -> None:
    topic, stamped = s.topic(partitions=2), s.topic("stamped", config={"message.timestamp.type": "LogAppendTime"})
    records = [record(offset, time) for offset, time in enumerate([5, 1, 9, 9, 7])]
    for _ in range(2):
        s.call(produce_all([(topic, 0, batch(records, compression="lz4", max_time=START + 9)), (topic, 1, batch(2, time=-1))]))
    s.call(produce(stamped, batch(records, max_time=START + 9)))
    for step, time in {"start+1": START + 1, "start+6": START + 6, "start+10": START + 10, "newest": -3}.items():
        s.check(step, list_offsets([(topic, 0, time), (topic, 1, time), (stamped, 0, time)]))
    s.call(delete_records([(topic, 0, 3)]))
    for step, time in {"start+1": START + 1, "newest": -3}.items():
        s.check(f"{step} after a deletion within the batch", list_offsets([(topic, 0, time)]))


@scenario
def large_batches(s: Session) -> None:
    topic, large = s.topic(partitions=2), batch([record(value=bytes(100_000))])
    for _ in range(3):
        s.call(produce_all([(topic, 0, large), (topic, 1, large)]))
    both = [(topic, 0, 1), (topic, 1, 2)]
    s.check("larger than the limit of a partition", fetch_all(both, {"partition_max_bytes": 20_000}))
    s.check("larger than the limit of the response", fetch_all(both, max_bytes=20_000))
    s.check("min bytes above the limit", fetch(topic, max_bytes=20_000, min_bytes=50_000, max_wait_ms=LONG_MS))
    s.check("min bytes from both partitions", fetch_all(both, min_bytes=250_000, max_wait_ms=LONG_MS))


@scenario
def deleted_topic(s: Session) -> None:
    topic = s.topic()
    old = {"topic_id": s.topic_ids[topic]}
    s.alias(old["topic_id"], "old id")
    s.call(Request("DeleteTopics", 5, topic_names=[topic], timeout_ms=10_000))
    s.check("fetch", fetch(topic, max_wait_ms=LONG_MS, min_bytes=1))
    s.call(produce(s.topic(), batch()))
    s.check("fetch with the old id", Request("Fetch", 18, topics=[{**old, "partitions": [{"partition_max_bytes": 1000}]}]))
    s.check("append with the old id", Request("Produce", 13, acks=-1, topic_data=[{**old, "partition_data": [{"records": batch()}]}]))
    s.check("fetch without an id", Request("Fetch", 18, topics=[{"partitions": [{"partition_max_bytes": 1000}]}]))
    s.check("append without an id", Request("Produce", 13, acks=-1, topic_data=[{"partition_data": [{"records": batch()}]}]))
