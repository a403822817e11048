"""Follows the pages that need a cluster, and compares their output: `procedures.py FOLDER_OF_CARNAX [CASE...]`.

The commands come from the pages, with folders in place of buckets and loopback addresses in place of machines. A case does what the text
between them says, such as stopping the nodes, and then checks that its record has survived.
"""

import datetime
import os
import pathlib
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable

from harness import terminal
from harness.network import Loopback
from harness.page import ROOT, Command, block, parse_task, read
from harness.process import Process
from harness.servers import NODE_PORT, Cluster
from harness.waiting import DEADLINE_SECONDS, wait_for

RECORD = "2 shirts"
# A restore waits for half a minute by itself.
COMMAND_SECONDS = 180
PATH = os.environ["PATH"]


class Operator:
    """Runs the commands of a page in their order."""

    def __init__(self, cluster: Cluster, page: str, names: dict[str, str]) -> None:
        self.cluster = cluster
        self.environment = variables(cluster)

        first = cluster.nodes[0]
        places = {
            "/var/lib/carnax/metadata": str(cluster.folder / first.name),
            "/var/lib/carnax": str(cluster.folder),
            "node-1:7001": node_address(cluster),
            "s3://": f"file://{cluster.folder}/",
        }
        for name, replacement in (names | {name: place for name, place in places.items() if name not in names}).items():
            page = page.replace(name, replacement)
        self.commands = [step for step in parse_task(page) if isinstance(step, Command)]

    def run_before(self, start: str) -> None:
        while not self.commands[0].command.startswith(start):
            self.run_next()

    def run_next(self) -> None:
        terminal.run(self.commands.pop(0), self.cluster.folder, self.environment, COMMAND_SECONDS)

    def run_rest(self) -> None:
        while self.commands:
            self.run_next()

    def start_next(self) -> Process:
        """Leaves the command running."""
        process = Process("service", pathlib.Path("bash"), self.cluster.folder)
        process.arguments = ["-c", self.commands.pop(0).command]
        process.settings = dict(self.environment)
        self.cluster.clients.append(process)
        process.start()
        return process


def manual(name: str) -> str:
    return read(f"{ROOT}/docs/{name}")


def variables(cluster: Cluster) -> dict[str, str]:
    return cluster.settings | {"PATH": f"{cluster.programs}:{PATH}", "CARNAX_ENDPOINT": endpoint(cluster)}


def endpoint(cluster: Cluster) -> str:
    return f"http://{cluster.frontends[0].http_address}"


def node_address(cluster: Cluster) -> str:
    return f"{cluster.nodes[0].address}:{NODE_PORT}"


def new_cluster(programs: pathlib.Path, nodes: int = 3) -> Cluster:
    return Cluster(programs, programs / "carnax-s3-test-server", Loopback(), frontends=1, has_tokens=False, nodes=nodes)


def bucket(cluster: Cluster, name: str) -> dict[str, str]:
    (cluster.folder / name).mkdir(parents=True, exist_ok=True)
    return {"CARNAX_OBJECT_STORE": f"file://{cluster.folder}/{name}"}


def start_with_record(cluster: Cluster, name: str) -> None:
    cluster.start(store_options=bucket(cluster, name))
    cluster.carnax("topic", "create", "orders")
    cluster.frontends[0].call("POST", "/v1/topics/orders/records", {"records": [{"value": RECORD}]})
    cluster.wait_for_backup()


def check_record(cluster: Cluster) -> None:
    assert cluster.carnax("consume", "orders") == f"{RECORD}\n"


def follow_backup(cluster: Cluster) -> None:
    start_with_record(cluster, "carnax/prod")
    operator = Operator(cluster, manual("operate/backup.md"), {})
    operator.run_before("carnax-metadata-node restore --object-store")

    for node in cluster.nodes:
        node.kill()
        shutil.rmtree(cluster.folder / node.name)
    operator.run_next()

    for node in cluster.nodes:
        node.start()
    operator.run_rest()
    check_record(cluster)


