"""Runs default Kafka clients on three brokers of Apache Kafka and on Carnax, one system after the other, and prints tables.

A lost, duplicated or reordered record fails the run. A client that is too slow or is fenced only gets a remark.
docs/reference/benchmarks.md describes the method.
"""

import argparse
import dataclasses
import fnmatch
import pathlib
import shutil
import statistics
import sys
import tempfile
import time
import traceback

from comparison import systems
from comparison.workloads import WORKLOADS, Options, Producers, Result

KAFKA = "Kafka"
STORE = "carnax-s3-test-server"
COLUMNS = ["MB/s", "seconds", "p50 ms", "p99 ms", "cores", "CPU s/GB", "MiB", "PUT/s", "% inline", "% merged", "$ requests", "$ servers", "$ clients"]
# Workload and figure. The baseline is Kafka, except for `merges`, where it is the first folder of programs.
RATIOS = [("full-speed", "MB/s"), ("steady", "p99 ms"), ("steady", "cores"), ("streams", "seconds"), ("streams-1kB", "seconds")]
RATIOS += [("mirror-maker", "MB/s"), ("consumer", "MB/s"), ("consumer-small-batches", "MB/s"), ("large-batches", "MB/s"), ("merges", "CPU s/GB")]
# The lowest acceptable ratios with `quorum`, by workload.
QUORUM_TARGETS = {"full-speed": 2.5, "consumer": 1.2, "consumer-small-batches": 1.2}


class Comparison:
    def __init__(self, options: Options, workloads: list[str], rounds: int) -> None:
        self.options, self.workloads, self.rounds = options, workloads, rounds
        # By workload and system.
        self.results: dict[str, dict[str, Result]] = {name: {} for name in workloads}
        self.failures: list[str] = []

    def warm_up(self, system: systems.System, seconds: float) -> None:
        """Gives the JVMs of Kafka the time to compile their code. Carnax gets the same load."""
        if seconds:
            Producers(partitions=3, count=3, rate=1_000)(system, dataclasses.replace(self.options, warm_up=0, seconds=seconds))
            system.delete_topics()

    def run(self, system: systems.System, label: str) -> None:
        for name in self.workloads:
            start = time.monotonic()
            try:
                rounds = []
                for _ in range(self.rounds):
                    rounds.append(WORKLOADS[name](system, self.options))
                    system.delete_topics()
                result = self.results[name][label] = median(rounds)
                cells = [number(result.figures.get(column)) for column in COLUMNS]
                print_row(name, label, *cells, "; ".join(result.remarks))
            except Exception:
                traceback.print_exc()
                logs = tempfile.mkdtemp(prefix="carnax-logs-")
                for log in system.folder.glob("*.log"):
                    shutil.copy(log, logs)
                print(f"The logs are in {logs}.", file=sys.stderr)
                self.failures.append(f"{name} on {label}")
            print(f"{name} on {label}: {time.monotonic() - start:.0f} s", file=sys.stderr)

    def print_ratios(self, first_programs: str) -> None:
        print("\n| workload | figure | system | relative to | ratio | target | remarks |\n|---|---|---|---|--:|--:|---|")
        for name, figure in RATIOS:
            results = self.results.get(name, {})
            for label, result in results.items():
                baseline = f"{first_programs}, {label.rpartition(', ')[2]}" if name == "merges" else KAFKA
                if label != baseline and baseline in results and figure in result.figures and results[baseline].figures.get(figure):
                    remarks = [*result.remarks, *(f"baseline: {remark}" for remark in results[baseline].remarks)]
                    ratio = result.figures[figure] / results[baseline].figures[figure]
                    target = QUORUM_TARGETS.get(name) if label.endswith("quorum") else None
                    print_row(name, figure, label, baseline, number(ratio), f"≥ {target}" if target else "", "; ".join(remarks))


def median(rounds: list[Result]) -> Result:
    """The median of each figure, with the remarks of all rounds."""
    columns = [column for column in COLUMNS if all(column in result.figures for result in rounds)]
    figures = {column: statistics.median(result.figures[column] for result in rounds) for column in columns}
    return Result(figures, {}, [remark for result in rounds for remark in result.remarks])


