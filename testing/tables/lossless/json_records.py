"""JSON with and without a schema. The oracle is Python's `json`."""

import functools
import json
import math
import random
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from lossless.rows import DAY_NANOS, SCHEMA_ID, TEXTS, Instant, Registry, Row, Sample, nanos_of, parse_json, random_double, random_integer

NAMES = ["id", "ID", "name", "a.b", "a", "größe", "", "line\nbreak", "_offset", "_type", "value", "schema", "payload", "price", "at"]
ODD_NUMBERS = ["-0", "1.0", "1E2", "1e400", "1e-400", "0.10", "12345678901234567890123", "9007199254740993.0", "0.1234567890123456789", "NaN"]
ODD_TIMES = ["2026-01-02 03:04:05", "1969-12-31T23:59:59.9999999Z", "2016-12-31T23:59:60Z", "2026-02-30T00:00:00Z", "2026-01-02T24:00:00Z"]
ODD_OTHERS = ['"\\ud800"', '{"a":1,"a":2}', '{ "a" : [ null, 1.0 ] }', "{}", "[]", '"+1"', '"TRUE"', '" 1"', '"1_0"', '"infinity"', '"\\u0031"']
ODD_RECORDS = [b"", b"{}", b"null", b"[1]", b'"text"', b'{"id":1', b'{"id":1,"id":2}', b'{"id":1} 2', b'\xef\xbb\xbf{"id":1}', b'{"id":"\xff"}']
INFINITE_NANOS = [(2**31 - 1) * DAY_NANOS, (2**63 - 1) * 1000]
TIME = re.compile(r"[-+]?\d+-\d\d-\d\dT[\d:.]+(Z|[-+]\d\d:\d\d)")
DOUBLE_DIGITS = 17
# The share of values that ignore the kind of their field.
STRAY_SHARE = 0.03


def random_time(rng: random.Random) -> str:
    fraction = rng.choice(["", ".5", ".123456", f".{rng.randrange(10**9):09}"])
    zone = rng.choice(["Z", "Z", "+05:30", "-08:00"])
    return json.dumps(f"{rng.choice([1, 1969, 2026, 9999]):04}-{rng.randint(1, 12):02}-28T{rng.randrange(24):02}:04:05{fraction}{zone}")


# Each kind returns JSON text, so that it can choose the spelling.
KINDS: dict[str, Callable[[random.Random], str]] = {
    "boolean": lambda rng: rng.choice(["true", "false"]),
    "small": lambda rng: str(rng.randint(-1000, 1000)),
    "integer": lambda rng: str(random_integer(rng, 64)),
    "huge": lambda rng: str(random_integer(rng, 100)),
    "number": lambda rng: json.dumps(random_double(rng)),
    "string": lambda rng: json.dumps(rng.choice(TEXTS), ensure_ascii=rng.random() < 0.5),
    "date-time": random_time,
    "date": lambda rng: f'"{rng.randint(1, 9999):04}-02-28"',
    "any": lambda rng: json.dumps({"list": [random_integer(rng, 70), None, rng.choice(TEXTS)], "none": None}),
}


def stray(rng: random.Random) -> str:
    return rng.choice([rng.choice(list(KINDS.values()))(rng), rng.choice([*ODD_NUMBERS, *ODD_OTHERS, *map(json.dumps, ODD_TIMES)])])


def random_shape(rng: random.Random, depth: int) -> Any:
    """The name of a kind, `["array", SHAPE]`, `["map", SHAPE]`, or the shapes of an object's fields."""
    choice = rng.random() if depth > 0 else 1
    if choice < 0.2:
        return {name: random_shape(rng, depth - 1) for name in rng.sample(NAMES, 3)}
    return [rng.choice(["array", "map"]), random_shape(rng, depth - 1)] if choice < 0.4 else rng.choice(list(KINDS))


def random_json(rng: random.Random, shape: Any) -> str:
    choice = rng.random()
    if choice < STRAY_SHARE:
        return stray(rng)
    match shape:
        case _ if choice < 0.15:
            return "null"
        case ["array", item]:
            return f"[{','.join(random_json(rng, item) for _ in range(rng.randrange(3)))}]"
        case ["map", item]:
            return random_object(rng, dict.fromkeys(rng.sample(NAMES, 2), item))
        case dict():
            return random_object(rng, shape)
    return KINDS[shape](rng)


