"""Runs `carnax doctor`, a cluster whose servers are killed, and a restore on Google Cloud Storage and Azure Blob Storage.

Google's service is the test server that follows its documentation. Azure's is Azurite: azurite-blob must be in the path.
"""

import argparse
import contextlib
import itertools
import pathlib

import azurite
import load
from harness import servers
from harness.network import Loopback
from harness.servers import Cluster


def kill_servers(cluster: Cluster, clients: load.Load) -> None:
    for server in [cluster.leader(), *cluster.frontends]:
        server.kill()
        clients.settle()
        server.start()
        cluster.wait_until_healthy()
        clients.return_home()


def check(programs: pathlib.Path, cloud: str) -> None:
    with contextlib.ExitStack() as stack:
        store = stack.enter_context(azurite.running(servers.STORE_PORT)) if cloud == "azure" else ["--google"]
        cluster = stack.enter_context(servers.running(programs, programs / "carnax-s3-test-server", Loopback(), store_options=store))
        url = cluster.frontends[0].settings["CARNAX_OBJECT_STORE"]
        cluster.carnax("doctor", "--object-store", url)
        with load.running(cluster) as clients:
            kill_servers(cluster, clients)
            count = clients.finish()
        cluster.restore()
        stored = {place: clients.read(*place, has_gap_at_end=True) for place in itertools.product(load.TOPICS, range(load.PARTITIONS))}
        clients.ledger.check(stored)
        body = {"records": [{"value": "after the restore"}]}
        load.Endpoints(cluster.frontends, 0).retry(lambda frontend: frontend.call("POST", "/v1/topics/bucket/records", body))
        cluster.carnax("cluster", "verify")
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
