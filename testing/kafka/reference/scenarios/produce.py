"""Produce and InitProducerId."""

from typing import Any

from batches import CODECS, CONTROL, DELETE_HORIZON, LOG_APPEND_TIME, MINUTE, START, TRANSACTIONAL, batch, old_message, record
from builders import delete_records, end_offset, fetch, produce, produce_all
from session import Request, Session, scenario


@scenario
def versions(s: Session) -> None:
    topic, unknown = s.topic(), s.name("unknown")
    for version in range(3, 13):
        s.check(f"v{version}", produce_all([(topic, 0, batch(2)), (topic, 1, batch()), (unknown, 0, batch())], version=version))
    by_id = [{"topic_id": each, "partition_data": [{"records": batch()}]} for each in [s.topic_ids[topic], b"u" * 16]]
    s.check("v13", Request("Produce", 13, acks=-1, timeout_ms=10_000, topic_data=by_id))


@scenario
def elements(s: Session) -> None:
    topic = s.topic(partitions=3)
    s.check("no topics", produce_all([]))
    s.check("no partitions", Request("Produce", acks=-1, topic_data=[{"name": topic}]))
    s.check("negative partition", produce_all([(topic, -1, batch())]))
    s.check("invalid names", produce_all([(name, 0, batch()) for name in ["", "a b", "..", "x" * 250]]))
    s.check("internal topic", produce("__consumer_offsets", batch()))
    s.check("good and corrupt", produce_all([(topic, 0, batch()), (topic, 1, batch(crc=1)), (topic, 2, batch(3))]))
    s.check("timeout 0", produce(topic, batch(), timeout_ms=0))
    s.check("negative timeout", produce(topic, batch(), timeout_ms=-1))
    for acks in [1, 2, -2]:
        s.check(f"acks {acks}", produce(topic, batch(), acks=acks))
    s.check("acks 2 and an unknown topic", produce(s.name("unknown"), batch(), acks=2))
    s.check("partition twice", produce_all([(topic, 1, batch(1)), (topic, 1, batch(2))]))
    s.check("end after the partition twice", end_offset(topic, 1))


@scenario
def without_acknowledgement(s: Session) -> None:
    topic = s.topic()
    s.connection.send(produce(topic, batch(2), acks=0).frame())
    s.check("next append", produce(topic, batch()))
    s.keep("unknown topic", s.finish(s.start(produce(s.name("unknown"), batch(), acks=0))))
    s.keep("corrupt batch", s.finish(s.start(produce(topic, batch(crc=1), acks=0))))


@scenario
def invalid_batches(s: Session) -> None:
    compressed = batch(compression="gzip")
    cases = {
        "no bytes": b"",
        "11 bytes": batch()[:11],
        "part of the header": batch()[:30],
        "without the last byte": batch()[:-1],
        "bytes after the batch": batch() + b"abc",
        "two batches": batch() + batch(),
        "negative length": batch()[:8] + b"\xff" * 4 + batch()[12:],
        "wrong checksum": batch(crc=1),
        "format 0": old_message(0),
        "format 1": old_message(1),
        "format 3": batch(magic=3),
        "unknown codec": batch(attributes=5),
        "invalid gzip": batch(attributes=1),
        "invalid snappy": batch(attributes=2),
        "invalid lz4": batch(attributes=3),
        "invalid zstd": batch(attributes=4),
        "gzip with a wrong checksum": compressed[:-1] + b"\x55",
        "base offset 5": batch(base_offset=5),
        "leader epoch 9": batch(leader_epoch=9),
        "control batch": batch(attributes=CONTROL),
        "transactional without a producer": batch(attributes=TRANSACTIONAL),
        "log append time": batch(attributes=LOG_APPEND_TIME),
        "delete horizon": batch(attributes=DELETE_HORIZON),
        "unknown attribute": batch(attributes=1024),
        "producer without a sequence": batch(producer=(5, 0, -1)),
        "sequence without a producer": batch(producer=(-1, -1, 4)),
    }
    for number, (step, records) in enumerate(cases.items()):
        s.check(step, produce(s.topic(f"t{number}"), records))
    s.check("zstd in v6", produce(s.topic(), batch(compression="zstd"), version=6))