def follow_undo(cluster: Cluster) -> None:
    start_with_record(cluster, "carnax/prod")
    before = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
    cluster.wait_for_backup()
    cluster.carnax("topic", "delete", "orders", "--purge")
    cluster.wait_for_backup()

    with new_cluster(cluster.programs, nodes=1) as copy:
        names = {
            "2026-12-23T10:00:00Z": before,
            "/var/lib/carnax/copy": str(copy.folder / copy.nodes[0].name),
            "copy-1:7001": node_address(copy),
            "http://copy:8080": endpoint(copy),
            "http://prod:8080": endpoint(cluster),
        }
        store = bucket(cluster, "carnax/copy")
        operator = Operator(cluster, manual("operate/undo.md#Restoring into another place"), names)
        operator.run_before("carnax --endpoint")

        copy.start(store_options=store)
        operator.run_rest()
    check_record(cluster)


def follow_copy(cluster: Cluster) -> None:
    start_with_record(cluster, "old")
    cluster.carnax("consume", "orders", "--group", "billing", "--until-end")

    with new_cluster(cluster.programs, nodes=1) as new:
        new.start(store_options=new.folder_store())
        names = {"http://old:8080": endpoint(cluster), "http://new:8080": endpoint(new)}
        Operator(cluster, manual("moving/copy-command.md"), names).run_rest()
        check_record(new)


def start_nodes(cluster: Cluster, names: list[str], in_bootstrap: bool) -> list[str]:
    """Returns their addresses when they have joined as learners."""
    nodes = [cluster.add_server(name, "carnax-metadata-node") for name in names]
    addresses = [f"{node.address}:{NODE_PORT}" for node in nodes]
    for node, address in zip(nodes, addresses, strict=True):
        node.arguments = ["--node-listen", address, "--http-listen", node.http_address, "--dir", str(cluster.folder / node.name)]
        node.arguments += ["--bootstrap", ",".join([cluster.metadata, *addresses]) if in_bootstrap else cluster.metadata]
        node.start()

    wait_for("the new nodes in the status", lambda: all(roles(cluster).get(address) == "learner" for address in addresses))
    return addresses


def roles(cluster: Cluster) -> dict[str, str]:
    return {node["address"]: node["role"] for node in cluster.frontends[0].call("GET", "/v1/cluster")["metadata"]["nodes"]}


def follow_five_nodes(cluster: Cluster) -> None:
    start_with_record(cluster, "carnax/prod")
    fourth, fifth = start_nodes(cluster, ["node-4", "node-5"], in_bootstrap=True)
    code = block("operate/deployment.md#Five metadata nodes", {"node-4:7001": fourth, "node-5:7001": fifth})
    terminal.run_block(code, cluster.folder, variables(cluster))
    assert list(roles(cluster).values()) == ["voter"] * 5, roles(cluster)

    for node in cluster.nodes[:2]:
        node.kill()
    check_record(cluster)


def follow_production(cluster: Cluster) -> None:
    """The nodes start as on the page about tokens. The cluster then passes the checklist."""
    create, start = block("security/tokens.md#Access tokens").splitlines()
    frontend = cluster.frontends[0]
    authority = cluster.require_tls()
    cluster.settings |= cluster.start_store([])
    environment = variables(cluster)
    terminal.run_block(create, cluster.folder, environment)
    token = cluster.folder / "admin-token"
    assert token.stat().st_mode & 0o077 == 0

    for node in cluster.nodes:
        cluster.clients.append(terminal.start_block(node.name, start.replace("…", shlex.join(node.arguments)), cluster.folder, environment))
    frontend.settings |= cluster.settings | {"CARNAX_ACCESS": "tokens"}
    frontend.start()

    environment |= {"CARNAX_ENDPOINT": f"https://{frontend.http_address}", "CARNAX_CA_FILE": str(authority), "CARNAX_TOKEN_FILE": str(token)}
    terminal.run_block("until carnax cluster status --check; do sleep 1; done", cluster.folder, environment)
    code = block("operate/checklist.md#Production checklist", {"s3://bucket/prefix": cluster.settings["CARNAX_OBJECT_STORE"]})
    output = terminal.run_block(code, cluster.folder, environment)
    assert "ok    administrators: " in output and "ok    object store of the frontends: " in output, output


def follow_replacement(cluster: Cluster) -> None:
    start_with_record(cluster, "carnax/prod")
    (address,) = start_nodes(cluster, ["node-4"], in_bootstrap=False)

    Operator(cluster, manual("operate/deployment.md#Replacing and adding metadata nodes"), {"node-4:7001": address}).run_rest()
    nodes = cluster.frontends[0].call("GET", "/v1/cluster")["metadata"]["nodes"]
    assert len(nodes) == 3 and address in str(nodes), nodes
    check_record(cluster)


