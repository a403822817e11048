"""Checks the comparison itself: with a mirror as the standby, it must find what Kafka's protocol cannot carry."""

import pathlib

import differences
import regions
import view
from harness.waiting import wait_for
from regions import Site
from workload import Workload

LOST = [
    "/v1/queues/{queue} paused",
    "/v1/queues/{queue} totals.acknowledged",
    "/v1/queues/{queue}/messages messages",
    "/v1/producers/{producer} ",
    "/v1/tokens tokens",
    "/v1/topics/{topic}/erasures erasures",
    "/v1/topics/{topic}/partitions/{partition}/fencing-token token",
    f"{view.ROWS} , in /changes",
]


def run(programs: pathlib.Path, seed: int, short: bool) -> None:
    with regions.running(programs, nodes=1) as world:
        workload, east, west = Workload(seed), Site(world, world.east), Site(world, world.west, has_clients=False)
        east.start()
        east.start_worker()
        workload.run(east.cluster)
        assert workload.transaction is not None
        workload.transaction.commit_transaction()
        expected = view.take(east.frontend, east.bucket, workload.unlisted)
        west.describe_source(east.cluster.kafka_settings())
        west.start()
        west.start_worker("--mirror-sources", str(west.cluster.folder))
        west.cluster.carnax("mirror", "create", "old", "--topics", "*", "--groups", "*")
        wait_for("queues of the mirror", lambda: view.get(west.frontend, "/v1/queues/work") != 404)
        west.cluster.carnax("mirror", "promote", "old", "--yes")
        found = differences.between(expected, view.take(west.frontend, west.bucket, workload.unlisted, must_be_complete=False))
        for start in LOST:
            lines = [line for line in found if line.startswith(start)]
            assert lines, f"the comparison misses {start}:\n" + "\n".join(found)
            print(lines[0])
