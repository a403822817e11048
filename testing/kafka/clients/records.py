"""Keys and values for tests: flights from a file, or numbers."""

import gzip
import itertools
import json


def add_arguments(parser, count):
    parser.add_argument("--file", help="flights, one JSON object per line, optionally compressed with gzip")
    parser.add_argument("--records", type=int, default=count)


def read(arguments):
    """Pairs of a key and a value. The key of a flight is its number."""
    if arguments.file is None:
        return [(f"{number % 100}".encode(), f"{number} ".encode() * 20) for number in range(arguments.records)]
    with (gzip.open if arguments.file.endswith(".gz") else open)(arguments.file, "rb") as file:
        lines = [line.rstrip(b"\n") for line in itertools.islice(file, arguments.records)]
    assert len(lines) == arguments.records, f"{arguments.file} has only {len(lines)} records"
    flights = map(json.loads, lines)
    return [(f"{flight['carrier']}{flight['flight']}".encode(), line) for flight, line in zip(flights, lines)]