def number(value: float | None) -> str:
    return "" if value is None else f"{value:,.{0 if value >= 100 or value == 0 else 1 if value >= 10 else 2}f}"


def print_row(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("kafka", type=pathlib.Path, help="folder of a distribution of Apache Kafka 3.9 or later, with bin and libs")
    parser.add_argument("programs", type=pathlib.Path, nargs="+", help=f"folders with the servers and carnax; one of them also with {STORE}")
    parser.add_argument("--workloads", default="*", help=f"comma-separated names or patterns: {', '.join(WORKLOADS)}")
    parser.add_argument("--systems", default="kafka,quorum,bucket", help="comma-separated")
    parser.add_argument("--seconds", type=float, default=20, help="measured time of a workload without a backlog")
    parser.add_argument("--warm-up", type=float, default=5, help="seconds before each such measurement")
    parser.add_argument("--cluster-warm-up", type=float, default=60, help="seconds of load after the start of each cluster")
    parser.add_argument("--backlog-mb", type=float, default=60, help="what Streams and MirrorMaker copy; the consumer reads five times as much")
    parser.add_argument("--deadline", type=float, default=400, help="seconds after which a copy counts as unfinished")
    parser.add_argument("--rounds", type=int, default=1, help="runs of each workload, of which the table has the medians")
    parser.add_argument("--frontends", type=int, default=3, help="number of frontends")
    parser.add_argument("--setting", action="append", default=[], metavar="NAME=VALUE", help="a cluster setting of Carnax; can be repeated")
    arguments = parser.parse_args()

    arguments.systems = arguments.systems.split(",")
    selected = {pattern: fnmatch.filter(WORKLOADS, pattern) for pattern in arguments.workloads.split(",")}
    unknown = [pattern for pattern, names in selected.items() if not names] + sorted(set(arguments.systems) - {"kafka", "quorum", "bucket"})
    if unknown:
        parser.error(f"unknown workload or system: {unknown[0]}")
    arguments.workloads = list(dict.fromkeys(name for names in selected.values() for name in names))

    if not (arguments.kafka / "bin/kafka-server-start.sh").exists():
        parser.error(f"no distribution of Apache Kafka in {arguments.kafka}")
    arguments.store = next((folder.resolve() / STORE for folder in arguments.programs if (folder / STORE).exists()), None)
    if arguments.store is None and arguments.systems != ["kafka"]:
        parser.error(f"no {STORE} in the folders of programs")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    distribution = arguments.kafka.resolve()
    backlog_bytes = int(arguments.backlog_mb * 1e6)
    options = Options(distribution / "libs", arguments.seconds, arguments.warm_up, backlog_bytes=backlog_bytes, deadline=arguments.deadline)
    comparison = Comparison(options, arguments.workloads, arguments.rounds)
    print_row("workload", "system", *COLUMNS, "remarks")
    print(f"|---|---|{'--:|' * len(COLUMNS)}---|")

    if "kafka" in arguments.systems:
        with systems.kafka(distribution) as kafka:
            comparison.warm_up(kafka, arguments.cluster_warm_up)
            comparison.run(kafka, KAFKA)

    durabilities = [name for name in arguments.systems if name != "kafka"]
    for programs in arguments.programs if durabilities else []:
        with systems.carnax(programs.resolve(), arguments.store, arguments.frontends) as carnax:
            if arguments.setting:
                carnax.cluster.carnax("cluster", "settings", *arguments.setting)
            carnax.choose(durabilities[0])
            comparison.warm_up(carnax, arguments.cluster_warm_up)
            for durability in durabilities:
                carnax.choose(durability)
                comparison.run(carnax, f"{programs}, {durability}")

    comparison.print_ratios(str(arguments.programs[0]))
    sys.exit(f"failed: {', '.join(comparison.failures)}" if comparison.failures else 0)


if __name__ == "__main__":
    main()
