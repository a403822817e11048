"""Kafka transactions: the measured part covers the transactions, the merges of their slices, and a read of the result."""

from confluent_kafka import Producer

from harness.waiting import DEADLINE_SECONDS
from load import Load
from measurement import Run
from merges import FEW_SLICES, merge
from records import read_numbers, value

PARTITIONS = 4
PRODUCERS = 4
VALUE_BYTES = 1_000
ABORTED_SHARE = 0.2


def transactions(run: Run) -> None:
    """Each has one record in every partition. They follow each other, or they overlap and some are aborted, or the first one ends last."""
    run.start(run.size * PARTITIONS * VALUE_BYTES)
    run.create_topic("events", PARTITIONS)
    settings = {"bootstrap.servers": run.cluster.bootstrap_servers(), "transaction.timeout.ms": 900_000, "log_level": 0}
    producers = [Producer({**settings, "transactional.id": str(number)}) for number in range(1 if run.shape == "ordered" else PRODUCERS)]
    for producer in producers:
        producer.init_transactions(DEADLINE_SECONDS)
        producer.list_topics("events", DEADLINE_SECONDS)
    open_numbers: dict[int, int] = {}
    committed: list[int] = []

    def end(writer: int) -> None:
        number = open_numbers.pop(writer)
        if run.shape == "shuffled" and run.random.random() < ABORTED_SHARE:
            producers[writer].abort_transaction(DEADLINE_SECONDS)
        else:
            producers[writer].commit_transaction(DEADLINE_SECONDS)
            committed.append(number)
        run.result.units += 1

    def begin(writer: int, number: int) -> None:
        producers[writer].begin_transaction()
        for partition in range(PARTITIONS):
            producers[writer].produce("events", value(number, VALUE_BYTES), partition=partition)
        assert producers[writer].flush(DEADLINE_SECONDS) == 0
        open_numbers[writer] = number

    with run.measure():
        for number in range(run.size):
            run.check()
            writer = run.random.randrange(PRODUCERS) if run.shape == "shuffled" else int(run.shape == "late" and number > 0)
            if writer in open_numbers:
                end(writer)
            begin(writer, number)
        for writer in sorted(open_numbers, reverse=True):
            end(writer)
        merge(run, PARTITIONS)
        for partition in range(PARTITIONS):
            assert read_numbers(run, "events", partition) == sorted(committed)


LOADS = [Load("transactions", transactions, "transaction", ("ordered", "shuffled", "late"), size=100, at_most=FEW_SLICES)]
