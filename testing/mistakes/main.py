"""A tired operator follows the recovery procedures on real processes, and makes one mistake in each seed.

The first seeds have every mistake at every step (--list), and later ones repeat them with other details. rules.py has the four rules.
"""

import argparse
import functools
import multiprocessing
import pathlib
import sys

from cases import case_of, cases
from open_faults import OPEN_FAULTS, Sighting
from trial import Result, run_seed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    parser.add_argument("--seeds", type=parse_seeds, default=range(len(cases())), help=f"such as 3,20-29 (default: 0-{len(cases()) - 1})")
    parser.add_argument("--only", action="append", metavar="TEXT", help="run only the seeds with this text in their name; repeatable")
    parser.add_argument("--jobs", type=int, default=2, help="seeds that run at the same time (default: 2)")
    parser.add_argument("--strict", action="store_true", help="also fail for the faults in open_faults.py")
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

    faults = {} if arguments.strict else {sighting: fault for fault, sightings in OPEN_FAULTS.items() for sighting in sightings}
    results = []
    with multiprocessing.Pool(arguments.jobs) as pool:
        for result in pool.imap_unordered(functools.partial(run_seed, arguments.programs.resolve()), seeds):
            report(result, faults, arguments.verbose)
            results.append(result)
    sys.exit(0 if summarize(results, faults) else 1)


def parse_seeds(text: str) -> list[int]:
    ranges = [part.split("-") for part in text.split(",")]
    return [seed for bounds in ranges for seed in range(int(bounds[0]), int(bounds[-1]) + 1)]


def sightings(result: Result, faults: dict[Sighting, str]) -> list[Sighting]:
    return [sighting for sighting in faults if sighting.rule == result.broken_rule and sighting.includes(case_of(result.seed))]


def report(result: Result, faults: dict[Sighting, str], is_verbose: bool) -> None:
    known = sightings(result, faults)
    verdict = "passed" if result.broken_rule is None else "open" if known else "FAILED"
    lines = [f"seed {result.seed}: {verdict}: {case_of(result.seed)} ({result.seconds:.1f} s, {result.cpu_seconds:.1f} s of CPU)"]
    if result.broken_rule:
        lines.append(f"  {result.broken_rule}: {faults[known[0]] if known and not is_verbose else result.detail}")
    if verdict == "FAILED" or is_verbose:
        lines += [f"  {line}" for line in result.transcript]
    if verdict == "FAILED":
        lines.append(f"  The logs and buckets are in {result.folder}.")
    else:
        result.remove_folder()
    print("\n".join(lines), flush=True)


def summarize(results: list[Result], faults: dict[Sighting, str]) -> bool:
    """Returns whether the run has passed. A line of the table is outdated if all its seeds of the first round have run without its fault."""
    broken = [result for result in results if result.broken_rule]
    failed = sorted(result.seed for result in broken if not sightings(result, faults))
    seen = {sighting for result in broken for sighting in sightings(result, faults)}
    omitted = [case_of(seed) for seed in set(range(len(cases()))) - {result.seed for result in results}]
    outdated = [sighting for sighting in faults if not (sighting in seen or sighting.is_racy or any(map(sighting.includes, omitted)))]
    for sighting in outdated:
        print(f"This fault no longer occurs, so remove it from open_faults.py: {sighting}")
    print(f"{len(results) - len(broken)} passed, {len(broken) - len(failed)} open, {len(failed)} failed", *failed)
    return not failed and not outdated


if __name__ == "__main__":
    main()
