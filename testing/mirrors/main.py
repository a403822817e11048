"""Checks mirrors on real processes. The source is a second Carnax cluster, or Apache Kafka with --kafka."""

import argparse
import importlib
import pathlib
import time

import clusters

# Modules with a function `run(programs: pathlib.Path, source: clusters.Source, short: bool)`. They share the source, so each has
# its own names.
PARTS = ["logins", "vendors", "contents", "following", "failover", "crowded", "belongings", "rolling", "recorded"]
PARTS += ["differences", "uncopied", "schema_ids", "early", "positions", "decisions", "ends"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    parser.add_argument("--kafka", help="folder of an installation of Apache Kafka 3.9 or later, or its class path")
    parser.add_argument("--brokers", type=int, default=1, help="brokers or frontends of the source")
    parser.add_argument("--only", action="append", choices=PARTS, help="run this part; repeatable")
    parser.add_argument("--short", action="store_true", help="use small sizes")
    arguments = parser.parse_args()
    programs, brokers = arguments.programs.resolve(), arguments.brokers
    with clusters.kafka(arguments.kafka, brokers) if arguments.kafka else clusters.carnax(programs, brokers) as source:
        for part in arguments.only or PARTS:
            started = time.monotonic()
            importlib.import_module(part).run(programs, source, arguments.short)
            print(f"{part}: passed in {time.monotonic() - started:.0f} s", flush=True)


if __name__ == "__main__":
    main()
