"""The course of a test. All seeds of a database pass each phase together, through one connector."""

import re
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from deployment import Deployment
from differential import equality
from differential.connect import Connect
from differential.judge import Judge, Reading
from differential.source import EMPTY_SNAPSHOT, NUMBER, Seed, Source, Unseen
from harness.servers import TOKEN
from harness.waiting import DEADLINE_SECONDS, wait_for

Result = TypeVar("Result")


class Run:
    def __init__(self, deployment: Deployment, source: Source, connect: Connect, numbers: list[int]) -> None:
        self.deployment, self.source, self.connect = deployment, source, connect
        self.seeds, self.judge = [source.seed(number) for number in numbers], Judge(deployment)
        self.deadline = DEADLINE_SECONDS + 3 * len(numbers)

    def run(self, settings: dict[str, str]) -> None:
        # These tables are created while the connector runs, so they have no snapshot.
        late = [seed for seed in self.seeds if seed.number % 7 == 5]
        early = [seed for seed in self.seeds if seed not in late]
        # These topics get their mode after retention has deleted a part of their snapshot.
        cut = [seed for seed in early if seed.number % 12 == 4]
        for seed in cut:
            self.deployment.carnax("topic", "create", seed.topic, "--partitions=1")
        self.create(early)
        self.connect.create(settings)
        self.catch_up()
        for seed in cut:
            self.deployment.frontends[0].call("DELETE", f"/v1/topics/{seed.topic}/partitions/0/records?before=1")
            self.deployment.carnax("topic", "alter", seed.topic, "--config=table.mode=cdc")
        self.create(late)
        self.compare("snapshot", lambda seed: seed not in cut, share=0.5)
        for phase in ["first changes", "second changes"]:
            self.change()
            self.compare(phase, lambda seed: seed.is_steady, share=0.8)
        self.lose_position()
        # A second snapshot repeats the rows of a table without a key.
        self.compare("new snapshot", lambda seed: seed.is_steady and seed.has_key, share=0.8)
        self.change()
        self.compare("third changes", lambda seed: seed.is_steady and seed.has_key)
        self.repair()
        self.compare("repair", lambda seed: True, allows_value_doubts=False)
        for seed in self.seeds:
            self.write(seed, may_hide=False)
        self.compare("changes after the repair", lambda seed: True)

    def create(self, seeds: list[Seed]) -> None:
        for seed in seeds:
            seed.create()
            for _ in range(seed.rng.choice([1, 4, 6, 8])):
                seed.insert()

    def write(self, seed: Seed, may_hide: bool, may_delete: bool = True) -> None:
        for _ in range(seed.rng.randint(1, 5)):
            seed.write(may_delete, may_hide)

    def change(self) -> None:
        for seed in self.seeds:
            self.write(seed, may_hide=not seed.is_steady)
            if not seed.is_steady and seed.rng.random() < 0.6:
                for _ in range(seed.rng.choice([1, 1, 2, 3])):
                    seed.migrate()
                # Carnax learns of a migration from the next event.
                seed.insert()
                self.write(seed, may_hide=True)

    def lose_position(self) -> None:
        """The connector misses changes, and takes a new snapshot. Steady tables lose no delete, so the snapshot repairs them."""
        self.connect.stop()
        for seed in self.seeds:
            seed.is_captured = False
            self.write(seed, may_hide=False, may_delete=not seed.is_steady and seed.rng.random() < 0.5)
            if not seed.is_steady and seed.rng.random() < 0.2:
                seed.migrate()
            seed.is_captured = True
            if seed.rows():
                seed.note_event()
                # The snapshot sends all values, and shows which rows are gone.
                seed.unseen = Unseen()
            else:
                seed.unseen.deletes = EMPTY_SNAPSHOT
        self.source.forget_connector()
        self.connect.forget_position()
        self.connect.resume()

    def repair(self) -> None:
        """Does what each report advises. The user knows of the changes without events, and repairs those tables too."""
        readings = in_parallel(self.judge.read, self.seeds)
        advised = [seed for seed in self.seeds if any("table repair" in cause["repair"] for cause in readings[seed].causes)]
        chosen = [seed for seed in self.seeds if seed in advised or seed.unseen != Unseen() or not seed.has_key]
        for seed in chosen:
            seed.prepare_repair()
        in_parallel(lambda seed: self.command(seed, f"carnax table repair {seed.topic} --begin"), chosen)
        self.snapshot(chosen)
        counts = {seed: len(seed.rows()) for seed in chosen}
        in_parallel(lambda seed: self.finish_repair(seed, counts[seed]), chosen)
        for seed in chosen:
            self.judge.note(seed, "repaired with a snapshot")
            seed.note_event()
            seed.unseen = Unseen()
        readings |= in_parallel(self.judge.read, chosen)
        for seed in self.seeds:
            self.delete_invalid_values(seed, readings[seed])
        in_parallel(lambda seed: self.recover_failed_values(seed, readings[seed]), self.seeds)

    def finish_repair(self, seed: Seed, source_rows: int) -> None:
        """Confirms a refused removal only if it leaves as many rows as the source has."""
        line = f"carnax table repair {seed.topic} --allow-empty"
        error = self.attempt(seed, line)
        counts = re.search(r"would remove (\d+) of (\d+) rows", error or "")
        if counts and int(counts[2]) - int(counts[1]) == source_rows:
            self.command(seed, f"{line} --max-removed {counts[1]}")
            self.judge.note(seed, "confirmed the removed rows")
        elif error is not None:
            self.judge.fail(seed, "repair", [f"`{line}` failed with {source_rows} rows in the source: {error:.400}"])

    def snapshot(self, seeds: list[Seed]) -> None:
        """The connector streams no changes during a blocking snapshot. So once that has begun, the next mark arrives after its end."""

        def copied_marks() -> int:
            time.sleep(0.5)
            return self.deployment.cluster.carnax("consume", f"shop.{self.source.marks}").count('"op":"r"')

        before = copied_marks()
        self.source.signal({"type": "blocking", "data-collections": [self.source.marks, *(table for seed in seeds for table in seed.sources)]})
        wait_for("start of the snapshot", lambda: copied_marks() > before, seconds=self.deadline)
        self.catch_up()

    def delete_invalid_values(self, seed: Seed, reading: Reading) -> None:
        columns = [cause["column"] for cause in reading.causes if cause["kind"] == "invalid_values"]
        if columns and (numbers := [row[NUMBER] for row in seed.rows() if equality.destroyed([row.get(column) for column in columns])]):
            seed.delete(numbers)

    def recover_failed_values(self, seed: Seed, reading: Reading) -> None:
        """The causes of a table have the same command."""
        if failed := [cause for cause in reading.causes if cause["kind"] == "failed_values"]:
            self.command(seed, failed[0]["repair"])
            self.judge.note(seed, "repaired with a rewrite")
            seed.retyped |= {cause["column"] for cause in failed}

    def command(self, seed: Seed, line: str) -> None:
        if (error := self.attempt(seed, line)) is not None:
            self.judge.fail(seed, "repair", [f"`{line}` failed: {error:.400}"])

    def attempt(self, seed: Seed, line: str) -> str | None:
        """Returns the error of a command that fails."""
        cluster = self.deployment.cluster
        variables = {"PATH": str(cluster.programs), "CARNAX_ENDPOINT": f"http://{cluster.frontends[0].http_address}", "CARNAX_TOKEN": TOKEN}
        result = subprocess.run(line, shell=True, env=variables, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
        seed.history.append(f"-- {line}")
        return result.stderr if result.returncode != 0 else None

    def catch_up(self) -> None:
        """Waits until Carnax has all events."""
        target = self.source.mark()

        def has_arrived() -> bool:
            # Debezium only advances its position with an event.
            self.source.mark()
            time.sleep(0.3)
            return (offset := self.connect.position()) is not None and bool(self.source.position(offset) >= target)

        wait_for("events of Debezium", has_arrived, seconds=self.deadline)

    def compare(self, phase: str, must_be_complete: Callable[[Seed], bool], share: float = 1.0, allows_value_doubts: bool = True) -> None:
        """A query starts an export. Some tables are left out, so that their next export spans several phases."""
        self.catch_up()
        for seed, reading in in_parallel(self.judge.read, [seed for seed in self.seeds if seed.rng.random() < share]).items():
            self.judge.check(seed, reading, phase, must_be_complete(seed), allows_value_doubts)


def in_parallel(action: Callable[[Seed], Result], seeds: list[Seed]) -> dict[Seed, Result]:
    """For requests to Carnax, which mostly wait."""
    with ThreadPoolExecutor(4) as threads:
        return dict(zip(seeds, threads.map(action, seeds), strict=True))
