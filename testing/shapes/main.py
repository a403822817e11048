"""The benchmark of shapes: does the cost of each feature follow its work, at any size and in any order?

Each load runs at a size N and at 10 N, for each shape of its input, on a new cluster and beside a bystander. The table has the costs
for one unit of work: requests to the store and their bytes, entries and bytes of the Raft log, partitions in fetch plans, and the CPU
time of all servers. A load fails if one of them grows more than 1.5 times, if it misses one of its own limits, or if its result is wrong.
"""

import argparse
import contextlib
import math
import pathlib
import resource
import sys
import traceback
from collections.abc import Iterable, Iterator

import clients
import compaction
import followers
import merges
import queues
import readers
import tables
import transactions
from load import SIZE_FACTOR, Load, violations
from measurement import COSTS, BudgetError, Result, Run

LOADS = [load for feature in (queues, compaction, merges, followers, tables, transactions, clients, readers) for load in feature.LOADS]
# They depend on the machine and on the optimization of the programs.
NOT_COUNTS = {"CPU µs", "node MiB", *readers.TIMED}


def number(value: float) -> str:
    if not math.isfinite(value):
        return "–"
    for suffix, unit in (("G", 1e9), ("M", 1e6), ("k", 1e3)):
        if value >= unit * 0.9995:
            return f"{value / unit:.3g}{suffix}"
    return f"{value:.3g}" if value >= 0.1 or not value else f"{value:.4f}"


def print_row(shape: str, size: str, cells: Iterable[str], rest: str = "") -> None:
    print(f"  {shape:<10}{size:>10}{''.join(f'{cell:>9}' for cell in cells)}  {rest}".rstrip(), flush=True)


def measure(load: Load, shape: str, size: int, options: argparse.Namespace) -> Result:
    store = options.store or options.programs / "carnax-s3-test-server"
    run = Run(options.programs, store, shape, size, options.budget, load.nodes, options.short)
    try:
        with run.cluster, contextlib.suppress(BudgetError):
            load.function(run)
            run.result.is_complete = True
    except (AssertionError, OSError) as error:
        traceback.print_exc()
        run.result.error = str(error) or type(error).__name__
    facts = ", ".join(f"{name} {number(value)}" for name, value in run.result.facts.items())
    print_row(shape, f"{size:,}", (number(run.result.value(name)) for name in COSTS), facts if run.result.is_complete else f"{facts}; incomplete")
    return run.result


def selected_shapes(load: Load, options: argparse.Namespace) -> list[str]:
    """The short version has the first unfriendly shape, and the friendly one only for a comparison."""
    if options.shapes:
        return [shape for shape in load.shapes if shape in options.shapes.split(",")]
    if options.short:
        return list(load.shapes[:2] if load.relative.keys() - NOT_COUNTS else load.shapes[:2][-1:])
    return list(load.shapes)


def is_checked(name: str, is_larger: bool, options: argparse.Namespace) -> bool:
    if name in readers.NOISY and not options.check_times:
        return False
    if options.short:
        return name not in NOT_COUNTS
    return is_larger or name not in readers.TIMED


def run_load(load: Load, size: int, options: argparse.Namespace) -> Iterator[str]:
    """Prints the rows of a load, and yields its failures."""
    print(f"\n{load.name}, per {load.unit}")
    print_row("shape", "size", COSTS)
    friendly: dict[int, Result] = {}
    for shape in selected_shapes(load, options):
        smaller = None
        for current in [size * SIZE_FACTOR] if options.only_larger else [size, size * SIZE_FACTOR]:
            result = measure(load, shape, current, options)
            for name, description in violations(load, result, smaller, friendly.get(current)):
                if is_checked(name, current > size, options):
                    yield f"{load.name}, {shape}, {current:,}: {name} {description}"
            if shape == load.shapes[0]:
                friendly[current] = result
            if smaller is not None:
                print_row("", "growth", (number(round(result.ratio(name, smaller), 1)) for name in COSTS))
            smaller = result
    for reason in dict.fromkeys(load.reasons.values()):
        print(f"  {', '.join(name for name in load.reasons if load.reasons[name] == reason)} may grow: {reason}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=lambda path: pathlib.Path(path).resolve(), help="the folder with the programs")
    parser.add_argument("--only", default="", metavar="TEXT,…", help=f"parts of the names of loads: {', '.join(load.name for load in LOADS)}")
    parser.add_argument("--shapes", metavar="SHAPE,…", help="only these shapes")
    parser.add_argument("--scale", type=float, default=1, help="a factor for N")
    parser.add_argument("--only-larger", action="store_true", help="run only the size 10 N, which omits the check of growth")
    parser.add_argument("--short", action="store_true", help="fewer and smaller loads, of which only counts can fail; for debug programs")
    parser.add_argument("--check-times", action="store_true", help="also fail if a replay is slow, or idle readers cost CPU time; both vary much")
    parser.add_argument("--budget", type=float, default=600, metavar="SECONDS", help="the CPU time of the servers at which a run is cut short")
    parser.add_argument("--store", type=pathlib.Path, help="another carnax-s3-test-server, because that of a release may lack options")
    options = parser.parse_args()

    # Hundreds of readers need more than the usual 1,024 files.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))

    failures: list[str] = []
    selected = [load for load in LOADS if any(part in load.name for part in options.only.split(",")) and (load.short_size or not options.short)]
    if not selected:
        parser.error("no load has such a name")
    for load in selected:
        failures += run_load(load, math.ceil((load.short_size if options.short else load.size) * options.scale), options)
    print(f"\n{len(failures)} failures", *failures, sep="\n")
    sys.exit(bool(failures))


if __name__ == "__main__":
    main()