@scenario
def invalid_records(s: Session) -> None:
    cases: dict[str, dict[str, Any]] = {
        "no records": {"records": 0},
        "count too high": {"records": 2, "count": 3},
        "count too low": {"records": 2, "count": 1},
        "negative count": {"count": -1},
        "last offset too high": {"records": 2, "last_offset": 5},
        "gap in the offsets": {"records": [record(0), record(2)]},
        "offset twice": {"records": [record(0), record(0)]},
        "incomplete record": {"records": [record()[:-2]]},
        "header without a name": {"records": [record(headers=[(None, b"v")])]},
        "header name that is not UTF-8": {"records": [record(headers=[(b"\xff", b"v")])]},
    }
    for compression in ["none", "gzip"]:
        topic = s.topic(compression, len(cases))
        for partition, (step, options) in enumerate(cases.items()):
            s.check(f"{step}, {compression}", produce_all([(topic, partition, batch(compression=compression, **options))]))


@scenario
def contents(s: Session) -> None:
    topic = s.topic()
    headers = [(b"a", b"1"), (b"a", None), (b"", b"")]
    records = [record(0, 5, None, None), record(1, -5, b"", b""), record(2, 0, b"\xff", b"\0", headers)]
    for compression in CODECS:
        s.check(compression, produce(topic, batch(records, compression=compression, max_time=START + 5)))
    s.check("fetch", fetch(topic))


@scenario
def timestamps(s: Session) -> None:
    topic = s.topic(config={"retention.ms": "-1"})
    for step, time in {"none": -1, "zero": 0, "in 50 minutes": START + 80 * MINUTE, "in 2 hours": START + 150 * MINUTE}.items():
        s.check(step, produce(topic, batch(time=time)))
    s.check("maximum too low", produce(topic, batch([record(0, 0), record(1, 9)])))
    s.check("maximum too high", produce(topic, batch(max_time=START + 9)))
    s.check("maximum in 2 hours", produce(topic, batch(max_time=START + 150 * MINUTE)))
    s.check("one record in 2 hours", produce(topic, batch([record(0), record(1, 150 * MINUTE)], max_time=START + 150 * MINUTE)))
    s.check("fetch", fetch(topic))
    s.check("negative", produce(topic, batch(time=-5)))
    recent = s.topic("recent", config={"message.timestamp.before.max.ms": "60000"})
    s.check("too old", produce(recent, batch(2)))
    s.check("none with a limit", produce(recent, batch(time=-1)))
    stamped = s.topic("stamped", config={"message.timestamp.type": "LogAppendTime"})
    s.check("log append time", produce(stamped, batch(2)))
    s.check("log append time, in 2 hours", produce(stamped, batch(time=START + 150 * MINUTE, compression="gzip")))
    s.check("fetch with log append time", fetch(stamped))


@scenario
def topic_configuration(s: Session) -> None:
    compacted = s.topic("compacted", config={"cleanup.policy": "compact"})
    for compression in ["none", "gzip"]:
        s.check(f"no key, {compression}", produce(compacted, batch([record(0), record(1, key=None), record(2, key=None)], compression=compression)))
    s.check("empty key and tombstone", produce(compacted, batch([record(0, key=b""), record(1, value=None)])))
    small = s.topic("small", config={"max.message.bytes": "2000"})
    s.check("2000 bytes", produce(small, batch([record(value=bytes(1929))])))
    s.check("2001 bytes", produce(small, batch([record(value=bytes(1930))])))
    s.check("small after compression", produce(small, batch([record(value=bytes(50_000))], compression="gzip")))
    compressed = s.topic("compressed", config={"compression.type": "gzip"})
    s.check("compression.type", produce(compressed, batch()))
    s.check("fetch with compression.type", fetch(compressed))
    s.check("min.insync.replicas 2", produce(s.topic("replicated", config={"min.insync.replicas": "2"}), batch()))


@scenario
def sizes(s: Session) -> None:
    topic = s.topic(partitions=2)
    s.check("default limit", produce(topic, batch([record(value=bytes(1_048_515))])))
    s.check("one byte more", produce_all([(topic, 0, batch([record(value=bytes(1_048_516))])), (topic, 1, batch())]))
    # The checksum would take seconds in Python, and the size is checked first.
    s.check("20 MB", produce_all([(topic, 0, batch([record(value=bytes(20_000_000))], crc=0)), (topic, 1, batch())]))
    s.check("20 MB before compression", produce(topic, batch([record(value=bytes(20_000_000))], compression="zstd")))


