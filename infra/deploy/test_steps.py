"""Goal: the steps that call other programs give them the right arguments, and handle their failures.

Method: shell scripts in place of `aws`, `terraform` and Python record their calls. They work in the folder of the test.
"""

import contextlib
import dataclasses
import io
import json
import os
import signal
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import checks
import packages
import removal
from commands import Failure
from manifest import Manifest
from on_aws import PACKAGE_BYTES_MAX, OnAws
from plan import Plan
from programs import THIS_ARCHITECTURE, Programs
from record import Record
from state import State
from target import Options


class Steps(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.dict(os.environ, {"PATH": f"{self.folder}:{os.environ['PATH']}"}, clear=True))
        self.progress = self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        for name in ("aws", "terraform"):
            self.script(name, "exit 1")
        declared = Manifest(aws={"region": "eu-central-1", "bucket": "shop"})
        self.target = OnAws(self.folder / "aws-deployment", declared, Options(True, 0, 0, None, None))
        self.target.terraform.root.mkdir(parents=True)

    def script(self, name: str, body: str) -> None:
        (self.folder / name).write_text(f'#!/usr/bin/env bash\ncd "{self.folder}"\necho "$@" >>{name}.calls\n{body}\n')
        (self.folder / name).chmod(0o755)

    def calls(self, name: str) -> list[str]:
        file = self.folder / f"{name}.calls"
        return file.read_text().splitlines() if file.exists() else []

    def test_a_worker_that_cannot_start_fails_the_deployment(self) -> None:
        # The arguments are: lambda invoke --function-name NAME --payload FILE --cli-read-timeout SECONDS RESPONSE.
        self.script(
            "aws",
            """cat "${6#fileb://}" >"$4.event"
            if [[ $4 == broken ]]; then echo Runtime.ImportModuleError >"$9"; echo '{"FunctionError": "Unhandled"}'; else echo '{}' | tee "$9"; fi""",
        )
        checks.workers(self.target, {"billing": "working"})
        self.assertEqual(json.loads((self.folder / "working.event").read_text()), {"Records": []})
        with self.assertRaisesRegex(Failure, "the function broken failed: Runtime.ImportModuleError"):
            checks.workers(self.target, {"billing": "working", "mail": "broken"})

    def test_calls_of_sqs_name_the_endpoint_of_the_environment(self) -> None:
        self.script("aws", "")
        os.environ["AWS_ENDPOINT_URL"] = "http://127.0.0.1:1"
        self.target.aws("sqs", "list-queues")
        self.assertEqual(self.calls("aws"), ["sqs list-queues --output json --endpoint-url http://127.0.0.1:1"])

    def test_a_package_that_lambda_would_refuse_changes_nothing(self) -> None:
        package = self.folder / "worker.zip"
        package.touch()
        os.truncate(package, PACKAGE_BYTES_MAX + 1)
        with self.assertRaisesRegex(Failure, "package of the worker mail too large: 52428801 bytes, limit 52428800"):
            self.target.check_packages(Programs(self.folder, THIS_ARCHITECTURE), {"mail": {"zip": str(package)}})
        self.assertEqual(self.calls("terraform") + self.calls("aws"), [])

    def test_one_confirmed_plan_replaces_all_outdated_nodes_and_the_functions(self) -> None:
        def plan(*arguments: str) -> Plan:
            change = {"actions": ["delete", "create"], "before": {"instance_type": "t4g.small"}, "after": {}}
            replaced = [argument.removeprefix("-replace=") for argument in arguments]
            changes = [{"address": each, "type": "aws_instance", "action_reason": "replace_by_request", "change": change} for each in replaced]
            return Plan({"resource_changes": changes, "output_changes": {"outdated_metadata_nodes": {"after": ["1", "3"]}}})

        self.script("aws", """echo '{"Contents": ["SHA256SUMS"]}' """)
        target = self.target
        target.options = dataclasses.replace(target.options, is_confirmed=False, replaces_all_at_once=True)
        target.terraform = mock.Mock(plan=mock.Mock(side_effect=plan), add_package=lambda name, _: name)
        target.record = Record(None, lambda _: None)
        vars(target).update(caller="arn:aws:iam::000000000000:role/caller", state_bucket=mock.Mock())
        programs = mock.Mock(version=lambda: "1")

        with mock.patch("builtins.input", return_value="no"), self.assertRaisesRegex(Failure, "not confirmed"):
            target.apply(programs, {"workers": {}})
        self.assertIn("the metadata nodes 1, 3 are replaced at once", self.progress.getvalue())
        target.terraform.apply_plan.assert_not_called()

        with mock.patch("builtins.input", return_value="yes"):
            target.apply(programs, {"workers": {}})
        target.terraform.plan.assert_called_with(*(f'-replace=module.metadata_cluster.aws_instance.node["{node}"]' for node in "13"))
        target.terraform.apply_plan.assert_called_once()

    def test_requirements_are_resolved_by_the_python_of_the_runtime(self) -> None:
        self.script("python3.99", '[[ $3 != install ]] || mkdir -p "$6"')
        requirements = self.folder / "requirements.txt"
        requirements.write_text("tomli; python_version > '3.98'\r\n", "utf-16")
        # Without the script, this process would run the real pip.
        with mock.patch.object(sys, "executable", "false"):
            folders = {packages.install_libraries(requirements, "3.99", "arm64", self.folder) for _ in range(2)}
        [installation] = [call for call in self.calls("python3.99") if call.startswith("-m pip install")]
        self.assertIn(f"-r {requirements}", installation)
        self.assertEqual([folder.is_dir() for folder in folders], [True])

        self.script("python3.99", "echo No module named pip; exit 1")
        for version in ("3.98", "3.99"):
            self.assertEqual(packages.interpreter_for(version), sys.executable)
            self.assertIn(f"warning: python{version} with pip not found", self.progress.getvalue())

    def test_an_interrupted_removal_later_deletes_only_the_snapshots_that_it_has_made(self) -> None:
        kinds = {"aws_ebs_volume": "vol-1", "aws_s3_bucket": "shop"}
        resources = [{"mode": "managed", "type": kind, "instances": [{"attributes": {"id": name}}]} for kind, name in kinds.items()]
        records = [""]
        (self.folder / "snapshots").write_text('{"SnapshotId": "backup"}')
        # The first `destroy` deletes the volume with a final snapshot, and then fails. `delete-snapshot` prints nothing.
        self.script(
            "terraform",
            """if [[ $1 == destroy && ! -e failed ]]; then touch failed; echo ', {"SnapshotId": "final"}' >>snapshots; exit 1; fi""",
        )
        self.script("aws", """[[ $2 != describe-snapshots ]] || echo "{\\"Snapshots\\": [$(cat snapshots)]}" """)
        with self.assertRaisesRegex(Failure, "`terraform destroy"):
            removal.destroy(self.target.terraform, State({"resources": resources}), Record(None, records.append), self.target.aws)
        removal.destroy(self.target.terraform, State({}), Record(records[-1], records.append), self.target.aws)
        self.assertEqual([call.split()[3] for call in self.calls("aws") if "delete-snapshot" in call], ["final"])
        self.assertEqual([call.split()[1] for call in self.calls("terraform") if "apply" in call], ["-target=module.storage.aws_s3_bucket.log"])

    def test_an_interrupted_apply_waits_for_terraform_and_says_so(self) -> None:
        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        # The output is larger than a pipe, so the signal arrives while it is being read.
        self.script("terraform", "trap : INT; seq 200000; (kill -INT $PPID; sleep 3); echo stopping; touch saved")
        with self.assertRaises(KeyboardInterrupt):
            self.target.terraform.run_counting("apply")
        self.assertTrue((self.folder / "saved").exists())
        self.assertIn("waiting for terraform to stop", self.progress.getvalue())

    def test_terraform_gets_one_signal_and_outlasts_a_closed_terminal(self) -> None:
        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        first = "trap 'echo signal >>events' INT; seq 30000; (kill $PPID; sleep 3)"
        self.script("terraform", f"{first}; kill -INT $PPID; seq 30000 && echo saved >>events")
        with mock.patch("builtins.print", side_effect=BrokenPipeError), self.assertRaises(KeyboardInterrupt):
            self.target.terraform.apply_plan()
        self.assertEqual((self.folder / "events").read_text().split(), ["signal", "saved"])


if __name__ == "__main__":
    unittest.main()
