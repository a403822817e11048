"""Goal: the commands of docs/operate/aws.md that use Terraform itself work as they are written.

Method and arguments: as in trials.py. They run in the root module that `carnax-deploy` leaves in its folder.
"""

import json
import re
import sys

from harness.page import ROOT, block
from main import Scenario, main

MODULE = "a/.carnax/aws-shop/environments/aws"
CLONE = {"CLONE": str(ROOT)}


class ByHand(Scenario):
    release = None
    phases = ["deployed", "outputs", "checked_plan", "first_token", "table_readers", "replaced_node"]

    def deployed(self) -> None:
        """`carnax-deploy` makes a cluster with one topic."""
        self.write("a/carnax.toml", "shop", "topics.orders = {}")
        self.run("up", "a/carnax.toml")

    def outputs(self) -> None:
        """Terraform finds the state in its bucket."""
        output = self.checkouts.run_block(block("operate/aws.md#Names and state"), "a")
        assert self.state("shop").outputs()["function_url"] in output, output

    def checked_plan(self) -> None:
        """A plan meets the constraints of AWS."""
        output = self.checkouts.run_block(block("operate/aws.md#Terraform alone", CLONE), MODULE)
        assert "violations: 0" in output, output

    def first_token(self) -> None:
        """The caller of the function URL creates a token, which the public URL accepts."""
        output = self.checkouts.run_block(block("operate/aws.md#Endpoints"), MODULE)
        (token,) = re.findall(r"^carnax_\w+$", output, re.MULTILINE)
        url = self.state("shop").outputs()["public_url"]
        assert "orders" in self.checkouts.run_block(f"CARNAX_TOKEN={token} carnax topic list --endpoint {url}", MODULE)

    def table_readers(self) -> None:
        """A role gets the policy for the files of tables."""
        iam = self.cloud["iam"]
        trust = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "arn:aws:iam::000000000000:root"}}
        iam.create_role(RoleName="analysts", AssumeRolePolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [trust]}))

        self.checkouts.run_block(block("operate/aws.md#Tables"), MODULE)
        policy = str(iam.get_role_policy(RoleName="analysts", PolicyName="carnax-tables")["PolicyDocument"])
        assert "s3:GetObject" in policy and "shop-log" in policy, policy

    def replaced_node(self) -> None:
        """The script gives only the first node a new machine."""
        before = self.state("shop").outputs()["metadata_instances"]
        self.checkouts.run_block(block("operate/aws.md#New versions", CLONE), MODULE)

        running = {instance["InstanceId"] for instance in self.cloud.instances()}
        assert len(running) == 3 and running & set(before.values()) == {before["2"], before["3"]}, (before, running)
        assert self.topics("shop") == {"orders"}


if __name__ == "__main__":
    main(ByHand, *sys.argv[1:])
