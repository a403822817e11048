"""Drives the workers of each SDK through deployments, cancellations, stalls, signals and server kills, and accounts for every job.

The seed decides the order of the steps and the jobs. The timing of the processes differs between runs.
"""

import argparse
import concurrent.futures
import pathlib
import random
import sys
import time
import traceback
from collections.abc import Callable

import accounts
import own_queue
import steps
from application import Application
from harness.network import Loopback
from harness.servers import Cluster
from model import Model

HERE = pathlib.Path(__file__).resolve().parent
KILLS = ["frontend", "leader"]
# Of new jobs just before a step.
TRAFFIC_CHANCE = 0.3


class Run:
    """The applications share a cluster, and take each step at the same time."""

    def __init__(self, cluster: Cluster, programs: dict[str, list[str]], seed: int) -> None:
        self.cluster, self.random = cluster, random.Random(seed)
        self.models = [
            Model(Application(cluster, language, program), seed, has_letters=(seed + len(language)) % 4 == 1)
            for language, program in programs.items()
        ]
        self.pool = concurrent.futures.ThreadPoolExecutor(len(self.models))

    def each(self, step: Callable[[Model], None], meanwhile: Callable[[], None] = lambda: None) -> None:
        """Reports all failures, because a deadline of one application must not hide a lost job of another."""
        running = [self.pool.submit(step, model) for model in self.models]
        meanwhile()

        failures = [failure for ended in concurrent.futures.as_completed(running) if (failure := ended.exception())]
        for failure in failures[1:]:
            traceback.print_exception(failure)
        if failures:
            raise failures[0]

    def deploy(self) -> dict[str, object]:
        """Returns the settings that an operator has changed since the first declaration."""
        self.each(lambda model: model.application.call("declare", steps.OLD_VERSION))
        order = self.random.choice(["none", "key"])
        for model in self.models:
            name, changes = model.application.name, ["--config", "deliveries.max=999", "--config", f"order={order}"]
            if model.has_letters:
                self.cluster.carnax("topic", "create", f"{name}-dead")
                changes += ["--config", f"dead.letter.topic={name}-dead"]
            self.cluster.carnax("queue", "alter", name, *changes)
            self.cluster.carnax("topic", "alter", f"{name}-a", "--config", "retention.ms=2d")
        settings = self.settings()
        for model in self.models * 2:
            model.application.start_worker(steps.OLD_VERSION)
        return settings

    def settings(self) -> dict[str, object]:
        paths = [path for model in self.models for path in (f"queues/{model.application.name}", f"topics/{model.application.name}-a")]
        described = {path: self.cluster.frontends[0].call("GET", f"/v1/{path}") for path in paths}
        return {path: (fields.get("topics"), fields["config"]) for path, fields in described.items()}

    def kill(self, role: str) -> None:
        """During traffic, which must end while the server is down."""
        server = self.cluster.leader() if role == "leader" else self.random.choice(self.cluster.frontends)
        seconds = self.random.uniform(0, 0.3)

        def kill() -> None:
            time.sleep(seconds)
            server.kill()

        self.each(steps.traffic, kill)
        self.each(steps.traffic)
        server.start()
        self.cluster.wait_until_healthy()

    def check_all(self, names: list[str]) -> None:
        settings = self.deploy()
        self.each(steps.traffic)
        for name in self.random.sample(names, len(names)):
            print(name, flush=True)
            if name in KILLS:
                self.kill(name)
                continue
            if self.random.random() < TRAFFIC_CHANCE:
                self.each(steps.traffic)
            self.each(steps.STEPS[name])
        self.each(steps.stop_workers)
        assert self.settings() == settings, f"expected {settings}, actual {self.settings()}"
        self.each(accounts.check_jobs)
        with accounts.console(self.cluster) as browser:
            for model in self.models:
                accounts.check_counts(model, browser)
                print(f"{model.application.name}: {len(model.jobs)} jobs, {model.counts() | model.totals()}", flush=True)
        self.each(accounts.check_purge_and_reset)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("servers", type=pathlib.Path, help="the folder of their programs")
    parser.add_argument("rust_program", help="the example jobs-application of the SDK")
    parser.add_argument("--seed", type=int, nargs="+", default=[1])
    parser.add_argument("--rounds", type=int, default=1, help="how often each step is taken")
    parser.add_argument("--step", action="append", choices=[*steps.STEPS, *KILLS], help="default: all")
    parser.add_argument("--only", action="append", choices=["rust", "typescript", "python"], help="an SDK (default: all)")
    parser.add_argument("--own-queue", action="store_true", help="only check the calls of own_queue.py")
    options = parser.parse_args()
    programs = {
        "rust": [options.rust_program],
        "typescript": ["node", str(HERE / "../../sdk/typescript/dist/test/application.js")],
        "python": ["env", f"PYTHONPATH={HERE / '../../sdk/python/src'}", sys.executable, str(HERE / "program.py")],
    }
    servers = options.servers.resolve()
    for seed in options.seed:
        print(f"seed {seed}", flush=True)
        with Cluster(servers, servers / "carnax-s3-test-server", Loopback()) as cluster:
            cluster.start(store_options=cluster.folder_store())
            run = Run(cluster, {language: programs[language] for language in options.only or programs}, seed)
            if options.own_queue:
                run.each(lambda model: own_queue.check_all(model.application))
            else:
                run.check_all((options.step or [*steps.STEPS, *KILLS]) * options.rounds)


if __name__ == "__main__":
    main()
