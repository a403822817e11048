"""Three metadata nodes and their frontends. By default there are two, with access tokens, on a store with the latency of Amazon S3."""

import contextlib
import functools
import http.client
import json
import pathlib
import re
import secrets
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Self

from harness.network import Loopback, Network
from harness.process import Process
from harness.waiting import wait_for

TOKEN = f"carnax_ops_{secrets.token_hex(32)}"
# Below the ports of outgoing connections, and apart from those of a server that a developer runs.
STORE_PORT, NODE_PORT, HTTP_PORT, KAFKA_PORT = 11900, 11701, 11808, 11909
REQUEST_SECONDS = 10.0
# The arguments of the test server, or the variables of a store that already runs.
StoreOptions = Sequence[str] | dict[str, str]
S3_LATENCY = ("--latency", "s3")
# The values of the deployment templates, on which the memory limits of a frontend rely.
ALLOCATOR_SETTINGS = {"MALLOC_MMAP_THRESHOLD_": "1048576", "MALLOC_TRIM_THRESHOLD_": "4194304"}


class Server(Process):
    """A process on a host of its own."""

    def __init__(self, name: str, program: pathlib.Path, network: Network, folder: pathlib.Path) -> None:
        super().__init__(name, program, folder)
        self.address, self.prefix = network.add(name), network.on(name)
        self.http_address, self.kafka_address = f"{self.address}:{HTTP_PORT}", f"{self.address}:{KAFKA_PORT}"
        self.tls: ssl.SSLContext | None = None
        self.login = {"authorization": f"Bearer {TOKEN}"}
        self.timeout = REQUEST_SECONDS

    @functools.cached_property
    def opener(self) -> urllib.request.OpenerDirector:
        return urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.tls))

    def open(self, method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> http.client.HTTPResponse:
        headers = {**self.login, "content-type": "application/json", **(headers or {})}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{'https' if self.tls else 'http'}://{self.http_address}{path}", data, headers, method=method)
        try:
            response: http.client.HTTPResponse = self.opener.open(request, timeout=self.timeout)
        except TimeoutError:
            raise TimeoutError(f"deadline exceeded: response to {method} {path} (waited {self.timeout:.0f} s)") from None
        return response

    def call(self, method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> Any:
        with self.open(method, path, body, headers) as response:
            return json.loads(response.read() or "null")

    def metric(self, name: str, must_exist: bool = False) -> float:
        """The sum over all labels."""
        with self.open("GET", "/metrics") as response:
            values = re.findall(rf"^{name}(?:{{.*}})? (\S+)$", response.read().decode(), re.MULTILINE)
        assert values or not must_exist, f"{self.name} has no metric {name}"
        return sum(map(float, values))

    def wait_until_ready(self) -> None:
        def is_ready() -> bool:
            self.running()
            with self.open("GET", "/readyz"):
                return True

        wait_for(f"readiness of {self.name}", is_ready)


class Cluster:
    """As a context manager, it ends all processes, and keeps their logs after a failure."""

    def __init__(
        self, programs: pathlib.Path, store: pathlib.Path, network: Network, frontends: int = 2, has_tokens: bool = True, nodes: int = 3
    ) -> None:
        self.programs, self.network, self.has_tokens = programs, network, has_tokens
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="carnax-cluster-"))
        self.store = Server("store", store, network, self.folder)
        # The variables of all servers.
        self.settings = {"CARNAX_PLAINTEXT_BETWEEN_MACHINES": "true", "AWS_EC2_METADATA_DISABLED": "true"}
        self.servers: list[Server] = []
        self.clients: list[Process] = []
        self.nodes = [self.add_server(f"node-{number}", "carnax-metadata-node") for number in range(1, nodes + 1)]
        self.metadata = ",".join(f"{node.address}:{NODE_PORT}" for node in self.nodes)
        for node in self.nodes:
            node.arguments = ["--node-listen", f"{node.address}:{NODE_PORT}", "--http-listen", node.http_address]
            node.arguments += ["--dir", str(self.folder / node.name), "--bootstrap", self.metadata]
            if has_tokens:
                node.settings["CARNAX_ADMIN_TOKEN"] = TOKEN
        self.frontends = [self.add_frontend(f"frontend-{number + 1}") for number in range(frontends)]
        for frontend in self.frontends:
            frontend.arguments += ["--kafka-listen", frontend.kafka_address]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        for process in [*self.clients, *self.servers, self.store]:
            process.kill()
        if failure is None:
            shutil.rmtree(self.folder)
        else:
            print(f"The logs are in {self.folder}.", file=sys.stderr)

    def add_server(self, name: str, program: str) -> Server:
        server = Server(name, self.programs / program, self.network, self.folder)
        server.settings = dict(self.settings)
        if not self.has_tokens:
            server.login = {}
        self.servers.append(server)
        return server

    def add_frontend(self, name: str, *arguments: str) -> Server:
        """A frontend that is not started yet, and not among `frontends`."""
        frontend = self.add_server(name, "carnax-frontend")
        frontend.arguments = ["--listen", frontend.http_address, *arguments]
        frontend.settings["CARNAX_METADATA"] = self.metadata
        if self.has_tokens:
            frontend.settings["CARNAX_ACCESS"] = "tokens"
        return frontend

    def require_tls(self, *other_addresses: str) -> pathlib.Path:
        """Prepares the frontends before their start, and returns the certificate of their authority."""
        addresses = ",".join(f"IP:{address}" for address in [*other_addresses, *(frontend.address for frontend in self.frontends)])
        new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
        authority = ["-subj", "/CN=authority", "-keyout", "ca.key", "-out", "ca.pem", "-addext", "keyUsage=keyCertSign"]
        server = ["-subj", "/CN=frontend", "-keyout", "frontend.key", "-out", "frontend.pem", "-CA", "ca.pem", "-CAkey", "ca.key"]
        server += ["-addext", f"subjectAltName={addresses}", "-addext", "basicConstraints=CA:FALSE"]
        for options in [authority, server]:
            subprocess.run([*new, *options], cwd=self.folder, check=True, capture_output=True)
        for frontend in self.frontends:
            frontend.tls = ssl.create_default_context(cafile=self.folder / "ca.pem")
            frontend.arguments += ["--https-cert", f"{self.folder}/frontend.pem", "--https-key", f"{self.folder}/frontend.key"]
        return self.folder / "ca.pem"

    def folder_store(self) -> StoreOptions:
        """The options for a local folder instead of the S3 server."""
        (self.folder / "objects").mkdir()
        return {"CARNAX_OBJECT_STORE": f"file://{self.folder}/objects"}

    def start_store(self, options: Sequence[str]) -> dict[str, str]:
        self.store.arguments = ["--listen", f"{self.store.address}:{STORE_PORT}", *options]
        self.store.start()
        wait_for("start of the store", lambda: self.store.running() and "CARNAX_OBJECT_STORE" in self.store.log.read_text())
        return dict(re.findall(r"(\w+)=(\S+)", self.store.log.read_text()))

    def start(self, prepare: Callable[["Cluster"], None] | None = None, store_options: StoreOptions = S3_LATENCY) -> None:
        """`prepare` may change the arguments of the servers."""
        self.settings |= store_options if isinstance(store_options, dict) else self.start_store(store_options)
        for server in self.servers:
            server.settings |= self.settings
        if prepare is not None:
            prepare(self)
        for server in self.servers:
            server.start()
        self.wait_until_healthy()

    def take_store_statistics(self) -> dict[str, dict[str, float]]:
        """The requests of all servers that the store has answered since the previous call, by operation and column."""
        start = self.store.log.stat().st_size
        self.store.running().send_signal(signal.SIGUSR1)
        table = wait_for("statistics of the store", lambda: re.search(r"(?s).*delete.*\n", self.store.log.read_text()[start:]))
        heading, *rows = table[0].splitlines()[-6:]
        columns = re.split(" {2,}", heading.strip())
        return {operation: dict(zip(columns, map(float, cells), strict=True)) for operation, *cells in map(str.split, rows)}

    def take_store_requests(self) -> dict[str, int]:
        return {operation: int(row["requests"]) for operation, row in self.take_store_statistics().items()}

    def wait_until_healthy(self) -> None:
        for server in self.servers:
            server.wait_until_ready()
        try:
            wait_for("healthy cluster", lambda: self.frontends[0].call("GET", "/v1/cluster")["healthy"])
        except AssertionError as error:
            error.add_note(f"reasons: {self.frontends[0].call('GET', '/v1/cluster')['reasons']}")
            raise

    def wait_for_voters(self) -> list[Any]:
        """Waits until all nodes vote, and returns their entries in the status."""

        def voters() -> list[Any] | None:
            nodes = [node for node in self.leader().call("GET", "/v1/cluster")["nodes"] if node["role"] == "voter"]
            return nodes if len(nodes) == len(self.nodes) else None

        return wait_for("votes of all nodes", voters)

    def leader(self) -> Server:
        return wait_for("leader", lambda: next((node for node in self.nodes if node.metric("carnax_metadata_leading")), None))

    def make_leader(self, node: Server) -> None:
        """A transfer fails if the node answers late, which it may do just after its start."""

        def leads() -> bool:
            if self.leader() is not node:
                result = self.attempt("cluster", "transfer-leader", "--to", str(node.call("GET", "/v1/cluster")["answered_by"]))
                assert result.returncode == 0 or re.search("no answer from|was not elected", result.stderr), result.stderr
            return self.leader() is node

        wait_for(f"leadership of {node.name}", leads, pause_seconds=1)

    def followers(self) -> list[Server]:
        leader = self.leader()
        return [node for node in self.nodes if node is not leader]

    def wait_until_flushed(self) -> None:
        wait_for("flush of small appends", lambda: self.leader().metric("carnax_metadata_inline_bytes") == 0)

    def wait_for_backup(self) -> None:
        """Waits until the backup has all earlier changes. Its delay does not tell this, because it is 0 during the first second."""
        frontend = self.frontends[0]
        applied = frontend.call("GET", "/v1/cluster")["metadata"]["applied"]
        # Not every entry causes a write to the backup, but this one does.
        frontend.call("PATCH", "/v1/cluster/settings", {"settings": {}})
        wait_for("backup", lambda: self.leader().metric("carnax_metadata_backup_archived_index") > applied)

    def restore(self) -> None:
        """Destroys all metadata nodes, and restores them from a complete backup."""
        self.wait_until_flushed()
        self.wait_for_backup()
        self.restore_nodes()
        self.wait_until_healthy()

    def restore_nodes(self, *options: str) -> None:
        for node in self.nodes:
            node.kill()
            shutil.rmtree(self.folder / node.name)
        first = self.nodes[0]
        place = ["--dir", str(self.folder / first.name), "--node-listen", f"{first.address}:{NODE_PORT}"]
        subprocess.run([first.program, "restore", *place, *options], env=first.settings, check=True, stdout=subprocess.DEVNULL)
        for node in self.nodes:
            node.start()

    def attempt(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs the command line as the administrator."""
        client = {"CARNAX_ENDPOINT": ",".join(f"http://{frontend.http_address}" for frontend in self.frontends)}
        if self.has_tokens:
            client["CARNAX_TOKEN"] = TOKEN
        return subprocess.run([self.programs / "carnax", *arguments], env=self.settings | client, capture_output=True, text=True)

    def carnax(self, *arguments: str) -> str:
        """The output of an attempt that must succeed."""
        result = self.attempt(*arguments)
        assert result.returncode == 0, f"carnax {' '.join(arguments)}: {result.stdout}{result.stderr}"
        return result.stdout

    def bootstrap_servers(self) -> str:
        return ",".join(frontend.kafka_address for frontend in self.frontends)

    def kafka_settings(self) -> dict[str, Any]:
        """What librdkafka needs to connect."""
        return {
            "bootstrap.servers": self.bootstrap_servers(),
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.username": "token",
            "sasl.password": TOKEN,
            "log_level": 0,
        }


@contextlib.contextmanager
def running(
    programs: pathlib.Path,
    store: pathlib.Path,
    network: Network,
    prepare: Callable[[Cluster], None] | None = None,
    store_options: StoreOptions = S3_LATENCY,
) -> Iterator[Cluster]:
    """A healthy cluster with two frontends and access tokens."""
    with Cluster(programs, store, network) as cluster:
        cluster.start(prepare, store_options)
        yield cluster


@contextlib.contextmanager
def on_folder(programs: pathlib.Path, frontends: int, *arguments: str) -> Iterator[Cluster]:
    """A healthy cluster on a local folder, without access tokens. The arguments are for its frontends."""
    with Cluster(programs, programs / "carnax-s3-test-server", Loopback(), frontends, has_tokens=False) as cluster:
        for frontend in cluster.frontends:
            frontend.arguments += arguments
        cluster.start(store_options=cluster.folder_store())
        yield cluster
