"""Random values over the whole range of a type. Each function favors the limits, but mostly draws what applications store."""

import json
import math
import random
import string
import struct
from typing import Any

TEXTS = ["", " ", "N/A", "null", "NaN", "01067", "1e3", "true", "2026-01-02T03:04:05Z", '{"a": 1}', "größe 😀", "a,b", "'\"\\", "\t\n\r\x01\x7f"]
# Large enough for PostgreSQL to store a value outside its row.
LARGE_BYTES = 5_000


def integer(rng: random.Random, low: int, high: int) -> int:
    magnitude = rng.getrandbits(rng.randint(1, max(-low, high, 1).bit_length())) * rng.choice([1, -1])
    return max(low, min(high, rng.choice([low, high, 0, rng.randint(low, high), magnitude, magnitude, *rng.sample(range(-9, 100), 3)])))


def floating(rng: random.Random, code: str, is_finite: bool = False) -> float:
    """`code` is `f` for 32 bits, or `d` for 64."""
    largest, smallest = {"f": (3.4028234663852886e38, 1e-45), "d": (1.7976931348623157e308, 5e-324)}[code]
    any_bits = struct.unpack(code, rng.randbytes(struct.calcsize(code)))[0]
    limit = rng.choice([largest, -largest, smallest, 0.0, -0.0, math.nan, math.inf, -math.inf])
    value = rng.choice([limit, any_bits, 0.1 + 0.2, float(rng.randint(-9, 99)), round(rng.uniform(-99, 999), 2)])
    return 0.0 if is_finite and not math.isfinite(value) else float(struct.unpack(code, struct.pack(code, value))[0])


def decimal(rng: random.Random, precision: int, scale: int) -> str:
    return f"{integer(rng, 1 - 10**precision, 10**precision - 1)}e{-scale}"


def unscaled(rng: random.Random, precision: int, exponent: int) -> str:
    """A decimal whose type has no scale: prices, quotients, and now and then any number of digits at any place."""
    if rng.random() < 0.06:
        return decimal(rng, rng.randint(1, precision), rng.choice([rng.randint(-40, 60), rng.randint(-exponent, exponent)]))
    return rng.choice([decimal(rng, 6, 2), decimal(rng, 9, 0), "33.3333333333333333", "47.61904761904761904761904761904761", "19.990"])


def text(rng: random.Random, length: int = 40) -> str:
    ranges = [(0x20, 0x7E), (0x1, 0x7FF), (0x800, 0xD7FF), (0xE000, 0x10FFFF)]
    characters = "".join(chr(rng.randint(*rng.choice(ranges))) for _ in range(rng.randint(1, length)))
    return rng.choice([rng.choice(TEXTS), characters, word(rng)])[:length]


def word(rng: random.Random) -> str:
    return "".join(rng.choices(string.ascii_lowercase, k=rng.randint(1, 8)))


def large_text(rng: random.Random) -> str:
    return rng.randbytes(LARGE_BYTES // 2).hex()


def binary(rng: random.Random, length: int = 20) -> bytes:
    return rng.choice([b"", b"\0", b"\xff" * length, b"text", rng.randbytes(rng.randint(1, length))])[:length]


def json_value(rng: random.Random, depth: int = 2) -> Any:
    if depth and rng.random() < 0.6:
        items = [json_value(rng, depth - 1) for _ in range(rng.randint(0, 3))]
        return rng.choice([items, {word(rng): item for item in items}])
    return rng.choice([None, True, integer(rng, -(2**63), 2**64 - 1), floating(rng, "d", is_finite=True), text(rng, 10)])


def json_text(rng: random.Random) -> str:
    return json.dumps(json_value(rng), ensure_ascii=rng.random() < 0.5)


def clock(rng: random.Random) -> str:
    any_time = f"{rng.randrange(24):02}:{rng.randrange(60):02}:{rng.randrange(60):02}.{rng.randrange(10**6):06}"
    return rng.choice(["00:00:00", "23:59:59.999999", any_time, any_time, any_time[:8]])


def day(rng: random.Random, first_year: int, last_year: int) -> str:
    """Years before 1 have the suffix BC."""
    limits = [(first_year, 1, 1), (last_year, 12, 31), (1, 1, 1), (1582, 10, 10), (1969, 12, 31), (1970, 1, 1), (2000, 2, 29), (9999, 12, 31)]
    years = [rng.randint(first_year, last_year), rng.randint(1, 9999), *rng.sample(range(1900, 2100), 4)]
    year, month, number = rng.choice([*rng.sample(limits, 2), *((year, rng.randint(1, 12), rng.randint(1, 28)) for year in years)])
    if not first_year <= year <= last_year:
        year, number = first_year, 1
    return f"{year:04}-{month:02}-{number:02}" if year > 0 else f"{1 - year:04}-{month:02}-{number:02} BC"
