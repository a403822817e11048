"""Goal: a deployment of the previous release upgrades with its data, `check` names each broken link, and `up` recovers from nodes that cannot start.

Method and arguments: as in main.py. All phases use one deployment, except the one whose first boot fails.
"""

import contextlib
import json
import signal
import sys
import time
from collections.abc import Iterator

from commands import ROOT
from state import State

from harness.waiting import wait_for
from main import SHOP, Scenario, main

# The resources that an upgrade may delete. None has data.
REPLACEABLE = {"aws_instance", "aws_volume_attachment", "aws_lambda_permission", "aws_cloudwatch_metric_alarm"}
SECRET_KEY = "a-secret-key-of-the-deployer"
TOKEN = "carnax_" + "a" * 16 + "_" + "b" * 52
APPLICATION_ROLE = "arn:aws:iam::000000000000:role/web"
OWN_RIGHTS = 'allow = [{ actions = ["s3:GetObject"], resources = ["arn:aws:s3:::bills/*"] }], policies = ["arn:aws:iam::000000000000:policy/bills"]'
# The seconds that a broken step waits. The others fail at once. The monitor runs every minute.
STEP_SECONDS = {"sqs": 20, "wake-up": 40, "ingest": 40, "table": 40, "metric": 75}


class Repairs(Scenario):
    release = (ROOT / "testing/released/releases.txt").read_text().split()[-2]
    phases = ["released", "one_node", "upgraded", "links", "two_nodes", "three_nodes"]

    def released(self) -> None:
        """The previous release deploys the shop."""
        self.write("a/carnax.toml", "shop", SHOP)
        self.run("up", "a/carnax.toml", version="old")
        self.order(1)
        (self.cloud.folder / "old.tfstate").write_text(json.dumps(self.state("shop").document))

    def one_node(self) -> None:
        """A broken release replaces one node. It cannot stop a second one."""
        self.try_release("a/carnax.toml", "5/5 waiting")
        before = self.instances("shop")
        self.checkouts.settings = {"CARNAX_REPLACE_WAIT": "10"}
        output = self.run("up", "a/carnax.toml", fails=True, version="broken")
        self.checkouts.settings = {}
        assert "would lose its majority without node 2" in output and "  shop-metadata-1 (i-" in output and self.instances("shop") == before, output

    def upgraded(self) -> None:
        """A good release repairs that node first. It shows a short plan, keeps all that has data, and adds rights for a worker and an application."""
        old = State.parse((self.cloud.folder / "old.tfstate").read_text(), "old")
        self.declare_rights()
        output = self.repair("up", "a/carnax.toml", "shop", replaced="123")
        plan = output[output.index("Plan: ") : output.index("Price: about $70 a month")]
        assert plan.count("\n") < 50, plan

        new = self.state("shop")
        kinds = {resource["type"] for resource in old.document["resources"]}
        replaced = {kind for kind in kinds if {each["id"] for each in old.resources(kind)} - {each["id"] for each in new.resources(kind)}}
        assert {"aws_instance"} <= replaced <= REPLACEABLE, replaced
        # A bucket or a queue would get the same id again.
        deleted = [line for log in self.cloud.folder.glob("*.log") for line in log.read_text().splitlines() if ": Destroying..." in line]
        assert all(any(f".{kind}." in line for kind in REPLACEABLE) for line in deleted), deleted
        self.order(2)

        iam = self.cloud["iam"]
        assert [policy["PolicyName"] for policy in iam.list_attached_role_policies(RoleName="shop-worker-billing")["AttachedPolicies"]] == ["bills"]
        assert "arn:aws:s3:::bills/*" in str(iam.get_role_policy(RoleName="shop-worker-billing", PolicyName="own"))
        assert self.can_read(APPLICATION_ROLE, "receipts") and not self.can_read(APPLICATION_ROLE, "orders")

    def declare_rights(self) -> None:
        """`up` refuses them until the policy and the role exist."""
        application = f'applications.web = {{ role = "{APPLICATION_ROLE}", reads = ["receipts"] }}'
        self.write("a/carnax.toml", "shop", SHOP.replace('runtime = "python3.13"', f'runtime = "python3.13", {OWN_RIGHTS}') + application)

        assert "policy/bills not found" in self.run("up", "a/carnax.toml", fails=True)
        document = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:ListBucket", "Resource": "*"}]}
        self.cloud["iam"].create_policy(PolicyName="bills", PolicyDocument=json.dumps(document))

        assert "role/web not found" in self.run("up", "a/carnax.toml", fails=True)
        trust = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "*"}}]}
        self.cloud["iam"].create_role(RoleName="web", AssumeRolePolicyDocument=json.dumps(trust))

    def links(self) -> None:
        """Each broken link fails the check at its step. A check leaves no topic, record or enabled trigger, and its report has no secret."""
        self.checkouts.settings["AWS_SECRET_ACCESS_KEY"] = SECRET_KEY
        with self.disabled_trigger("shop-orders"):
            self.require_failure("triggers")
        with self.deleted_queue("shop_check_ingest"):
            self.require_failure("sqs")
        with self.delayed_queue("shop_check_wakeups"):
            self.require_failure("wake-up")
        for function, step in {"sqs-ingest": "ingest", "maintenance": "table", "monitor": "metric", "worker-billing": "workers"}.items():
            with self.throttled(f"shop-{function}"):
                self.require_failure(step)

        assert "all checks passed" in self.run("check --report=check.md", "a/carnax.toml")
        assert self.topics("shop") == {"orders", "receipts", "prices"} and not self.carnax("shop").json("topic", "list", "--deleted")
        assert self.trigger("shop_check_ingest")["State"] == "Disabled"
        self.order(3)

    def require_failure(self, step: str) -> None:
        stream = {"logGroupName": "/aws/lambda/shop-sqs-ingest", "logStreamName": f"secrets-{time.time_ns()}"}
        self.cloud["logs"].create_log_stream(**stream)
        self.cloud["logs"].put_log_events(**stream, logEvents=[{"timestamp": int(time.time() + 600) * 1000, "message": f"has {SECRET_KEY} {TOKEN}"}])

        self.run(f"check --report=check.md --step-timeout={STEP_SECONDS.get(step, 420)}", "a/carnax.toml", fails=True)
        report = (self.cloud.folder / "a/check.md").read_text()
        assert report.startswith(f"# Check of shop: failed at `{step}`\n"), report
        assert "## Console of shop-metadata-3" in report and "## Log of shop-http" in report and "## Log of shop-worker" not in report, report
        assert "has *** ***" in report and SECRET_KEY not in report and TOKEN not in report, report

    @contextlib.contextmanager
    def throttled(self, function: str) -> Iterator[None]:
        self.cloud["lambda"].put_function_concurrency(FunctionName=function, ReservedConcurrentExecutions=0)
        try:
            yield
        finally:
            self.cloud["lambda"].delete_function_concurrency(FunctionName=function)

    @contextlib.contextmanager
    def disabled_trigger(self, queue: str) -> Iterator[None]:
        self.cloud["lambda"].update_event_source_mapping(UUID=self.trigger(queue)["UUID"], Enabled=False)
        try:
            yield
        finally:
            self.cloud["lambda"].update_event_source_mapping(UUID=self.trigger(queue)["UUID"], Enabled=True)
        wait_for("the trigger", lambda: self.trigger(queue)["State"] == "Enabled")

    @contextlib.contextmanager
    def deleted_queue(self, name: str) -> Iterator[None]:
        self.cloud["sqs"].delete_queue(QueueUrl=self.queue(name))
        try:
            yield
        finally:
            self.cloud["sqs"].create_queue(QueueName=name)

    @contextlib.contextmanager
    def delayed_queue(self, name: str) -> Iterator[None]:
        self.cloud["sqs"].set_queue_attributes(QueueUrl=self.queue(name), Attributes={"DelaySeconds": "900"})
        try:
            yield
        finally:
            self.cloud["sqs"].set_queue_attributes(QueueUrl=self.queue(name), Attributes={"DelaySeconds": "0"})

    def trigger(self, queue: str) -> dict[str, str]:
        triggers = self.cloud["lambda"].list_event_source_mappings()["EventSourceMappings"]
        return next(dict(trigger) for trigger in triggers if trigger["EventSourceArn"].endswith(f":{queue}"))

    def two_nodes(self) -> None:
        """The machines of two current nodes fail, so the cluster is down. The third keeps running."""
        for node in "23":
            self.cloud.fail(self.instances("shop")[node])
        self.repair("up --replace-node 2 --replace-node 3", "a/carnax.toml", "shop", replaced="23")
        self.order(4)

    def three_nodes(self) -> None:
        """The first release of a deployment has nodes that exit at their start. The next one replaces all three."""
        self.write("b/staging.toml", "staging", "topics.drafts = {}")
        self.try_release("b/staging.toml", "waiting for the cluster")
        assert "the functions reach no metadata leader" in self.repair("up", "b/staging.toml", "staging", replaced="123")
        # Without ingest queues and wake-ups, it has no endpoint for SQS.
        self.run("check", "b/staging.toml")

    def try_release(self, file: str, waiting: str) -> None:
        output = self.run("up", file, fails=True, version="broken", until=lambda output: signal.SIGINT if waiting in output else None)
        assert waiting in output, output[-4000:]

    def repair(self, command: str, file: str, name: str, replaced: str) -> str:
        """Exactly these nodes get new machines, and all keep their volumes."""
        before = self.instances(name)
        volumes = [volume["id"] for volume in self.state(name).resources("aws_ebs_volume")]
        # A process starts sooner than a machine.
        self.checkouts.settings = {"CARNAX_REPLACE_WAIT": "20", "CARNAX_REPLACE_DEADLINE": "45"}
        output = self.run(command, file)

        assert [node for node, instance in self.instances(name).items() if instance != before[node]] == list(replaced)
        assert [volume["id"] for volume in self.state(name).resources("aws_ebs_volume")] == volumes
        wait_for("health", lambda: self.carnax(name).json("cluster", "status")[0]["healthy"])
        return output

    def instances(self, name: str) -> dict[str, str]:
        return dict(self.state(name).outputs()["metadata_instances"])


if __name__ == "__main__":
    main(Repairs, *sys.argv[1:])
