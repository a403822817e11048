"""Runs `carnax doctor`, a cluster whose servers are killed, and a restore on Google Cloud Storage and Azure Blob Storage.

Google's service is the test server that follows its documentation. Azure's is Azurite: azurite-blob must be in the path.
"""

import argparse
import contextlib
import itertools
import pathlib
import shutil
import subprocess

import azurite
import load
from harness import servers
from harness.network import Loopback
from harness.servers import Cluster
from harness.waiting import wait_for


def carnax(programs: pathlib.Path, cluster: Cluster, *arguments: str) -> None:
    frontend = cluster.frontends[0]
    client = {"CARNAX_ENDPOINT": f"http://{frontend.address}:{servers.HTTP_PORT}", "CARNAX_TOKEN": servers.TOKEN}
    subprocess.run([programs / "carnax", *arguments], env={**frontend.settings, **client}, check=True)


def kill_servers(cluster: Cluster, clients: load.Load) -> None:
    for server in [cluster.leader(), *cluster.frontends]:
        server.kill()
        clients.settle()
        server.start()
        cluster.wait_until_healthy()
        clients.return_home()


def restore(cluster: Cluster) -> None:
    cluster.wait_until_flushed()
    wait_for("backup", lambda: cluster.leader().metric("carnax_metadata_backup_waiting_seconds") == 0)
    for node in cluster.nodes:
        node.kill()
        shutil.rmtree(cluster.folder / node.name)
    first = cluster.nodes[0]
    place = ["--dir", str(cluster.folder / first.name), "--node-listen", f"{first.address}:{servers.NODE_PORT}"]
    subprocess.run([first.program, "restore", *place], env=first.settings, check=True, stdout=subprocess.DEVNULL)
    for node in cluster.nodes:
        node.start()
    cluster.wait_until_healthy()


def check(programs: pathlib.Path, cloud: str) -> None:
    with contextlib.ExitStack() as stack:
        store = stack.enter_context(azurite.running(servers.STORE_PORT)) if cloud == "azure" else ["--google"]
        cluster = stack.enter_context(servers.running(programs, programs / "carnax-s3-test-server", Loopback(), store_options=store))
        url = cluster.frontends[0].settings["CARNAX_OBJECT_STORE"]
        carnax(programs, cluster, "doctor", "--object-store", url)
        with load.running(cluster) as clients:
            kill_servers(cluster, clients)
            count = clients.finish()
        restore(cluster)
        stored = {place: clients.read(*place, has_gap_at_end=True) for place in itertools.product(load.TOPICS, range(load.PARTITIONS))}
        clients.ledger.check(stored)
        body = {"records": [{"value": "after the restore"}]}
        load.Endpoints(cluster.frontends, 0).retry(lambda frontend: frontend.call("POST", "/v1/topics/bucket/records", body))
        carnax(programs, cluster, "cluster", "verify")
        print(f"{url}: {count} records were stored once and in order, and are there after a restore.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    parser.add_argument("clouds", nargs="+", choices=["google", "azure"])
    arguments = parser.parse_args()
    for cloud in arguments.clouds:
        check(arguments.programs, cloud)


if __name__ == "__main__":
    main()
