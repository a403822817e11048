"""Followers of event streams: each record is appended when all have the previous one. The size is the number of followers."""

import contextlib
import http.client
import json
from collections.abc import Callable

from load import Load
from measurement import Run
from records import Record, append, arranged, number_of, value

RECORDS = 40
VALUE_BYTES = 1_000


def next_number(stream: http.client.HTTPResponse) -> int:
    for line in stream:
        if line.startswith(b"data: ") and (event := json.loads(line.removeprefix(b"data: "))):
            return number_of(event["value"])
    raise AssertionError("a stream has ended")


def follow(run: Run, partitions: int, path: Callable[[int], str], record: Callable[[int], Record], gets: Callable[[int, int], bool]) -> None:
    """`path` names the stream of a follower, `record` completes a record, and `gets` says whether a follower gets a record."""
    run.start(RECORDS * VALUE_BYTES)
    run.create_topic("events", partitions)
    with contextlib.ExitStack() as cleanup:
        streams = [cleanup.enter_context(run.frontend.open("GET", f"/v1/topics/events/{path(follower)}")) for follower in range(run.size)]
        with run.measure():
            for number in range(RECORDS):
                append(run, "events", [{"value": value(number, VALUE_BYTES), **record(number)}])
                for follower, stream in enumerate(streams):
                    assert not gets(follower, number) or next_number(stream) == number, f"follower {follower} lacks record {number}"
                run.result.units += 1


def of_topic(run: Run) -> None:
    partitions = 8
    places = [number * partitions // RECORDS for number in arranged(run, RECORDS)]
    follow(run, partitions, lambda _: "records?follow&at=earliest", lambda number: {"partition": places[number]}, lambda *_: True)


def of_partition(run: Run) -> None:
    follow(run, 1, lambda _: "partitions/0/records?follow&offset=0", lambda _: {}, lambda *_: True)


def of_keys(run: Run) -> None:
    """Each follower has its own key, and all keys are in one partition."""
    keys = [number * run.size // RECORDS for number in arranged(run, RECORDS)]
    path = "records?follow&at=earliest&key={}"
    follow(run, 1, path.format, lambda number: {"key": str(keys[number])}, lambda follower, number: follower == keys[number])


FEW_PLANS = {"plans": 10.0}
EACH_RECORD = {"CPU µs": "each follower examines each record"}
LOADS = [
    Load("followers-topic", of_topic, "record", ("ordered", "shuffled", "skewed"), size=20, short_size=5, at_most=FEW_PLANS, reasons=EACH_RECORD),
    Load("followers-partition", of_partition, "record", ("ordered",), size=20, at_most=FEW_PLANS, reasons=EACH_RECORD),
    Load("followers-keys", of_keys, "record", ("ordered", "skewed"), size=20, at_most=FEW_PLANS, reasons=EACH_RECORD),
]
