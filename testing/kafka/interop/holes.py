"""After compaction, aborts and erasures, each client reads exactly the records that HTTP shows, and reaches the end.

Each partition of one topic has another shape of hole. A large batch is more than half of what a client fetches from a partition, so a
response ends before the next one. With --long, one partition has more replaced values than a compaction rewrites at once, and the cluster is
also restored.
"""

from clients import LIBRDKAFKA, NULL, Client, Record
from harness.servers import Cluster
from harness.waiting import wait_for
from stage import Stage, expect_records, restore
from zones import Topic

LARGE_A, LARGE_B, LARGE_C, LARGE_ERASED = (" ".join(f"large:{key}{number}" for number in range(6)) for key in ["a", "b", "c", "erased"])
# The batches of each partition, separated by `|`. A word is the key of a record, which has 100 kB after `large:`, and is a tombstone after
# `no:`. Keys that start with `erased` are erased, and batches that start with `aborted` are aborted.
SHAPES = {
    "no hole": "a | b",
    "no records": "",
    "replaced large batch": f"{LARGE_A} | {LARGE_B} | {LARGE_C} | {LARGE_B}",
    "replaced first batch": f"{LARGE_A} | {LARGE_B} | {LARGE_A}",
    "replaced end of a large batch": f"{LARGE_A} x y | {LARGE_B} x y",
    "replaced records in a batch": "a b c d e | b d",
    # A tombstone leaves no hole while another partition has a value of its key.
    "tombstones in the middle": "a k l | no:k no:l | d",
    "tombstones at the end": "a m n | no:m no:n",
    "only tombstones": "o p | no:o no:p",
    "erased large batch": f"{LARGE_A} | {LARGE_ERASED} | {LARGE_B}",
    "erased batches in a row": "a | erased0 | erased1 | erased2 | b",
    "erased first batches": "erased0 | erased1 | erased2 | a",
    "erased last batches": "a | erased0 | erased1 | erased2",
    "erased end of the last batch": "a b erased0 erased1",
    "only erased records": "erased0 | erased1",
    "aborted first batch": "aborted a b | c",
    "aborted batch between large ones": f"{LARGE_A} | aborted x y | {LARGE_B}",
    "aborted last batch": "a | aborted a b",
    "only aborted records": "aborted a b",
    "trimmed within a hole": "a | erased0 erased1 | b",
}
TRIMMED = list(SHAPES).index("trimmed within a hole")
# About 280 MB, of which three batches remain, with empty batches in a row between them.
LONG_SHAPE = " | ".join(["a", *[LARGE_B] * 470, "c"])
COMPACTED = {"cleanup.policy": "compact", "delete.retention.ms": "0", "min.cleanable.dirty.ratio": "0"}


def holes(stage: Stage) -> None:
    with stage.cluster() as cluster:
        topic = create_holes(stage, cluster)
        stored = topic.read_all()

        def reaches_the_end(client: Client) -> None:
            expect_records(readers[client.name], stored)
            after_records = dict.fromkeys(topic.ends, 0) | {record.partition: record.offset + 1 for record in stored}
            ends = topic.ends if client.commits_holes else after_records

            def has_committed() -> bool:
                committed = topic.committed(f"first-{client.name}")
                return readers[client.name].is_running() and all(committed[partition] >= end for partition, end in ends.items())

            wait_for(f"commit of {ends}", has_committed)
            readers[client.name].finish()
            expect_records(readers[client.name], stored)

        readers = stage.start_all("consume", lambda _: topic, "first")
        stage.step(f"read {len(stored)} records around holes, and commit the end", reaches_the_end)

        if stage.is_long:
            restore(cluster)
            assert topic.read_all() == stored, "the restore has changed the records"
            readers = stage.start_all("consume", lambda _: topic, "restored")
            stage.step("read them again after a restore", lambda client: expect_records(readers[client.name], stored))
            stage.step("leave the group", lambda client: readers[client.name].finish())

        # The first record shows that the consumers have resumed, and wait in the other partitions.
        readers = stage.start_all("consume", lambda _: topic, "first")
        appended: list[Record] = []
        for title, partitions in [("resume", [0]), ("continue after each hole", list(topic.ends))]:
            topic.append((partition, title, "new") for partition in partitions)
            appended.extend(topic.read_on())
            stage.step(title, lambda client: expect_records(readers[client.name], appended))


def create_holes(stage: Stage, cluster: Cluster) -> Topic:
    shapes = [*SHAPES.values(), *([LONG_SHAPE] if stage.is_long else [])]
    batches = [[batch.split() for batch in shape.split("|") if batch] for shape in shapes]
    topic = Topic(cluster, "holes", len(shapes))
    producer = stage.start(LIBRDKAFKA, "session", topic.name, "aborting")
    for turn in range(max(map(len, batches))):
        words = {partition: shape[turn] for partition, shape in enumerate(batches) if turn < len(shape)}
        for partition in [partition for partition, batch in words.items() if batch[0] == "aborted"]:
            producer.step("begin")
            for key in words.pop(partition)[1:]:
                producer.step("send", partition, key, "aborted")
            producer.step("abort")
        topic.append((partition, *key_and_value(word)) for partition, batch in words.items() for word in batch)
    producer.finish()

    cluster.carnax("cluster", "settings", "compact.interval.ms=1000")
    cluster.carnax("topic", "alter", topic.name, *(f"--config={name}={value}" for name, value in COMPACTED.items()), "--yes")
    wait_for("compaction", lambda: is_compacted(topic), pause_seconds=2)
    # The records must not change while they are compared.
    cluster.carnax("topic", "alter", topic.name, "--config=cleanup.policy=delete")
    cluster.carnax("topic", "erase", topic.name, "--yes", *(f"--key=erased{number}" for number in range(6)))
    topic.frontend.call("DELETE", f"/v1/topics/{topic.name}/partitions/{TRIMMED}/records?before=2")
    return topic


def key_and_value(word: str) -> tuple[str, str | None]:
    kind, _, key = word.rpartition(":")
    return key, {"": "value", "large": "x" * 100_000, "no": None}[kind]


def is_compacted(topic: Topic) -> bool:
    """Whether each key has one record. A tombstone remains only as the last record of its partition."""
    for partition, end in topic.bounds("high_watermark").items():
        keys = set()
        for record in topic.read_from(partition, 0):
            if record.key in keys or (record.value == NULL and record.offset + 1 < end):
                return False
            keys.add(record.key)
    return True
