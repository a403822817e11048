"""Goal: two deployments on AWS never touch each other, and no message or right is lost or left over, whichever checkout runs the command.

Method: `carnax-deploy up aws` runs with Terraform and the AWS command line against LocalStack. The functions and the metadata nodes are the real
programs, and callers have only the rights of their IAM roles. The deployment `shop` starts with the command and the templates of 0.5, whose
state is local, and with the servers of the previous release.

    PYTHONPATH=testing:infra/deploy python3 testing/deployments/main.py OLD_SERVERS PROGRAMS [FOLDER PHASE…]

TF_CLI_CONFIG_FILE must name the mirror of both providers that .ci/install.sh makes.
With a folder, the servers keep running for later phases, until the phase `stop`.
"""

import json
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from commands import CommandLine, Failure, Json
from state import State

from checkouts import Checkouts
from cloud import Cloud
from harness.waiting import wait_for

STATE_BUCKET = "carnax-state-000000000000-us-east-1"
WORKER_ROLE = "arn:aws:iam::000000000000:role/shop-worker-billing"
SHOP = """
    topics = { orders = {}, receipts = {}, prices = {} }
    ingest.orders = { topic = "orders" }
    queues.billing = { topics = ["orders"] }
    workers.billing = { queue = "billing", code = "../worker-billing.zip", runtime = "python3.13", reads = ["prices"], writes = ["receipts"] }
    wakeups.audit = { topic = "prices" }
"""
OF_WORKER = {"read billing", "read orders", "write receipts", "orders wakes billing"}
OF_OPERATOR = {"read private", "prices wakes own"}


