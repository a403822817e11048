"""A tired operator follows the recovery procedures on real processes, and makes one mistake in each seed.

The first seeds have every mistake at every step (--list), and later ones repeat them with other details. rules.py has the rules.
"""

import argparse
import functools
import multiprocessing
import pathlib
import sys

from cases import case_of, cases
from trial import Result, run_seed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    parser.add_argument("--seeds", type=parse_seeds, default=range(len(cases())), help=f"such as 3,20-29 (default: 0-{len(cases()) - 1})")
    parser.add_argument("--only", action="append", metavar="TEXT", help="run only the seeds with this text in their name; repeatable")
    parser.add_argument("--jobs", type=int, default=2, help="seeds that run at the same time (default: 2)")
    parser.add_argument("--verbose", action="store_true", help="print the transcript of every seed")
    parser.add_argument("--list", action="store_true", help="print the names of the seeds, and run none")
    arguments = parser.parse_args()
    seeds = [seed for seed in arguments.seeds if any(text in str(case_of(seed)) for text in arguments.only or [""])]
    for text in arguments.only or []:
        if not any(text in str(case_of(seed)) for seed in seeds):
            parser.error(f"no seed has '{text}' in its name")
    if arguments.list:
        print("\n".join(f"{seed:3} {case_of(seed)}" for seed in seeds))
        return

    failed = []
    with multiprocessing.Pool(arguments.jobs) as pool:
        for result in pool.imap_unordered(functools.partial(run_seed, arguments.programs.resolve()), seeds):
            report(result, arguments.verbose)
            if result.broken_rule:
                failed.append(result.seed)
    print(f"{len(seeds) - len(failed)} passed, {len(failed)} failed", *sorted(failed))
    sys.exit(1 if failed else 0)


def parse_seeds(text: str) -> list[int]:
    ranges = [part.split("-") for part in text.split(",")]
    return [seed for bounds in ranges for seed in range(int(bounds[0]), int(bounds[-1]) + 1)]


def report(result: Result, is_verbose: bool) -> None:
    verdict = "FAILED" if result.broken_rule else "passed"
    lines = [f"seed {result.seed}: {verdict}: {case_of(result.seed)} ({result.seconds:.1f} s, {result.cpu_seconds:.1f} s of CPU)"]
    if result.broken_rule:
        lines.append(f"  {result.broken_rule}: {result.detail}")
    if result.broken_rule or is_verbose:
        lines += [f"  {line}" for line in result.transcript]
    if result.broken_rule:
        lines.append(f"  The logs and buckets are in {result.folder}.")
    else:
        result.remove_folder()
    print("\n".join(lines), flush=True)


if __name__ == "__main__":
    main()
