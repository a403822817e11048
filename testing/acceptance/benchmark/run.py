"""The settings of a run, and the clusters of its workloads."""

import concurrent.futures
import contextlib
import pathlib
from collections.abc import Callable, Iterator, Sequence
from typing import TypeVar

import report
from cluster import Cluster, Plan, running

# The manual's sums for two cores: a frontend with Kafka clients and one merge, and the machine of a metadata node.
MEMORY_MIB_MAX = {"frontend": 2_176 + 300, "metadata node": 2_048}

Figures = TypeVar("Figures")


class Run:
    def __init__(self, programs: pathlib.Path, old_programs: pathlib.Path | None, seconds: float) -> None:
        """`seconds` is the measured time of the main workloads. The others take a part of it."""
        self.programs, self.old_programs, self.seconds = programs, old_programs, seconds
        # The workload in progress.
        self.name = ""
        self.current: Cluster | None = None
        self.stack = contextlib.ExitStack()
        # By kind of server: the peak memory in MiB, and the first workload that has reached it.
        self.peaks: dict[str, tuple[float, str]] = {}

    @contextlib.contextmanager
    def cluster(self, plan: Plan) -> Iterator[Cluster]:
        """A cluster without topics. It is that of the previous workload if that had the same plan and has not failed."""
        if self.current is None or self.current.plan != plan:
            self.end_cluster()
            self.current = self.stack.enter_context(running(self.programs, self.programs / "carnax-s3-test-server", plan))
        cluster, self.current = self.current, None
        with self.stack:
            yield cluster
            cluster.check()
            for topic in cluster.get("/v1/topics")["topics"]:
                cluster.remove_topic(topic["name"])
            kept = self.stack.pop_all()
        self.current, self.stack = cluster, kept
        for kind, servers in [("frontend", cluster.frontends), ("metadata node", cluster.nodes)]:
            if (peak := max(server.peak_mib for server in servers)) > self.peaks.get(kind, (0, ""))[0]:
                self.peaks[kind] = peak, self.name

    def side_by_side(self, cases: Sequence[tuple[Plan, Callable[[Cluster], Figures]]]) -> list[Figures]:
        """Runs the cases at the same time, each on a new cluster. This suits workloads that mostly wait."""
        self.end_cluster()
        with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(len(cases)) as pool:
            # Only servers that the main thread has started end with this program.
            clusters = [stack.enter_context(running(self.programs, self.programs / "carnax-s3-test-server", plan)) for plan, _ in cases]
            results = [pool.submit(measure, cluster) for cluster, (_, measure) in zip(clusters, cases, strict=True)]
            return [result.result() for result in results]

    def end_cluster(self) -> None:
        self.current = None
        self.stack.close()

    def end(self) -> None:
        self.end_cluster()
        for kind, (peak, name) in self.peaks.items():
            report.line("peak memory", f"{kind}, MiB", peak, at_most=MEMORY_MIB_MAX[kind], details=name)
