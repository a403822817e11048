"""Goal: after a change of any variable, a plan stops no metadata node, and reports each setting that it does not apply. The state of the last release
keeps its resources.

Method: only the real provider knows which changes replace a resource, so a cluster is applied to moto, an emulator of AWS, on loopback. Each plan
also replaces node 1, which shows what the other nodes lack. It takes several minutes.
"""

import contextlib
import json
import logging
import os
import re
import shutil
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import botocore.session
from moto.server import ThreadedMotoServer

import check_plan
from models import Json

INFRA = Path(__file__).resolve().parent.parent
NODE = 'module.metadata_cluster.aws_instance.node["{}"]'
SCHEDULE = 'module.frontend_lambda.aws_cloudwatch_event_rule.schedule["maintenance"]'
BUCKET = "module.storage.aws_s3_bucket.log"
BUCKET_POLICY = "module.storage.aws_s3_bucket_policy.log[0]"
DEADLINE_SECONDS = 1200

# By folder. moto stores neither the policy of a dead-letter queue nor the network of a zone.
OVERRIDES = {
    "environments/aws": """
        provider "aws" {
          access_key                  = "test"
          secret_key                  = "test"
          skip_credentials_validation = true
          skip_metadata_api_check     = true
          s3_use_path_style           = true
        }
    """,
    "modules/queues": """
        resource "aws_sqs_queue" "dead_letter" {
          redrive_allow_policy = null
        }
    """,
    "modules/metadata-cluster": """
        resource "aws_route53_zone" "private" {
          lifecycle { ignore_changes = [vpc] }
        }
    """,
}

# moto has no Instance Connect endpoints.
BASE = {"region": "us-east-1", "bucket": "test", "carnax_version": "1", "lambda_zip": "first.zip", "operator_access": False, "public_url": True}


@dataclass(frozen=True)
class Change:
    value: Json
    # The checks that warn, except that of outdated nodes.
    warnings: set[str] = field(default_factory=set)
    is_refused: bool = False
    # Other variables that the value needs.
    together: dict[str, Json] = field(default_factory=dict)


NO_EFFECT = {"variables_have_an_effect"}
TOKEN = {
    "parameter_arn": "arn:aws:ssm:us-east-1:000000000000:parameter/token",
    "extension_layer_arn": "arn:aws:lambda:us-east-1:000000000000:layer:extension:1",
}
PYTHON_WORKER = {"zip": "first.zip", "queue": "mail", "runtime": "python3.14"}
ADMINS = ["arn:aws:iam::000000000000:role/operators"]
CHANGES = {
    "access": Change("iam", together={"iam_admins": ADMINS}),
    "alarm_email": Change("operators@example.com"),
    "architecture": Change("x86_64"),
    "bucket": Change("other", is_refused=True),
    "callers": Change(["arn:aws:iam::000000000000:role/web"]),
    "carnax_version": Change("2"),
    "cidr": Change("10.70.0.0/16", is_refused=True),
    "client_cidrs": Change(["10.1.0.0/16"], NO_EFFECT),
    "cors_origins": Change(["https://app.example.com"]),
    "destroy_bucket": Change(True),
    "feature_level_max": Change(16),
    "frontend_instance_type": Change("m7g.large", NO_EFFECT),
    "frontend_plaintext": Change(True, NO_EFFECT),
    "frontend_service": Change(True, together={"frontend_plaintext": True}),
    "frontend_size_max": Change(9, NO_EFFECT),
    "frontend_size_min": Change(3, NO_EFFECT),
    "frontend_tls": Change({"certificate_arn": "arn:aws:acm:us-east-1:000000000000:certificate/1", "host": "carnax.example.com"}, NO_EFFECT),
    "function_settings": Change({"CARNAX_LOG": "debug"}),
    "functions": Change({"http": {"memory_mib": 2048, "concurrency_max": 50, "settings": {"CARNAX_LOG": "debug"}}}),
    "glue_database": Change("shop"),
    "glue_keyed": Change(True, NO_EFFECT),
    "glue_prefixes": Change(["orders"], NO_EFFECT),
    "iam_admins": Change(ADMINS, NO_EFFECT),
    "identity_provider_cidrs": Change(["192.0.2.0/24"]),
    "kms_key_arn": Change("arn:aws:kms:us-east-1:000000000000:key/1", {"stored_data_has_the_key"}),
    "lambda_zip": Change("second.zip"),
    "log_retention_days": Change(7),
    "low_latency": Change(True),
    "machine_logs": Change(True),
    "metadata_instance_type": Change("m7g.large"),
    "metadata_volume_gib": Change(40),
    "name": Change("other", is_refused=True),
    # The value is the default network of the emulator.
    "network": Change(None, is_refused=True),
    "operator_access": Change(True),
    "public_url": Change(False),
    "public_url_invoke_mode": Change("RESPONSE_STREAM"),
    "queues": Change({"orders": {"fifo": True, "topic": "orders"}}),
    "region": Change("eu-west-1", is_refused=True),
    "table_writers": Change(ADMINS),
    "wakeup_queues": Change(["grown"]),
    "workers": Change({"count": {"zip": "first.zip", "queue": "work", "token": TOKEN}, "mail": PYTHON_WORKER}),
    "zones": Change(["us-east-1b", "us-east-1c", "us-east-1d"], NO_EFFECT),
}