def random_object(rng: random.Random, shapes: dict[str, Any]) -> str:
    members = [f"{json.dumps(name)}:{random_json(rng, shape)}" for name, shape in shapes.items() if rng.random() < 0.85]
    if rng.random() < STRAY_SHARE:
        members.append(f"{json.dumps(rng.choice(NAMES))}:{stray(rng)}")
    rng.shuffle(members)
    return f"{{{','.join(members)}}}"


def schema_of(shape: Any) -> Any:
    match shape:
        case ["array", item]:
            return {"type": "array", "items": schema_of(item)}
        case ["map", item]:
            return {"type": "object", "additionalProperties": schema_of(item)}
        case dict():
            return {"type": "object", "properties": {name: schema_of(field) for name, field in shape.items()}}
        case "date" | "date-time":
            return {"type": "string", "format": shape}
        case "small" | "huge":
            return {"type": ["integer", "null"]}
    return {} if shape == "any" else {"type": shape}


class Plain:
    depth = 0

    def __init__(self, rng: random.Random, registry: Registry) -> None:
        self.rng = rng
        self.registry = registry
        self.shapes = {name: random_shape(rng, self.depth) for name in rng.sample(NAMES, 4)}
        self.prefix = b""

    def change(self) -> None:
        self.shapes[self.rng.choice(NAMES)] = random_shape(self.rng, self.depth)

    def sample(self) -> Sample:
        text = self.rng.choice(ODD_RECORDS) if self.rng.random() < STRAY_SHARE else random_object(self.rng, self.shapes).encode()
        return Sample(self.prefix + text, functools.partial(check, text))


class Declared(Plain):
    depth = 2

    def change(self) -> None:
        super().change()
        prefix = self.registry.register("JSON", json.dumps(schema_of(self.shapes)))
        self.prefix = self.rng.choice([prefix, b""])


def check(text: bytes, row: Row) -> None:
    expected = parse_json(text)
    actual = {name: value for name, value in row.fields.items() if name != SCHEMA_ID}
    assert isinstance(expected, dict) and has_value(actual, expected), f"expected {text!r}, actual {actual}"


def has_value(cell: Any, expected: Any) -> bool:
    """Whether a cell has a value, apart from its quotes, its zone, its nanoseconds and fields that are null."""
    match cell, expected:
        case (None, _) | (_, None):
            return cell is expected
        case dict(), dict():
            return all(has_value(cell.get(name), expected.get(name)) for name in {*cell, *expected})
        case list(), list():
            return len(cell) == len(expected) and all(map(has_value, cell, expected))
        case Instant(nanos), "infinity":
            return nanos in INFINITE_NANOS
        case Instant(nanos), str():
            return bool(nanos // 1000 == nanos_of(expected) // 1000)
        case str(), str() if cell == expected or (expected.endswith("Z") and is_time_in_utc(cell, expected)):
            return True
        case str(), _:
            return is_same(parse_json(cell), expected)
        case _, str():
            return is_same(cell, parse_json(expected))
    return is_same(cell, expected)


def is_time_in_utc(text: str, expected: str) -> bool:
    """A schema can declare a time, which becomes text again in a column of texts. Only a time within JSON text loses its zone there."""
    return text.endswith("Z") and all(TIME.fullmatch(time) for time in [text, expected]) and nanos_of(text) == nanos_of(expected)


def is_same(actual: Any, expected: Any) -> bool:
    """A fraction may have become the double that the library reads, but no integer is rounded."""
    match actual, expected:
        case (bool(), _) | (_, bool()):
            return actual is expected
        case dict(), dict():
            return actual.keys() == expected.keys() and all(is_same(actual[name], expected[name]) for name in actual)
        case list(), list():
            return len(actual) == len(expected) and all(map(is_same, actual, expected))
        case str(), str() if actual == expected or is_time_in_utc(actual, expected):
            return True
        case float(), float() if math.isnan(expected):
            return math.isnan(actual)
        case str(), float():
            return actual == json.dumps(expected) and not math.isfinite(expected)
        case Decimal(), Decimal() if actual != expected and len(expected.as_tuple().digits) <= DOUBLE_DIGITS:
            return is_same(float(actual), expected)
        case float(), Decimal():
            return math.isfinite(actual) and actual == float(expected) and (actual == 0) == (expected == 0)
    return bool(actual == expected)
