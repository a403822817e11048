"""Three metadata nodes, a frontend and the follower of a standby, all of one release."""

import pathlib
import shutil
import subprocess

from api import TOKEN, Api
from bucket import Bucket
from harness.ports import free_port
from harness.process import Process
from harness.waiting import wait_for


def free_address() -> str:
    return f"127.0.0.1:{free_port()}"


class Node(Process):
    def __init__(self, name: str, programs: pathlib.Path, folder: pathlib.Path) -> None:
        super().__init__(name, programs / "carnax-metadata-node", folder)
        self.address = free_address()
        self.http_address = free_address()
        self.folder = folder / "sample" / name


class Servers:
    def __init__(self, programs: pathlib.Path, folder: pathlib.Path, bucket: Bucket, has_kafka: bool) -> None:
        self.bucket = bucket
        self.nodes = [Node(f"node-{number}", programs, folder) for number in (1, 2, 3)]
        self.metadata = ",".join(node.address for node in self.nodes)
        self.api = Api(free_address())
        self.kafka_address = free_address()

        self.frontend = Process("frontend", programs / "carnax-frontend", folder)
        self.frontend.settings = bucket.variables
        self.frontend.arguments = ["--listen", self.api.address, "--metadata", self.metadata, "--access", "tokens", "--linger-ms", "5"]
        if has_kafka:
            self.frontend.arguments += ["--kafka-listen", self.kafka_address]

        self.follower = Process("follower", programs / "carnax-metadata-node", folder)

    def start(self, *node_options: str) -> None:
        for node in self.nodes:
            node.settings = self.bucket.variables | {"CARNAX_ADMIN_TOKEN": TOKEN}
            node.arguments = ["--dir", str(node.folder), "--node-listen", node.address, "--http-listen", node.http_address]
            node.arguments += ["--bootstrap", self.metadata, "--backup-interval-ms", "1000", *node_options]
            node.start()
        self.frontend.start()
        wait_for("three voters", self.has_all_voters)

    def has_all_voters(self) -> bool:
        for process in [*self.nodes, self.frontend]:
            process.running()
        status = self.api.call("GET", "/v1/cluster")
        return [node["role"] for node in status["metadata"]["nodes"]] == ["voter"] * len(self.nodes) and bool(status["healthy"])

    def start_follower(self, standby: Bucket) -> None:
        self.follower.settings = standby.variables
        self.follower.arguments = ["standby", "follow", "--primary", self.bucket.url, "--interval", "500ms", "--http-listen", free_address()]
        self.follower.start()

    def leader(self) -> Node:
        status = self.api.get("/v1/cluster")["metadata"]
        [address] = [node["address"] for node in status["nodes"] if node["node"] == status["leader"]]
        return next(node for node in self.nodes if node.address == address)

    def wait_for_archive(self, *buckets: Bucket) -> None:
        """Waits until these buckets have all earlier changes."""
        applied = self.api.get("/v1/cluster")["metadata"]["applied"]
        # Not every entry causes a write to the archive, but this one does.
        self.api.call("PATCH", "/v1/cluster/settings", {"settings": {}})
        wait_for("archive", lambda: all(bucket.last_index("archive") > applied for bucket in buckets), pause_seconds=0.5)

    def restore(self) -> None:
        """Replaces the folders of the stopped nodes with a restore."""
        for node in self.nodes:
            shutil.rmtree(node.folder)
        first = self.nodes[0]
        options = ["--dir", str(first.folder), "--node-listen", first.address, "--settle-ms", "0"]
        result = subprocess.run([first.program, "restore", *options], env=self.bucket.variables, capture_output=True, text=True)
        assert result.returncode == 0, result.stderr

    def kill(self) -> None:
        for process in [*self.nodes, self.frontend, self.follower]:
            process.kill()
