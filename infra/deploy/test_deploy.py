"""Goal: the command refuses a wrong file, changes no rights by accident, and converges to a changed file. `test_deploy.py FOLDER_OF_CARNAX`

Method: the declarations are applied to a development server. The tutorial and localstack-tests run the whole command.
"""

import os
import socket
import subprocess
import sys
import tempfile
import unittest
import zipfile
from pathlib import Path

import declarations
import manifest
import packages
from background import Background
from commands import INFRA, ROOT, CommandLine, Failure
from on_aws import access_variables, check_account, principal_of

PROGRAMS = Path(sys.argv.pop()).resolve()
EXAMPLE = (Path(__file__).parent / "carnax.toml").read_text()
CALLER, OTHER = "arn:aws:iam::000000000000:role/caller", "arn:aws:iam::000000000000:user/other"

REFUSED = {
    "topic = 1": "unknown entry topic: expected name, topics",
    "name = 'Shop'": "invalid name 'Shop'",
    "topics.a.partitions = '2'": "topics.a.partitions: expected int",
    "topics.a.partitions = true": "topics.a.partitions: expected int",
    "queues.a.topics = 'a'": "queues.a.topics: expected list",
    "queues.a.topics = []": "at least one topic",
    "ingest.a.fifo = true": "missing entry ingest.a.topic",
    "ingest.maintenance.topic = 'a'": "name 'maintenance' already used",
    "ingest.a.topic = 'a'\nwakeups.a.topic = 'a'": "name 'a' already used",
    "ingest.a.topic = 'a'\ningest.a-dead.topic = 'a'": "name 'a-dead' already used",
    "wakeups.'a/b'.topic = 'a'": "invalid name 'a/b'",
    "workers.a = { queue = 'b', code = 'c' }": "unknown queue 'b'",
    "aws.destroy_bucket = true": "destroy_bucket is set by carnax-deploy",
}