def follow_mirror(old: Cluster) -> None:
    """The Kafka port of another cluster is the source, without TLS and logins."""
    start_with_record(old, "old")
    old.carnax("consume", "orders", "--group", "billing", "--until-end")

    with new_cluster(old.programs, nodes=1) as new:
        sources = new.folder / "sources"
        sources.mkdir()
        (sources / "old.properties").write_text(f"bootstrap.servers={old.bootstrap_servers()}\n")
        new.frontends[0].arguments += ["--mirror-sources", str(sources)]
        new.start(store_options=new.folder_store())

        Operator(new, manual("moving/from-kafka.md"), {}).run_rest()
        check_record(new)


def follow_move(cluster: Cluster) -> None:
    start_with_record(cluster, "old/prod")
    store = bucket(cluster, "new/prod")
    operator = Operator(cluster, manual("moving/another-bucket.md"), {})
    operator.run_before("carnax-metadata-node standby follow")
    follower = operator.start_next()
    operator.run_before("mv ")
    follower.wait()

    for server in cluster.servers:
        server.kill()
    operator.run_before("carnax cluster status")
    for node in cluster.nodes[1:]:
        shutil.rmtree(cluster.folder / node.name)

    cluster.start(store_options=store)
    operator.run_rest()
    shutil.rmtree(cluster.folder / "old")
    check_record(cluster)


def follow_fail_over(east: Cluster, promotion: str) -> None:
    start_with_record(east, "carnax-east/prod")
    store = bucket(east, "carnax-west/prod")
    bucket(east, "carnax-west/drill")
    sections = ["moving/fail-over.md#Set up a standby", "moving/fail-over.md#Watch it", "moving/fail-over.md#Drill", promotion]
    page = "".join(map(manual, sections))

    with new_cluster(east.programs) as west:
        names = {"/var/lib/carnax/metadata": str(west.folder / west.nodes[0].name), "west-1:7001": node_address(west)}
        operator = Operator(east, page, names | {"drill-1:7001": f"{Loopback().add('drill')}:{NODE_PORT}"})
        operator.run_before("carnax-metadata-node standby follow")
        operator.start_next()
        operator.run_before("carnax-metadata-node standby promote")

        if "--force" in operator.commands[0].command:
            for server in east.servers:
                server.kill()
        operator.run_rest()

        west.start(store_options=store)
        check_record(west)


def follow_first_cluster(programs: pathlib.Path) -> None:
    """The page starts these servers in its own shell. They get a loopback address of their own, so their ports can stay."""
    script = block("getting-started.md#A cluster on one machine", {"127.0.0.1": Loopback().add("machine")})
    flights = [step.command for step in parse_task(manual("getting-started.md#First records")) if isinstance(step, Command)]
    script = "\n".join([script, "kill -9 %1 %4", *flights])

    with tempfile.TemporaryDirectory(prefix="carnax-task-") as folder:
        (pathlib.Path(folder) / "cli").symlink_to(ROOT / "cli")
        shell = ["bash", "-e", "-o", "pipefail", "-c", f"exec >output 2>&1\n{script}"]
        with subprocess.Popen(shell, cwd=folder, env={"PATH": f"{programs}:{PATH}"}, stdin=subprocess.DEVNULL, process_group=0) as reader:
            try:
                code = reader.wait(2 * DEADLINE_SECONDS)
            finally:
                os.killpg(reader.pid, signal.SIGKILL)
        output = (pathlib.Path(folder) / "output").read_text()
    assert code == 0 and output.endswith("\n2000\n"), output


CASES: dict[str, Callable[[Cluster], None]] = {
    "backup": follow_backup,
    "undo": follow_undo,
    "copy": follow_copy,
    "replacement": follow_replacement,
    "five-nodes": follow_five_nodes,
    "production": follow_production,
    "mirror": follow_mirror,
    "move": follow_move,
    "planned": lambda cluster: follow_fail_over(cluster, "moving/fail-over.md#Planned fail-over"),
    "forced": lambda cluster: follow_fail_over(cluster, "moving/fail-over.md#When the region is gone"),
}


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    programs = pathlib.Path(sys.argv[1]).resolve()

    for case in sys.argv[2:] or ["first-cluster", *CASES]:
        if case == "first-cluster":
            follow_first_cluster(programs)
        else:
            with new_cluster(programs) as cluster:
                CASES[case](cluster)
        print(f"{case}: passed", flush=True)


if __name__ == "__main__":
    main()