def new_producer(s: Session) -> int:
    return int(s.until(Request("InitProducerId", transactional_id=None), lambda response: response["error_code"] == 0)["producer_id"])


@scenario
def sequences(s: Session) -> None:
    topic, producer = s.topic(), new_producer(s)
    steps = [("first", 0, 0, 2), ("first again", 0, 0, 2), ("gap", 0, 3, 1), ("overlap", 0, 1, 2), ("part of the first", 0, 0, 1)]
    steps += [(f"sequence {sequence}", 0, sequence, 1) for sequence in range(2, 7)]
    steps += [("fifth last again", 0, 2, 1), ("sixth last again", 0, 0, 2), ("new epoch that continues", 1, 7, 1), ("new epoch", 1, 0, 1)]
    steps += [("old epoch", 0, 7, 1), ("old epoch again", 0, 6, 1), ("much newer epoch", 32767, 0, 1), ("negative epoch", -1, 0, 1)]
    for step, epoch, sequence, count in steps:
        s.check(step, produce(topic, batch(count, producer=(producer, epoch, sequence))))
    s.check("fetch", fetch(topic))


@scenario
def unknown_producers(s: Session) -> None:
    topic, producer = s.topic(partitions=3), new_producer(s)
    s.check("first with sequence 5 in an empty partition", produce(topic, batch(producer=(producer, 0, 5))))
    s.call(produce_all([(topic, 1, batch()), (topic, 2, batch())]))
    s.check("first with sequence 5", produce_all([(topic, 1, batch(producer=(producer, 0, 5)))]))
    s.check("last sequence number", produce_all([(topic, 2, batch(2, producer=(10**9 + 1, 0, 2**31 - 1)))]))
    s.check("after the last sequence number", produce_all([(topic, 2, batch(producer=(10**9 + 1, 0, 1)))]))
    other = s.topic("other")
    s.check("id that was not assigned", produce(other, batch(producer=(10**9, 3, 0))))
    s.check("acks 1", produce(other, batch(producer=(producer, 0, 0)), acks=1))
    s.call(delete_records([(other, 0, -1)]))
    s.check("again after the deletion of records", produce(other, batch(producer=(producer, 0, 0))))
    s.check("next after the deletion of records", produce(other, batch(producer=(producer, 0, 1))))
    s.check("transactional without an id", produce(other, batch(producer=(producer, 0, 2), attributes=TRANSACTIONAL)))
    s.check("transactional id with an ordinary batch", produce(other, batch(), transactional_id=s.name("x")))


@scenario
def producer_ids(s: Session) -> None:
    producer = new_producer(s)
    s.alias(producer, "first")
    for version in range(6):
        s.check(f"v{version}", Request("InitProducerId", version, transactional_id=None, transaction_timeout_ms=-1))
    s.check("with an id and an epoch", Request("InitProducerId", transactional_id=None, producer_id=producer, producer_epoch=0))
    s.check("id without an epoch", Request("InitProducerId", transactional_id=None, producer_id=producer))
    s.check("epoch without an id", Request("InitProducerId", transactional_id=None, producer_epoch=0))
    s.check("empty transactional id", Request("InitProducerId", transactional_id="", transaction_timeout_ms=1000))


@scenario
def pipelined(s: Session) -> None:
    topic, producer = s.topic(), new_producer(s)
    requests = {f"sequence {sequence}": produce(topic, batch(producer=(producer, 0, sequence))) for sequence in range(3)}
    requests["corrupt sequence 3"] = produce(topic, batch(producer=(producer, 0, 3), crc=1))
    requests["sequence 4"] = produce(topic, batch(producer=(producer, 0, 4)))
    requests["sequence 3"] = produce(topic, batch(producer=(producer, 0, 3)))
    requests["end"] = end_offset(topic)
    pending = {step: s.start(request, s.connection) for step, request in requests.items()}
    for step, each in pending.items():
        s.keep(step, s.finish(each))
