"""Upgrades a cluster as docs/operate/upgrades.md describes, under Kafka groups, idempotent Kafka producers and small appends.

Each metadata node stops while it has small appends that are not in the object store yet. The old version must be 0.2 or later.
"""

import argparse
import pathlib

import load
from harness import servers
from harness.network import Loopback
from harness.servers import Cluster, Server
from harness.waiting import wait_for


def replace(server: Server, programs: pathlib.Path, cluster: Cluster, clients: load.Load) -> None:
    if server in cluster.nodes:
        wait_for("small appends that are not flushed", lambda: cluster.leader().metric("carnax_metadata_inline_bytes") > 0)
    server.stop()
    server.program = programs / server.program.name
    server.start()
    cluster.wait_until_healthy()
    clients.return_home()
    clients.settle()


def lead(node: Server, cluster: Cluster, clients: load.Load) -> None:
    cluster.make_leader(node)
    clients.settle()


def feature_level(cluster: Cluster) -> int:
    return int(cluster.frontends[0].call("GET", "/v1/cluster")["metadata"]["feature_level"])


def raise_level(cluster: Cluster) -> None:
    """If a frontend of version 0.2 stops without telling the leader, it counts as running for 6 s. No other refusal is expected."""

    def is_raised() -> bool:
        result = cluster.attempt("cluster", "upgrade")
        reasons = result.stderr.partition("error: conflict: ")[2].partition("\n")[0].split("; ")
        assert result.returncode == 0 or all(reason.endswith("if it has just stopped") for reason in reasons), result.stderr
        return result.returncode == 0

    wait_for("upgrade without the stopped frontends", is_raised, seconds=15, pause_seconds=1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=pathlib.Path, help="folder with the servers of a release")
    parser.add_argument("new", type=pathlib.Path, help="folder with the programs of this build, such as target/debug")
    arguments = parser.parse_args()
    new = arguments.new
    with servers.running(arguments.old, new / "carnax-s3-test-server", Loopback()) as cluster, load.running(cluster) as clients:
        cluster.programs = new
        old_level = feature_level(cluster)
        first, second, third = cluster.nodes
        replace(first, new, cluster, clients)
        # Each version leads the other one.
        lead(first, cluster, clients)
        lead(second, cluster, clients)
        for server in [third, second, *cluster.frontends]:
            replace(server, new, cluster, clients)
        raise_level(cluster)
        wait_for("higher feature level", lambda: feature_level(cluster) > old_level)
        clients.settle()
        # The leader reads a log that has entries of both levels.
        replace(cluster.leader(), new, cluster, clients)
        count = clients.finish()
        cluster.wait_until_flushed()
        print(f"Upgraded from feature level {old_level}: {count} records were stored once and in order, and no committed offset went back.")


if __name__ == "__main__":
    main()
