"""Queries tables with real engines: three metadata nodes, two frontends, a worker, tokens, and a store with the latency of S3.

Run it with PYTHONPATH=testing. It needs the packages of requirements.txt, and without --short also polars and chdb.
"""

import argparse
import pathlib
import time

import contents
import deployment
import guarantees
import measurements

SHORT = [contents.flights, contents.names, contents.schemas, guarantees.current, guarantees.erasure]
LONG = [guarantees.faults, guarantees.files, measurements.latency, measurements.memory]
SAMPLE = pathlib.Path(__file__).resolve().parents[2] / "cli/samples/flights.ndjson"


def main() -> None:
    parts = {part.__name__: part for part in SHORT + LONG}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    parser.add_argument("--parts", nargs="+", choices=parts, help="default: all, or with --short the first five")
    parser.add_argument("--short", action="store_true", help="few rounds, and only DuckDB and PyIceberg")
    parser.add_argument("--flights", type=pathlib.Path, default=SAMPLE, help="NDJSON of nycflights13, also with gzip (default: 2,000 flights)")
    arguments = parser.parse_args()
    default = SHORT if arguments.short else SHORT + LONG
    with deployment.running(arguments.programs, arguments.flights, arguments.short) as running:
        for part in [parts[name] for name in arguments.parts or []] or default:
            started = time.monotonic()
            print(f"{part.__name__}: {part(running)} ({time.monotonic() - started:.0f} s)", flush=True)


if __name__ == "__main__":
    main()
