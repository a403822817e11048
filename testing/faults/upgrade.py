"""Upgrades a cluster as docs/operate/upgrades.md describes.

rolling      From the previous release, back to it, and up again. Kafka groups, idempotent and transactional producers, SCRAM logins, a queue
             and a table are in use. Each metadata node stops while it has small appends that are not in the object store yet.
below-floor  From an older release, whose nodes the new ones refuse. An operator still replaces them one at a time.
"""

import argparse
import pathlib
import urllib.error

import load
import recovery
from harness import servers
from harness.network import Loopback
from harness.servers import Cluster, Server
from harness.waiting import wait_for
from orders import Orders


class RollingUpgrade:
    def __init__(self, clients: load.Load) -> None:
        self.cluster = clients.cluster
        self.clients = clients
        self.orders = Orders(clients)

    def replace_all(self, programs: pathlib.Path, frontends_first: bool = False) -> None:
        first, second, third = self.cluster.nodes
        for frontend in self.cluster.frontends if frontends_first else []:
            self.replace(frontend, programs)

        self.replace(first, programs)
        # Each version leads the other one.
        for leader in (first, second):
            self.cluster.make_leader(leader)
            self.settle()

        for server in [third, second, *([] if frontends_first else self.cluster.frontends)]:
            self.replace(server, programs)
        print(f"All servers run the programs in {programs}.")

    def replace(self, server: Server, programs: pathlib.Path) -> None:
        if server in self.cluster.nodes:
            wait_for("small appends that are not flushed", lambda: self.cluster.leader().metric("carnax_metadata_inline_bytes") > 0)
        restart(server, programs)
        self.cluster.wait_until_healthy()
        self.clients.return_home()
        self.settle()

    def settle(self) -> None:
        self.clients.settle()
        self.orders.settle()
        self.orders.check_new_logins()


def restart(server: Server, programs: pathlib.Path) -> None:
    server.stop()
    server.program = programs / server.program.name
    server.start()


def feature_level(cluster: Cluster) -> int:
    return int(cluster.frontends[0].call("GET", "/v1/cluster")["metadata"]["feature_level"])


def is_isolated(node: Server) -> bool:
    try:
        node.open("GET", "/readyz").close()
    except urllib.error.HTTPError as refusal:
        return b"is isolated" in refusal.read()
    return False


def check_rolling(old: pathlib.Path, new: pathlib.Path) -> None:
    with servers.running(old, new / "carnax-s3-test-server", Loopback()) as cluster, load.running(cluster) as clients:
        cluster.programs = new
        old_level = feature_level(cluster)
        upgrade = RollingUpgrade(clients)
        upgrade.orders.start()

        upgrade.replace_all(new)
        upgrade.replace_all(old, frontends_first=True)
        upgrade.replace_all(new)
        assert feature_level(cluster) == old_level

        cluster.carnax("cluster", "upgrade")
        wait_for("higher feature level", lambda: feature_level(cluster) > old_level)
        upgrade.settle()
        # The leader reads a log that has entries of both levels.
        upgrade.replace(cluster.leader(), new)

        records = clients.finish()
        orders = upgrade.orders.finish()
        cluster.wait_until_flushed()
        print(f"Upgraded from feature level {old_level}: {records} records were stored once and in order, and no committed offset went back.")
        print(f"{orders} committed orders have one record, one finished job and one row each. {upgrade.orders.aborted} aborted ones have none.")


def check_below_floor(old: pathlib.Path, new: pathlib.Path) -> None:
    with recovery.new_cluster(old) as cluster:
        cluster.start(store_options=cluster.folder_store())
        cluster.programs = new
        old_level = feature_level(cluster)
        records = recovery.Records(cluster)
        records.append(100)
        first, second, third = cluster.nodes

        # The first new node is isolated, so the old ones go on, and it can still go back.
        restart(first, new)
        wait_for("isolation of the new node", lambda: is_isolated(first))
        records.append(100)
        restart(first, old)
        cluster.wait_until_healthy()
        assert feature_level(cluster) == old_level

        restart(first, new)
        wait_for("isolation of the new node", lambda: is_isolated(first))
        records.append(100)
        restart(second, new)
        restart(cluster.frontends[0], new)
        records.append(100)
        assert feature_level(cluster) > old_level

        # It may have stopped by itself.
        third.kill()
        third.program = first.program
        third.start()
        cluster.wait_until_healthy()
        records.check()
        print(f"Upgraded from feature level {old_level} to {feature_level(cluster)}, with all {len(records.values)} records.")


def main() -> None:
    checks = {"rolling": check_rolling, "below-floor": check_below_floor}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("old", type=pathlib.Path, help="folder with the servers of a release")
    parser.add_argument("new", type=pathlib.Path, help="folder with the programs of this build, such as target/debug")
    parser.add_argument("check", choices=checks)
    arguments = parser.parse_args()
    checks[arguments.check](arguments.old.resolve(), arguments.new.resolve())


if __name__ == "__main__":
    main()
