"""Goal: a broken metadata node can be replaced, and a working one only if the cluster keeps its majority.

Method: three nodes and a frontend run on loopback. A script in place of Terraform asks the test to restart a node with its folder.

    test_replacement.py SERVERS_BELOW_THE_FLOOR SERVERS_OF_THE_PREVIOUS_RELEASE FOLDER_OF_CARNAX
"""

import contextlib
import io
import json
import os
import sys
import tempfile
import threading
import time
import unittest
import urllib.request
from pathlib import Path
from unittest import mock

import checks
import upgrade
from background import Background
from commands import INFRA, CommandLine, Failure, run
from harness.ports import free_port
from harness.waiting import wait_for
from plan import Plan

PROGRAMS = Path(sys.argv.pop()).resolve()
PREVIOUS = Path(sys.argv.pop()).resolve()
UNSUPPORTED = Path(sys.argv.pop()).resolve()
NODES = ["1", "2", "3"]
TERRAFORM = """#!/usr/bin/env bash
case $1 in
  output) cat addresses ;;
  plan) sed 's/.*node\\["\\(.\\)"\\].*/\\1/' <<<"$*" >"${3#-out=}" ;;
  show) echo '{"resource_changes": []}' ;;
  apply) cp "$3" planned && mv planned request && while [[ -e request ]]; do sleep 0.1; done ;;
esac
"""


