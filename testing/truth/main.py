"""Checks that green means that it works. Each case runs a light load of each feature on a cluster of its own, and breaks one thing for good.

If clients fail or stall, then within a minute `carnax cluster status`, `carnax doctor`, an alert and the data of the console must say so, and name
the cause or a command that shows it. The advice must work, and all must turn green afterwards. A healthy cluster and the mistakes of clients must
raise nothing. Prints a line for each case, with the seconds from the first trouble of a client. run.sh calls it.
"""

import argparse
import contextlib
import dataclasses
import functools
import multiprocessing
import pathlib
import signal
import sys
import time
import traceback
from collections.abc import Callable

import alerts
import templates

import quiet
from cases import Case, Scene, cases
from clients import Clients
from kafka_probes import KafkaApplication
from own_mistakes import all_mistakes
from probes import Application
from trial import SHORT, Limits, Trial
from world import Programs, World, on_servers

# Clusters that start together would slow each other down.
START_PAUSE_SECONDS = 2


@dataclasses.dataclass(frozen=True)
class Run:
    name: str
    case: Case
    world: Callable[[], contextlib.AbstractContextManager[World]]
    limits: Limits


class RuleBroken(Exception):
    """Keeps the logs of the cluster."""


def run_case(run: Run) -> tuple[bool, str]:
    """Returns whether it has passed, and its lines."""
    start = time.monotonic()
    results: list[str] = []
    failures: list[str] = []
    try:
        with run.world() as world:
            for frontend in world.cluster.frontends:
                frontend.timeout = max(frontend.timeout, run.limits.stall_seconds)
            application = Application(world)
            probes = application.probes()
            probes += KafkaApplication(application).probes() if world.has_kafka else []
            probes += all_mistakes(application) if run.case.has_mistakes else []
            with Clients(probes, run.limits.stall_seconds) as clients:
                trial = Trial(run.case, Scene(world, application), clients, run.limits)
                results = trial.results
                failures = trial.failures
                trial.run()
            if failures:
                raise RuleBroken(f"logs: {world.cluster.folder}")
    except RuleBroken as broken:
        failures.append(str(broken))
    except Exception:
        failures.append(traceback.format_exc())

    line = " | ".join([f"{'FAILED' if failures else 'ok':6} {run.name}", *results, f"took {time.monotonic() - start:.0f} s"])
    return not failures, "\n         ".join([line, *failures])


def choose(programs: Programs, texts: list[str], limits: Limits) -> list[Run]:
    runs = []
    for case in cases():
        if any(text in f"servers: {case.name}" for text in texts):
            runs.append(Run(f"servers: {case.name}", case, functools.partial(on_servers, programs, case.nodes, case.cuts_network), limits))
        if any(text in f"lambda: {case.name}" for text in texts) and not case.needs_servers:
            # Its imports take seconds.
            from lambda_world import on_lambda

            runs.append(Run(f"lambda: {case.name}", case, functools.partial(on_lambda, programs, case.nodes, deployment()), limits))
    return runs


@functools.cache
def deployment() -> templates.Deployment:
    return templates.render()


def run_all(runs: list[Run], jobs: int) -> int:
    """Each case gets a process, because network namespaces and loopback addresses belong to one. Returns how many have passed."""
    with multiprocessing.get_context("fork").Pool(min(jobs, len(runs)), maxtasksperchild=1) as pool:
        tasks = []
        for run in runs:
            tasks.append(pool.apply_async(run_case, (run,), callback=lambda result: print(result[1], flush=True)))
            time.sleep(START_PAUSE_SECONDS)
        # Leaving the block sends SIGTERM. A worker that has just been forked loses that signal, and the pool then waits for ever.
        pool.close()
        pool.join()
        return sum(task.get()[0] for task in tasks)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    parser.add_argument("--only", action="append", metavar="TEXT", help="run the cases with this text in their name, such as lambda; can be repeated")
    parser.add_argument("--jobs", type=int, default=12, help="cases that run at a time [default: 12]")
    parser.add_argument("--short", action="store_true", help="for busy machines: long deadlines, and only failures count as trouble")
    parser.add_argument("--quiet-minutes", type=float, metavar="N", help="instead of the cases, expect no alert during N minutes of rolling restarts")
    parser.add_argument("--store", type=pathlib.Path, help="carnax-s3-test-server [default: beside the programs]")
    parser.add_argument("--rules", type=pathlib.Path, default=alerts.RULES, help="alert rules, for the programs of another release")
    arguments = parser.parse_args()
    # So that the processes of the cases end too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    folder = arguments.programs.resolve()
    programs = Programs(folder, arguments.store or folder / "carnax-s3-test-server", arguments.rules.read_text())
    if arguments.quiet_minutes:
        quiet.run(programs, arguments.quiet_minutes)
        return

    runs = choose(programs, arguments.only or [""], SHORT if arguments.short else Limits())
    for text in arguments.only or []:
        if not any(text in run.name for run in runs):
            parser.error(f"no case has {text!r} in its name")
    passed = run_all(runs, arguments.jobs)
    print(f"{passed} of {len(runs)} cases passed")
    sys.exit(passed < len(runs))


if __name__ == "__main__":
    main()
