"""Compares folders of programs by the longest wait of their writers when the metadata leader is paused or killed."""

import argparse
import collections
import itertools
import pathlib
import random
import signal
import statistics
import time

from harness import servers
from writers import Writers

FAULTS = {"paused": signal.SIGSTOP, "killed": signal.SIGKILL}
WARM_UP_SECONDS = 4


def measure(programs: pathlib.Path, fault: signal.Signals) -> float:
    """Uses a new cluster, so that no backoff remains from an earlier election."""
    with servers.on_folder(programs, 2) as cluster, Writers(cluster.frontends, ["quorum"], pause_seconds=0.02) as writers:
        cluster.wait_for_voters()
        writers.wait_for_appends()
        # The fault must not have a fixed distance from the timers of the nodes.
        time.sleep(WARM_UP_SECONDS + random.random())

        leader, start = cluster.leader(), time.monotonic()
        leader.signal(fault)
        # The first appends can overtake the signal.
        for _ in range(2):
            writers.wait_for_appends()
        writers.finish()
        return writers.longest_wait(start)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, nargs="+", help="folders of the servers")
    parser.add_argument("--rounds", type=int, default=7, help="for each folder and fault [default: 7]")
    arguments = parser.parse_args()
    waits: dict[tuple[str, pathlib.Path], list[float]] = collections.defaultdict(list)
    # The folders take turns, so that other work of the machine affects them alike.
    for _, fault, programs in itertools.product(range(arguments.rounds), FAULTS, arguments.programs):
        waits[fault, programs].append(measure(programs.resolve(), FAULTS[fault]))

    print("| leader | programs | median, s | all rounds, s |\n|---|---|--:|---|")
    for (fault, programs), seconds in waits.items():
        print(f"| {fault} | {programs} | {statistics.median(seconds):.2f} | {' '.join(f'{wait:.2f}' for wait in sorted(seconds))} |")


if __name__ == "__main__":
    main()