class Refused(Exception):
    """Terraform has failed."""


@dataclass(frozen=True)
class Workspace:
    """A copy of the templates, with a state on the emulator."""

    folder: Path
    endpoint: str

    @property
    def root(self) -> Path:
        return self.folder / "environments/aws"

    def use_release(self) -> None:
        release = (INFRA.parent / "testing/released/releases.txt").read_text().splitlines()[-1].split()[0]
        archive = subprocess.check_output(["git", "archive", release, "modules", "environments"], cwd=INFRA)
        subprocess.run(["tar", "--extract", "--directory", self.folder], input=archive, check=True)
        for folder, text in OVERRIDES.items():
            (self.folder / folder / "emulator_override.tf").write_text(text)
        for name in ("first", "second"):
            with zipfile.ZipFile(self.root / f"{name}.zip", "w") as package:
                package.writestr("bootstrap", name)
        self.initialize()

    def use_current(self) -> None:
        for file in self.folder.glob("*/*/*.tf"):
            if file.name != "emulator_override.tf":
                file.unlink()
        for part in ("modules", "environments"):
            shutil.copytree(INFRA / part, self.folder / part, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".*", "*.tfstate*", "*.tfvars*"))
        self.initialize()

    def initialize(self) -> None:
        """Omits the alarms: the provider calls CloudWatch in CBOR, which moto lacks. The tests on LocalStack have them."""
        for file in list(self.folder.glob("modules/*/*.tf")):
            if alarms := re.findall(r'^(resource "aws_cloudwatch_metric_alarm" .*)\n +(count|for_each)', file.read_text(), re.MULTILINE):
                blocks = [f"{head}\n{argument} = {0 if argument == 'count' else {}}\n}}\n" for head, argument in alarms]
                file.with_name(f"{file.stem}_override.tf").write_text("".join(blocks))
        self.terraform("init", "-upgrade")

    def client(self, service: str) -> Any:
        session = botocore.session.Session()
        return session.create_client(service, "us-east-1", endpoint_url=self.endpoint, aws_access_key_id="test", aws_secret_access_key="test")

    def tag_bucket(self, plan: Json) -> None:
        """moto drops the tags that the provider sends with a new bucket. Each later plan would update the bucket, and with it the policy."""
        bucket = changes_of(plan)[BUCKET]["after"]
        tags = [{"Key": key, "Value": value} for key, value in bucket["tags_all"].items()]
        self.client("s3").put_bucket_tagging(Bucket=bucket["bucket"], Tagging={"TagSet": tags})

    def default_network(self) -> Json:
        subnets = self.client("ec2").describe_subnets(Filters=[{"Name": "default-for-az", "Values": ["true"]}])["Subnets"][:3]
        return {"vpc_id": subnets[0]["VpcId"], "subnet_ids": [subnet["SubnetId"] for subnet in subnets]}

    def plan(self, changed: dict[str, Json], *arguments: str) -> Json:
        (self.root / "terraform.tfvars.json").write_text(json.dumps(BASE | changed))
        self.terraform("plan", "-out=plan", *arguments)
        return json.loads(self.terraform("show", "-json", "plan"))

    def terraform(self, *arguments: str) -> str:
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "TF_VAR_"))}
        environment |= {"AWS_ENDPOINT_URL": self.endpoint, "AWS_CONFIG_FILE": os.devnull, "AWS_EC2_METADATA_DISABLED": "true"}
        environment |= {"CHECKPOINT_DISABLE": "1", "TF_CLI_ARGS": "-no-color", "TF_INPUT": "0"}
        if arguments[0] != "init":
            # The client of S3 Control puts the account before the host of the endpoint.
            environment |= {"HTTP_PROXY": self.endpoint, "NO_PROXY": "", "no_proxy": ""}
        result = subprocess.run(["terraform", *arguments], cwd=self.root, env=environment, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
        if result.returncode != 0:
            raise Refused(result.stderr)
        return result.stdout


def changes_of(plan: Json) -> dict[str, Json]:
    return {resource["address"]: resource["change"] for resource in plan["resource_changes"] if resource["mode"] == "managed"}


def warnings_of(plan: Json) -> set[str]:
    return {check["address"]["name"] for check in plan.get("checks", []) if check["address"]["kind"] == "check" and check["status"] != "pass"}


def unsafe_changes(plan: Json) -> list[str]:
    """The resources for which replace-metadata-node.sh refuses to replace node 1."""
    command = ["jq", "-r", "--arg", "node", "1", "-f", str(INFRA / "scripts/unsafe-changes.jq")]
    return subprocess.check_output(command, input=json.dumps(plan), text=True).split()


def check_release(workspace: Workspace) -> None:
    """Applies the last release, and upgrades it as the manual describes."""
    workspace.use_release()
    first = workspace.plan({})
    workspace.terraform("apply", "plan")
    workspace.tag_bucket(first)

    workspace.use_current()
    upgrade = workspace.plan({"carnax_version": "0"})
    for address, change in changes_of(upgrade).items():
        assert "delete" not in change["actions"], f"the upgrade deletes {address}"
        assert ".aws_s3_bucket_policy." not in address or change["actions"] == ["no-op"], "the upgrade changes the policy of the bucket"
        assert ".aws_instance." not in address or change["actions"] == ["no-op"], f"the upgrade changes {address}"
    assert warnings_of(upgrade) == {"nodes_are_current"}, warnings_of(upgrade)

    replacement = workspace.plan({}, *(f"-replace={NODE.format(node)}" for node in (1, 2, 3)))
    assert NODE.format(2) in unsafe_changes(replacement), "the script would replace all nodes"
    workspace.terraform("apply", "plan")
    # Later plans skip the refresh, which is slow.
    workspace.terraform("apply", "-refresh-only", "-auto-approve")
    settled = workspace.plan({}, "-refresh=false")
    assert not warnings_of(settled), warnings_of(settled)
    # All values are known now, also those with ids and ARNs.
    assert not (violations := check_plan.check(settled).violations), violations

    # A module without `ignore_changes` would plan this.
    for node in (1, 2):
        changes_of(settled)[NODE.format(node)]["after"]["instance_type"] = "m7g.large"
    assert unsafe_changes(settled) == [NODE.format(2)], "the script would stop another node"


def check_order_of_removal(workspace: Workspace) -> None:
    """Terraform deletes a resource before its dependencies, and waits for network interfaces when it deletes their security group."""
    state = json.loads((workspace.root / "terraform.tfstate").read_text())
    instances = {resource["type"]: resource["instances"] for resource in state["resources"] if resource.get("module") == "module.frontend_lambda"}
    [group] = instances["aws_security_group"]
    assert {f"module.frontend_lambda.{kind}.function" for kind in ("aws_iam_role", "aws_iam_role_policy")} <= set(group["dependencies"])
    for function in instances["aws_lambda_function"]:
        assert group["attributes"]["id"] in function["attributes"]["vpc_config"][0]["security_group_ids"], function["index_key"]


def check_order_of_permissions(workspace: Workspace) -> None:
    """The provider adds permissions of its own while it creates a public URL, and Lambda refuses concurrent changes."""
    state = json.loads((workspace.root / "terraform.tfstate").read_text())
    permissions = [each for resource in state["resources"] if resource["type"] == "aws_lambda_permission" for each in resource["instances"]]
    public = [each["dependencies"] for each in permissions if each["attributes"]["principal"] == "*"]
    assert len(public) == 2 and all("module.frontend_lambda.aws_lambda_function_url.tokens" in each for each in public), public


def check_variable(workspace: Workspace, name: str, change: Change, unchanged: dict[str, Json]) -> None:
    value = workspace.default_network() if name == "network" else change.value
    try:
        plan = workspace.plan({name: value} | change.together, "-refresh=false", f"-replace={NODE.format(1)}")
    except Refused as error:
        assert change.is_refused and f"The variable {name} cannot change" in str(error), error
        return
    assert not change.is_refused, "the plan is not refused"
    changes = changes_of(plan)
    assert all(changes[NODE.format(node)]["actions"] == ["no-op"] for node in (2, 3)), "the plan changes other nodes"
    assert not unsafe_changes(plan), unsafe_changes(plan)
    assert changes[SCHEDULE]["actions"] == ["no-op"], "the plan changes the schedule of maintenance"
    assert change.warnings or changes != unchanged, "the variable has no effect"

    node = changes[NODE.format(1)]
    is_outdated = any(node["before"][attribute] != node["after"].get(attribute) for attribute in ("ami", "instance_type", "user_data"))
    assert warnings_of(plan) == change.warnings | ({"nodes_are_current"} if is_outdated else set()), warnings_of(plan)
    assert plan["output_changes"]["outdated_metadata_nodes"]["after"] == (["2", "3"] if is_outdated else [])
    assert not (violations := check_plan.check(plan).violations), violations


def check_variables(workspace: Workspace) -> None:
    declared = re.findall(r'^variable "(\w+)"', (INFRA / "environments/aws/variables.tf").read_text(), re.MULTILINE)
    assert set(declared) == CHANGES.keys(), f"variables without a change, or the reverse: {set(declared) ^ CHANGES.keys()}"
    unchanged = changes_of(workspace.plan({}, "-refresh=false", f"-replace={NODE.format(1)}"))
    for name in sys.argv[1:] or CHANGES:
        print(f"changing {name}", flush=True)
        check_variable(workspace, name, CHANGES[name], unchanged)
    shrunk = unsafe_changes(workspace.plan({"metadata_volume_gib": 10}, "-refresh=false"))
    assert len(shrunk) == 3, f"the script would shrink volumes: {shrunk}"


def check_glue(workspace: Workspace) -> None:
    """Turning it on creates only its own resources and restricts the bucket, and turning it off undoes exactly that."""

    def apply(variables: dict[str, Json]) -> set[str]:
        """Returns the resources that it creates or deletes."""
        plan = workspace.plan(variables, "-refresh=false")
        assert not (violations := check_plan.check(plan).violations), violations
        assert changes_of(plan)[BUCKET_POLICY]["actions"] == ["update"] and not warnings_of(plan)
        workspace.terraform("apply", "plan")
        return {address for address, change in changes_of(plan).items() if {"create", "delete"} & set(change["actions"])}

    added = apply({"glue_database": "shop"})
    assert all("glue" in address for address in added) and "module.network.aws_vpc_endpoint.glue[0]" in added, added
    # Terraform deletes a resource before its dependencies, so the policy does not deny the removal of the tables' files.
    state = json.loads((workspace.root / "terraform.tfstate").read_text())
    [[policy]] = [resource["instances"] for resource in state["resources"] if resource["type"] == "aws_s3_bucket_policy"]
    assert "ProtectTables" in policy["attributes"]["policy"] and BUCKET in policy["dependencies"], policy
    assert apply({}) == added


def check_rights(workspace: Workspace) -> None:
    """The rights of a worker and of an application exist exactly while they are declared."""
    iam = workspace.client("iam")
    statement = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}
    policy = iam.create_policy(PolicyName="own", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))["Policy"]["Arn"]
    table = "arn:aws:dynamodb:us-east-1:000000000000:table/bills"
    caller = "arn:aws:iam::000000000000:role/teams/web"

    def apply(variables: dict[str, Json]) -> set[str]:
        """Returns the names that occur in the policies afterwards."""
        workspace.plan(variables, "-refresh=false")
        workspace.terraform("apply", "plan")
        repeated = changes_of(workspace.plan(variables, "-refresh=false"))
        # moto returns the redrive policy of a queue in another layout.
        changed = {address for address, change in repeated.items() if change["actions"] != ["no-op"] and ".aws_sqs_queue." not in address}
        assert not changed, changed

        role = {"RoleName": "carnax-worker-mail"}
        documents = [iam.get_role_policy(**role, PolicyName=name) for name in iam.list_role_policies(**role)["PolicyNames"]]
        documents += [iam.list_attached_role_policies(**role), workspace.client("lambda").get_policy(FunctionName="carnax-http")]
        return {name for name in (table, policy, caller, "DenyDirectInvocations") if name in str(documents)}

    # Lambda reports an error instead of an empty policy.
    base: dict[str, Json] = {"workers": {"mail": PYTHON_WORKER}, "callers": ADMINS}
    worker = PYTHON_WORKER | {"allow": [{"actions": ["dynamodb:PutItem"], "resources": [table]}], "policies": [policy]}
    assert apply({"workers": {"mail": worker}, "callers": [*ADMINS, caller]}) == {table, policy, caller, "DenyDirectInvocations"}
    assert apply(base) == set()


@contextlib.contextmanager
def emulator() -> Iterator[str]:
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    try:
        yield "http://{}:{}".format(*server.get_host_and_port())
    finally:
        server.stop()


def main() -> None:
    with emulator() as endpoint, tempfile.TemporaryDirectory() as folder:
        workspace = Workspace(Path(folder), endpoint)
        check_release(workspace)
        check_order_of_removal(workspace)
        check_order_of_permissions(workspace)
        check_variables(workspace)
        check_glue(workspace)
        check_rights(workspace)
    print("changes: all plans are safe")


if __name__ == "__main__":
    main()