class Deploy(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_wrong_entries_are_named(self) -> None:
        for text, reason in REFUSED.items():
            with self.subTest(text), self.assertRaisesRegex(Failure, reason):
                manifest.parse(text)

    def test_each_entry_with_an_undeclared_topic_is_reported(self) -> None:
        tutorial = (ROOT / "docs/tutorials/serverless.md").read_text().partition("```toml")[2].partition("```")[0]
        self.assertEqual([manifest.parse(text).warnings() for text in (EXAMPLE, tutorial)], [[], []])
        for correct, wrong, report in [
            ('topic = "orders"', 'topic = "order"', "'order' (similar to 'orders') in ingest.orders "),
            ('topic = "receipts"', 'topic = "reciepts"', "'reciepts' (similar to 'receipts') in wakeups.audit "),
            ('["orders"]', '["Orders"]', "'Orders' (similar to 'orders') in queues.billing "),
            ('= "failed"', '= "faild"', "'faild' (similar to 'failed') in queues.billing "),
            ('["receipts"]', '["bills"]', "'bills' in workers.billing "),
            ('"prices.*"', '"prices.eu"', 'add [topics."prices.eu"]'),
        ]:
            with self.subTest(wrong):
                [warning] = manifest.parse(EXAMPLE.replace(correct, wrong)).warnings()
                self.assertIn(report, warning)

    def test_warnings_and_missing_programs_come_before_any_other_step(self) -> None:
        (self.folder / "carnax.toml").write_text("topics.orders = {}\nqueues.billing.topics = ['ordres']")
        command = [sys.executable, str(INFRA / "carnax-deploy"), "up", "aws", "--programs", "."]
        result = subprocess.run(command, cwd=self.folder, env={"PATH": str(self.folder)}, capture_output=True, text=True)
        self.assertRegex(result.stderr, r"^warning: undeclared topic 'ordres' .*\nchecking prerequisites\ncarnax-deploy: programs not found .*\n$")

    def test_files_from_windows_are_read(self) -> None:
        file, text = self.folder / "carnax.toml", "# Küche\r\nname = 'shop'\r\n"
        for encoding in ("utf-8-sig", "utf-16"):
            file.write_bytes(text.encode(encoding))
            self.assertEqual(manifest.read(file).name, "shop")
        file.write_bytes(text.encode("cp1252"))
        with self.assertRaisesRegex(Failure, "save it as UTF-8"):
            manifest.read(file)

    def test_only_a_new_deployment_changes_to_iam(self) -> None:
        self.assertEqual(principal_of("arn:aws:sts::000000000000:assumed-role/caller/ada@example.com"), CALLER)
        self.assertEqual(access_variables({}, {"bucket": "b"}, CALLER), {"access": "iam", "iam_admins": [CALLER]})
        self.assertEqual(access_variables({}, {"function_url": "u"}, CALLER), {"access": "open-to-the-network"})
        existing = {"function_url": "u", "access": "iam", "iam_admins": [OTHER]}
        self.assertEqual(access_variables({}, existing, CALLER)["iam_admins"], [CALLER, OTHER])
        self.assertEqual(access_variables({"iam_admins": []}, existing, CALLER)["iam_admins"], [CALLER])

    def test_credentials_of_another_account_are_refused(self) -> None:
        check_account(CALLER, {"function_url_arn": "arn:aws:lambda:us-east-1:000000000000:function:http"})
        with self.assertRaisesRegex(Failure, "account mismatch"):
            check_account(CALLER, {"function_url_arn": "arn:aws:lambda:us-east-1:111111111111:function:http"})

    def test_a_package_has_linked_libraries_and_no_state(self) -> None:
        for name in ("code/worker.mjs", "code/.carnax/state", "code/node_modules/a/index.js", "sdk/index.js"):
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(name)
        (self.folder / "code/node_modules/carnax").symlink_to(self.folder / "sdk")
        (self.folder / "code/loop").symlink_to(self.folder / "code")
        worker = manifest.Worker("queue", str(self.folder / "code"), runtime="nodejs22.x")
        package = Path(packages.worker_variables("a", worker, "arm64", self.folder)["zip"])
        with zipfile.ZipFile(package) as archive:
            self.assertEqual(archive.namelist(), ["node_modules/a/index.js", "node_modules/carnax/index.js", "worker.mjs"])
        first = package.read_bytes()
        os.utime(self.folder / "code/worker.mjs", (0, 0))
        packages.worker_variables("a", worker, "arm64", self.folder)
        self.assertEqual(package.read_bytes(), first)

    def test_the_cluster_follows_a_changed_file_and_keeps_its_data(self) -> None:
        carnax = self.start_server()
        outputs = {
            "worker_principals": {"billing": f"User:{CALLER}"},
            "wakeup_queues": {name: {"url": f"{carnax.endpoint}/000000000000/{name}"} for name in ("audit", "billing")},
        }

        def declare(text: str) -> set[str]:
            declarations.declare(carnax, manifest.parse(text), outputs, self.folder / "declared.json")
            acls = {f"{acl['operation']} {acl['name']}" for acl in carnax.json("acl", "list")}
            topics = [topic["name"] for topic in carnax.json("topic", "list") if not topic["name"].startswith("_")]
            return acls | {f"{topic} wakes {wakeup['name']}" for topic in topics for wakeup in carnax.json("wakeup", "list", topic)}

        kept = {"read billing", "read orders", "read prices.", "orders wakes billing"}
        for _ in range(2):
            self.assertEqual(declare(EXAMPLE), kept | {"write receipts", "receipts wakes audit"})
        carnax.text("queue", "alter", "billing", "--config=lease.ms=12345")

        changed = EXAMPLE.partition("[wakeups")[0].replace('["receipts"]', "[]").replace('["orders"]', '["refunds"]')
        changed = changed.replace("partitions = 4", "partitions = 6").replace('"deliveries.max" = 3', "deliveries.max = 7")
        self.assertEqual(declare(changed), kept | {"read refunds", "refunds wakes billing"})
        config = carnax.json("queue", "describe", "billing")[0]["config"]
        self.assertEqual((config["deliveries.max"], config["lease.ms"]), ("7", "12345"))
        with self.assertRaisesRegex(Failure, "cannot shrink: declared 4, actual 6"):
            declare(EXAMPLE)

        carnax.text("acl", "remove", f"User:{CALLER}", "--operation=Read", "--resource=topic/orders")
        self.assertEqual(declare(""), set())
        self.assertLessEqual({"failed", "orders", "receipts", "refunds"}, {topic["name"] for topic in carnax.json("topic", "list")})

    def start_server(self) -> CommandLine:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            address = f"127.0.0.1:{listener.getsockname()[1]}"
        server, environment = Background(self.folder / "server"), {"AWS_EC2_METADATA_DISABLED": "true"}
        self.addCleanup(server.kill)
        server.start([PROGRAMS / "carnax", "dev"], environment | {"CARNAX_LISTEN": address, "CARNAX_KAFKA_LISTEN": "127.0.0.1:0"})
        carnax = CommandLine(PROGRAMS / "carnax", f"http://{address}", environment)
        carnax.text("topic", "list", "--connect-timeout=60")
        return carnax


if __name__ == "__main__":
    # Background does not wait for its process.
    unittest.main(warnings="ignore")
