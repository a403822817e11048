"""Numbered records in the shapes of the loads, and how to write and read them."""

import base64
import itertools
import random
import time
from collections.abc import Iterable, Iterator
from typing import Any

from measurement import Run

Record = dict[str, Any]
MB = 1_000_000
DAY_MS = 86_400_000
# Values are different parts of this text, so that they hardly compress.
FILLER = base64.b64encode(random.Random(1).randbytes(3 * MB)).decode()


def now_ms() -> int:
    return int(time.time() * 1_000)


def value(number: int, length: int) -> str:
    start = number * 7_919 % (len(FILLER) - length)
    return f"{number} {FILLER[start : start + length]}"[:length]


def number_of(text: str) -> int:
    number = int(text.partition(" ")[0])
    assert text == value(number, len(text)), f"damaged value: {text}"
    return number


def arranged(run: Run, count: int) -> list[int]:
    """`count` numbers below `count`. Each appears once, unless they are skewed: half of these are in the lowest tenth of a percent."""
    if run.shape == "skewed":
        return [int(count * run.random.random() ** 10) for _ in range(count)]
    numbers = list(range(count))
    if run.shape == "shuffled":
        run.random.shuffle(numbers)
    elif run.shape == "late":
        numbers.sort(key=lambda number: number + count / 2 * (run.random.random() < 0.05))
    else:
        assert run.shape == "ordered", run.shape
    return numbers


def append(run: Run, topic: str, records: Iterable[Record], per_request: int = 1_000) -> None:
    """Each request becomes one segment."""
    remaining = iter(records)
    while part := list(itertools.islice(remaining, per_request)):
        run.call("POST", f"topics/{topic}/records", {"records": part})


def read(run: Run, topic: str, partition: int) -> Iterator[Record]:
    start, is_caught_up = "at=earliest", False
    while not is_caught_up:
        response = run.call("GET", f"topics/{topic}/partitions/{partition}/records?{start}&max_records=10000")
        yield from response["records"]
        start, is_caught_up = f"offset={response['next_offset']}", response["caught_up"]


def read_numbers(run: Run, topic: str, partition: int) -> list[int]:
    return [number_of(record["value"]) for record in read(run, topic, partition)]