class Replacement(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.output = io.StringIO()
        self.enterContext(contextlib.redirect_stdout(self.output))
        self.enterContext(contextlib.redirect_stderr(self.output))
        self.enterContext(mock.patch.dict(os.environ, {"PATH": f"{self.folder}:{os.environ['PATH']}"}))

        frontend, *self.addresses = [f"127.0.0.1:{free_port()}" for _ in range(4)]
        (self.folder / "addresses").write_text(json.dumps(self.addresses))
        (self.folder / "terraform").write_text(TERRAFORM)
        (self.folder / "terraform").chmod(0o755)
        self.store = {"CARNAX_OBJECT_STORE": f"file://{self.folder}/objects"}
        self.processes = {name: Background(self.folder / name) for name in [*NODES, "frontend"]}
        for process in self.processes.values():
            self.addCleanup(process.kill)
        # Otherwise, each request to a cluster that is down takes 8 s.
        settings = {"CARNAX_LISTEN": frontend, "CARNAX_METADATA": ",".join(self.addresses), "CARNAX_METADATA_DEADLINE_MS": "3000"}
        self.frontend_settings = self.store | settings
        self.start_frontend(PROGRAMS)

        self.carnax = CommandLine(PROGRAMS / "carnax", f"http://{frontend}", {})
        self.target = mock.Mock(start_seconds=120, terraform=mock.Mock(root=self.folder, environment={}))
        self.target.command = lambda *words: " ".join(words)
        self.replaced: list[str] = []
        is_done = threading.Event()
        cloud = threading.Thread(target=self.serve_replacements, args=[is_done])
        cloud.start()
        self.addCleanup(cloud.join)
        self.addCleanup(is_done.set)

    def test_the_broken_node_is_replaced_first_and_no_other_without_it(self) -> None:
        self.start_cluster()
        self.processes["3"].kill()
        while self.addresses[2] in self.working_voters():
            time.sleep(0.2)

        with self.assertRaises(Failure):
            self.replace(["1"], wait_seconds=10)
        self.assertIn(f"lose its majority without node 1: first start or replace {self.addresses[2]}", self.output.getvalue())
        self.replace(NODES)
        self.assertEqual(self.replaced, ["3", "1", "2"])
        wait_for("three working voters", lambda: self.working_voters() == set(self.addresses))

    def test_all_nodes_are_replaced_if_their_first_boots_have_failed(self) -> None:
        plan = Plan({"output_changes": {"outdated_metadata_nodes": {"after": NODES}}})
        self.replace(upgrade.nodes_to_replace(plan, self.carnax), wait_seconds=10)
        self.assertIn("warning: the functions reach no metadata leader", self.output.getvalue())
        self.assertEqual(self.replaced, NODES)
        self.carnax.text("doctor")

    def test_a_cluster_that_is_down_returns_with_its_second_node(self) -> None:
        self.start_cluster()
        for node in NODES:
            self.processes[node].kill()

        environment = {"PATH": f"{PROGRAMS}:{os.environ['PATH']}", "CARNAX_ENDPOINT": self.carnax.endpoint, "CARNAX_REPLACE_WAIT": "0"}
        for node, deadline, result in (("1", "0", "the cluster is still down"), ("2", "120", "it is up to date")):
            script = INFRA / "scripts/replace-metadata-node.sh"
            run(script, node, environment=environment | {"CARNAX_REPLACE_DEADLINE": deadline}, folder=self.folder, shown=True)
            self.assertIn(f"replaced node {node}; {result}", self.output.getvalue())

    def test_a_broken_frontend_says_nothing_about_the_nodes(self) -> None:
        self.start_cluster()
        self.processes["frontend"].kill()
        with self.assertRaisesRegex(Failure, "without the status of the cluster"):
            upgrade.nodes_to_replace(Plan({"output_changes": {"outdated_metadata_nodes": {"after": NODES}}}), self.carnax)
        with self.assertRaises(Failure):
            self.replace(["1"], wait_seconds=0)
        self.assertIn("no status of the cluster, so it may need node 1", self.output.getvalue())
        self.assertEqual(self.replaced, [])

    def test_a_cluster_below_the_floor_is_only_replaced_at_once(self) -> None:
        self.start_cluster(UNSUPPORTED)
        with self.assertRaisesRegex(Failure, "too low for a rolling upgrade: .*; copy the bucket.* up --all-at-once"):
            upgrade.check_rolling_upgrade(self.carnax, self.target)
        with self.assertRaises(Failure):
            self.replace(["1"])
        self.assertIn("failed: feature level too low for a rolling upgrade", self.output.getvalue())
        self.assertEqual(self.replaced, [])

        # `up localstack --all-at-once` starts its nodes in this way.
        self.start_cluster()
        upgrade.check_rolling_upgrade(self.carnax, self.target)
        self.carnax.text("doctor")

    def test_an_unfinished_upgrade_must_be_finished_first(self) -> None:
        self.start_cluster(UNSUPPORTED)
        self.start_cluster(PREVIOUS)
        with self.assertRaisesRegex(Failure, "finish the last upgrade with `carnax cluster upgrade"):
            upgrade.check_rolling_upgrade(self.carnax, self.target)

        def is_raised() -> bool:
            try:
                return bool(self.carnax.json("cluster", "upgrade"))
            except Failure as failure:
                # The wait retries this kind of error, and reports the last one.
                raise OSError(failure) from failure

        wait_for("the feature level of the previous release", is_raised)
        upgrade.check_rolling_upgrade(self.carnax, self.target)
        self.replace(NODES)
        self.assertEqual(self.replaced, NODES)

    def replace(self, nodes: list[str], wait_seconds: int = 120) -> None:
        self.target.start_seconds = wait_seconds
        try:
            upgrade.replace_nodes(nodes, self.addresses, self.carnax, self.target)
        except Failure as failure:
            failure.add_note(self.output.getvalue())
            raise

    def working_voters(self) -> set[str]:
        """Waits for a leader."""
        self.carnax.text("cluster", "settings")
        return upgrade.working_voters(self.carnax.json("cluster", "status")[0]["metadata"])

    def start_cluster(self, programs: Path = PROGRAMS) -> None:
        """Replaces the servers that run other programs."""
        self.start_frontend(programs)
        for node in NODES:
            self.start_node(node, programs)
        checks.wait_for_cluster(self.carnax, self.target)

    def start_frontend(self, programs: Path) -> None:
        self.processes["frontend"].start([programs / "carnax-frontend"], self.frontend_settings)
        url = f"http://{self.frontend_settings['CARNAX_LISTEN']}/healthz"
        wait_for("start of the frontend", lambda: urllib.request.urlopen(url, timeout=10)).close()

    def start_node(self, node: str, programs: Path = PROGRAMS) -> None:
        settings = {"CARNAX_NODE_LISTEN": self.addresses[int(node) - 1], "CARNAX_NODE_HTTP_LISTEN": "127.0.0.1:0", "CARNAX_NODE_DIR": "data"}
        self.processes[node].start([programs / "carnax-metadata-node"], self.store | settings | {"CARNAX_BOOTSTRAP": ",".join(self.addresses)})

    def serve_replacements(self, is_done: threading.Event) -> None:
        request = self.folder / "request"
        while not is_done.wait(0.1):
            if request.exists():
                node = request.read_text().strip()
                self.processes[node].kill()
                self.start_node(node)
                self.replaced.append(node)
                request.unlink()


if __name__ == "__main__":
    unittest.main()