class Scenario:
    release: str | None = "2e987da"
    phases = ["old", "refusals", "interruption", "stopped_node", "upgrade", "messages", "lock", "removed_rights", "removal"]

    def __init__(self, cloud: Cloud, checkouts: Checkouts) -> None:
        self.cloud, self.checkouts, self.run, self.write = cloud, checkouts, checkouts.run, checkouts.write

    def old(self) -> None:
        """The command of 0.5 deploys the shop, and an operator adds an ACL and a wake-up."""
        self.write("a/carnax.toml", "shop", SHOP)
        (self.cloud.folder / "a/.carnax/aws-shop").rename(self.cloud.folder / "a/.carnax/aws")
        self.run("up", "a/carnax.toml", version="old")
        self.order(1)
        own = self.cloud["sqs"].create_queue(QueueName="own")["QueueUrl"]
        self.carnax("shop").text("acl", "add", f"User:{WORKER_ROLE}", "--operation=Read", "--resource=topic/private")
        self.carnax("shop").text("wakeup", "put", "prices", "own", f"--queue={own}")
        self.cloud["sqs"].send_message(QueueUrl=self.queue("shop-orders-dead"), MessageBody="dead")
        shutil.copy(self.cloud.folder / "a/.carnax/aws/environments/aws/terraform.tfstate", self.cloud.folder / "old.tfstate")

    def refusals(self) -> None:
        """Other files and checkouts do not reach the shop, and a refused run creates nothing."""
        before = self.inventory()
        self.write("a/staging.toml", "staging")
        assert "no deployment named staging" in self.run("down", "a/staging.toml")
        self.write("a/copy.toml", "shop", bucket="staging")
        assert "has the bucket shop-log" in self.run("down", "a/copy.toml", fails=True)
        self.write("b/carnax.toml", "shop", SHOP)
        assert "the bucket shop-log exists" in self.run("up", "b/carnax.toml", fails=True)
        self.write("a/staging.toml", "staging", "topics.a.config.retention.ms = 'week'")
        assert "invalid declaration" in self.run("up", "a/staging.toml", fails=True)
        assert self.inventory() == before

    def interruption(self) -> None:
        """Ctrl-C stops the first apply of staging, and the other checkout completes it."""
        for checkout in "ab":
            self.write(f"{checkout}/staging.toml", "staging", "topics.drafts = {}")

        def in_the_middle(output: str) -> int | None:
            return signal.SIGINT if output.partition("applying the Terraform modules")[2].count("Creation complete") > 10 else None

        assert "interrupted" in self.run("up", "a/staging.toml", fails=True, until=in_the_middle)
        self.run("up", "b/staging.toml")
        assert self.topics("staging") == {"drafts"} and self.topics("shop") == {"orders", "receipts", "prices"}

    def stopped_node(self) -> None:
        """`up` continues a replacement that has only stopped the outdated instance."""
        instance = self.state("staging").outputs()["metadata_instances"]["2"]
        self.cloud["ec2"].create_tags(Resources=[instance], Tags=[{"Key": "Configuration", "Value": "outdated"}])
        self.cloud["ec2"].stop_instances(InstanceIds=[instance])
        assert f"starting stopped metadata nodes: {instance}" in self.run("up", "b/staging.toml")
        assert self.state("staging").outputs()["metadata_instances"]["2"] != instance and self.topics("staging") == {"drafts"}

    def upgrade(self) -> None:
        """The first checkout adopts the state and replaces a node. The other replaces the rest, and only then the functions."""
        staging, code, boots = self.state("staging"), self.code(), []
        self.checkouts.on_boot = lambda node: boots.append((node, self.code()))
        output = self.run("up", "a/carnax.toml", fails=True, until=lambda output: signal.SIGTERM if "replacing metadata node 2" in output else None)
        assert "carnax-deploy: interrupted" in output, output[-2000:]
        self.order(2)
        assert "carnax cluster upgrade" in self.run("up", "b/carnax.toml")
        assert boots == [(f"shop-metadata-{node}", code) for node in "123"] and self.code() != code, boots

        old, new = State.parse((self.cloud.folder / "old.tfstate").read_text(), "old"), self.state("shop")
        kinds = {resource["type"] for resource in old.document["resources"]}
        replaced = {kind for kind in kinds if {each["id"] for each in old.resources(kind)} - {each["id"] for each in new.resources(kind)}}
        assert replaced == {"aws_instance", "aws_volume_attachment", "aws_lambda_permission", "aws_cloudwatch_metric_alarm"}, replaced
        # Some resources would get the same id again.
        logs = [log.read_text() for log in sorted(self.cloud.folder.glob("*.log"))]
        lines = [line for log in logs if "deploying shop" in log for line in log.splitlines()]
        # LocalStack does not store the condition of the new public permission, so each apply replaces it.
        deleted = [line for line in lines if ": Destroying..." in line and "invoke_through_url" not in line and "metric_alarm" not in line]
        assert len(deleted) == 7 and "public_invoke" in deleted[-1], deleted
        assert any("invoke_through_url" in line and "Creation complete" in line for line in lines[: lines.index(deleted[-1])])
        assert self.carnax("shop").json("cluster", "upgrade")[0]["raised"]
        self.order(3)
        assert self.rights() == OF_WORKER | OF_OPERATOR | {"read prices", "prices wakes audit"}
        assert self.state("staging") == staging

    def messages(self) -> None:
        """A queue with a delayed message and a dead letter is not replaced."""
        sqs, before = self.cloud["sqs"], self.state("shop")
        sqs.send_message(QueueUrl=self.queue("shop-orders"), MessageBody="0", DelaySeconds=900)
        self.write("a/carnax.toml", "shop", SHOP.replace('topic = "orders"', 'topic = "orders", fifo = true'))
        output = self.run("up", "a/carnax.toml", fails=True)
        assert "shop-orders: 1 delayed" in output and "shop-orders-dead: 1 waiting" in output and self.state("shop") == before
        assert sqs.receive_message(QueueUrl=self.queue("shop-orders-dead"))["Messages"][0]["Body"] == "dead"
        sqs.purge_queue(QueueUrl=self.queue("shop-orders"))

    def lock(self) -> None:
        """The lock of a killed run stops the other checkout until it is removed."""

        def once_locked(_: str) -> int | None:
            return signal.SIGKILL if self.cloud["s3"].list_objects_v2(Bucket=STATE_BUCKET, Prefix="staging/lock.json")["KeyCount"] else None

        self.run("up", "a/staging.toml", fails=True, until=once_locked)
        for command in ("up", "down"):
            assert "the deployment staging is locked by" in self.run(command, "b/staging.toml", fails=True)
        self.run("unlock", "b/staging.toml")

    def removed_rights(self) -> None:
        """A fresh checkout removes a right and a wake-up that the command of 0.5 has made, and keeps those of the operator."""
        assert self.can_read(WORKER_ROLE, "prices")
        self.write("c/carnax.toml", "shop", SHOP.replace('reads = ["prices"], ', "").partition("wakeups.audit")[0])
        assert "--resource topic/private" in self.run("up", "c/carnax.toml")
        assert self.rights() == OF_WORKER | OF_OPERATOR
        wait_for("the refusal of the worker", lambda: not self.can_read(WORKER_ROLE, "prices"))

    def removal(self) -> None:
        """Each `down` removes all of its deployment, and nothing else."""
        shop = {name for name in self.inventory() if "staging" not in name}
        self.run("down", "a/staging.toml")
        assert self.inventory() == shop, self.inventory() ^ shop
        self.order(4)
        assert "the deployment lacks audit of this file" in self.run("check", "b/carnax.toml", fails=True)
        self.run("check", "c/carnax.toml")
        self.run("down", "a/carnax.toml", fails=True, until=lambda output: signal.SIGTERM if output.count("Destruction complete") > 60 else None)
        self.run("down", "b/carnax.toml")
        assert self.inventory() == {STATE_BUCKET, "own"}, self.inventory()

    def stop(self) -> None:
        """Stops the servers."""
        self.cloud.stop()

    def order(self, number: int) -> None:
        """Each message so far has passed through the topic and the worker once."""
        self.cloud["sqs"].send_message(QueueUrl=self.queue("shop-orders"), MessageBody=str(number))
        expected = [str(each + 1) for each in range(number)]
        wait_for("the receipts", lambda: self.carnax("shop").text("consume", "receipts", "--from=earliest").split() == expected, 300)

    def carnax(self, name: str, **credentials: str) -> CommandLine:
        url = self.cloud["lambda"].get_function_url_config(FunctionName=f"{name}-http")["FunctionUrl"]
        return CommandLine(self.cloud.folder / "new/carnax", url, self.cloud.variables | credentials)

    def can_read(self, role: str, topic: str) -> bool:
        key = self.cloud["sts"].assume_role(RoleArn=role, RoleSessionName="test")["Credentials"]["AccessKeyId"]
        try:
            self.carnax("shop", AWS_ACCESS_KEY_ID=key).text("consume", topic)
        except Failure as failure:
            assert role in str(failure), failure
            return False
        return True

    def topics(self, name: str) -> set[str]:
        return {topic["name"] for topic in self.carnax(name).json("topic", "list") if not topic["name"].startswith("_")}

    def rights(self) -> set[str]:
        carnax = self.carnax("shop")
        wakeups = {f"{topic} wakes {wakeup['name']}" for topic in self.topics("shop") for wakeup in carnax.json("wakeup", "list", topic)}
        return wakeups | {f"{acl['operation']} {acl['name']}" for acl in carnax.json("acl", "list")}

    def queue(self, name: str) -> Json:
        return self.cloud["sqs"].get_queue_url(QueueName=name)["QueueUrl"]

    def code(self) -> Json:
        return self.cloud["lambda"].get_function_configuration(FunctionName="shop-http")["CodeSha256"]

    def state(self, name: str) -> State:
        return State(json.load(self.cloud["s3"].get_object(Bucket=STATE_BUCKET, Key=f"{name}/terraform.tfstate")["Body"]))

    def inventory(self) -> set[str]:
        """What the account has, according to its services."""
        cloud, ec2 = self.cloud, self.cloud["ec2"]
        names = {bucket["Name"] for bucket in cloud["s3"].list_buckets()["Buckets"]}
        if STATE_BUCKET in names:
            names |= {each["Key"] for each in cloud["s3"].list_objects_v2(Bucket=STATE_BUCKET).get("Contents", [])}
        names |= {url.rpartition("/")[2] for url in cloud["sqs"].list_queues().get("QueueUrls", [])}
        names |= {role["Arn"] for role in cloud["iam"].list_roles()["Roles"]}
        names |= {function["FunctionArn"] for function in cloud["lambda"].list_functions()["Functions"]}
        for key, resources in {
            "InstanceId": cloud.instances(),
            "VolumeId": ec2.describe_volumes()["Volumes"],
            "SnapshotId": ec2.describe_snapshots(Filters=[{"Name": "tag-key", "Values": ["System"]}])["Snapshots"],
            "VpcId": ec2.describe_vpcs()["Vpcs"],
        }.items():
            names |= {f"{tag['Value']} {each[key]}" for each in resources for tag in each.get("Tags", []) if tag["Key"] == "System"}
        return names


def main(kind: type[Scenario], *arguments: str) -> None:
    count = 2 if kind.release else 1
    sources = [Path(argument).resolve() for argument in arguments[:count]]
    kept, *phases = arguments[count:] or [""]

    folder = Path(kept or tempfile.mkdtemp(prefix="carnax-deployments-")).resolve()
    folder.mkdir(exist_ok=True)
    print(f"logs: {folder}")
    # A job in the background ignores this signal, and so would its children.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    cloud = Cloud(folder)
    scenario = kind(cloud, Checkouts(cloud))
    try:
        cloud.start()
        if kind.release:
            scenario.checkouts.install(kind.release, *sources)
        else:
            scenario.checkouts.unpack(*sources)
        for name in phases or kind.phases:
            print(f"{name}: {getattr(scenario, name).__doc__}", flush=True)
            getattr(scenario, name)()
    finally:
        if not kept:
            cloud.stop()
    if not kept:
        shutil.rmtree(folder)


if __name__ == "__main__":
    main(Scenario, *sys.argv[1:])
