"""Deploys infra/environments/aws with the credentials of the environment."""

import json
import os
import re
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path

from commands import INFRA, Failure, Json, need, run, step
from manifest import Manifest
from programs import Programs
from target import Options, Target

BUCKET = "module.storage.aws_s3_bucket.log"
# Of a zip that is uploaded directly to Lambda.
PACKAGE_BYTES_MAX = 50 * 1024 * 1024


class OnAws(Target):
    profile = "production"
    start_seconds = 900

    def __init__(self, folder: Path, manifest: Manifest, options: Options) -> None:
        super().__init__(folder, manifest, options, os.environ)
        self.approval = ["-input=false", "-auto-approve"] if options.is_confirmed else []
        self.caller = ""

    def check_prerequisites(self) -> None:
        for name in ("region", "bucket"):
            if name not in self.manifest.aws:
                raise Failure(f"missing entry aws.{name}")
        self.check_confirmation()
        self.terraform.check_version()
        need("aws", "install the AWS command line")
        self.caller = self.identify()
        step(f"deploying to {self.manifest.aws['region']} as {self.caller}")

    def check_confirmation(self) -> None:
        if not self.options.is_confirmed and not sys.stdin.isatty():
            raise Failure("confirmation needed: run the command on a terminal, or add --yes")

    def apply(self, programs: Programs, variables: dict[str, Json]) -> dict[str, Json]:
        programs.command_line()
        for name, worker in variables["workers"].items():
            if (size := Path(worker["zip"]).stat().st_size) > PACKAGE_BYTES_MAX:
                raise Failure(f"package of the worker {name} too large: {size} bytes, limit {PACKAGE_BYTES_MAX} (Lambda)")
        version = programs.version()
        variables = {"lambda_zip": str(programs.lambda_package(self.folder)), "carnax_version": version} | variables
        self.terraform.initialize()
        outputs = self.terraform.outputs()
        check_account(self.caller, outputs)
        # An interrupted first apply may have stored the URL, but not yet the output `access`.
        outputs = {name: value for name, value in self.terraform.variables().items() if name in ("access", "iam_admins")} | outputs
        self.terraform.set_variables(variables | self.manifest.aws | access_variables(self.manifest.aws, outputs, self.caller))
        if "bucket" not in outputs:
            step("creating the bucket")
            self.terraform.run("apply", "-target=module.storage", "-compact-warnings", *self.approval, shown=True)
        step("publishing programs")
        bucket = self.terraform.outputs()["bucket"]
        run(INFRA / "scripts/publish-artifacts.sh", bucket, version, programs.architecture, programs.folder, environment=self.environment())
        step("applying the Terraform modules")
        self.terraform.run("apply", *self.approval, shown=True)
        return self.terraform.outputs()

    def check_processes(self) -> None:
        """The machines cannot be observed from here."""

    def remove(self) -> None:
        if variables := self.terraform.variables():
            self.check_confirmation()
            check_account(self.identify(), self.terraform.outputs())
            question = f"This deletes all records in the bucket {variables['bucket']}. Type its name to continue: "
            if not self.options.is_confirmed and input(question).strip() != variables["bucket"]:
                raise Failure("not confirmed")
            step("removing all resources")
            self.destroy(variables)
        elif any(self.terraform.root.glob("*.tfstate")) or any(self.terraform.root.glob("*_override.tf")):
            raise Failure(f"the state in {self.terraform.root} has no variables: run `carnax-deploy up aws` first")
        shutil.rmtree(self.folder)

    def destroy(self, variables: Mapping[str, Json]) -> None:
        # Terraform reads the packages even to destroy their functions, but any file will do.
        workers = {name: worker | {"zip": "main.tf"} for name, worker in variables["workers"].items()}
        file = self.folder / "removal.tfvars.json"
        file.write_text(json.dumps({"destroy_bucket": True, "lambda_zip": "main.tf", "workers": workers}))
        arguments = [f"-var-file={file}", "-input=false", "-auto-approve", "-compact-warnings"]
        resources = json.loads(self.terraform.run("state", "pull").strip() or "{}").get("resources", [])
        existing = [(resource["type"], instance["attributes"].get("id")) for resource in resources for instance in resource["instances"]]
        # The snapshots that each volume had before. A repeated removal must also know the volumes that have left the state.
        record = self.folder / "snapshots.json"
        earlier = json.loads(record.read_text()) if record.exists() else {}
        earlier |= {name: self.snapshots_of(name) for kind, name in existing if kind == "aws_ebs_volume" and name not in earlier}
        record.write_text(json.dumps(earlier))
        if any(kind == "aws_s3_bucket" for kind, _ in existing):
            self.terraform.run("apply", f"-target={BUCKET}", *arguments, shown=True)
        self.terraform.run("destroy", *arguments, shown=True)
        # Terraform has made a snapshot of each volume. Disabling that fails, because the provider then sends an empty ModifyVolume request.
        for volume, kept in earlier.items():
            for snapshot in set(self.snapshots_of(volume)) - set(kept):
                self.aws("ec2", "delete-snapshot", "--snapshot-id", snapshot)

    def snapshots_of(self, volume: str) -> list[str]:
        found = self.aws("ec2", "describe-snapshots", "--filters", f"Name=volume-id,Values={volume}")
        return [snapshot["SnapshotId"] for snapshot in found["Snapshots"]]

    def identify(self) -> str:
        return principal_of(self.aws("sts", "get-caller-identity")["Arn"])

    def environment(self) -> dict[str, str]:
        region = self.manifest.aws.get("region") or self.terraform.variables()["region"]
        return os.environ | {"AWS_REGION": region, "AWS_DEFAULT_REGION": region}


def principal_of(arn: str) -> str:
    """The session of a role counts as the role."""
    return re.sub(r"^arn:([^:]+):sts::(\d+):assumed-role/([^/]+)/.*", r"arn:\1:iam::\2:role/\3", arn)


def check_account(caller: str, outputs: Mapping[str, Json]) -> None:
    """In another account, Terraform could take the resources for deleted, and drop them from its state."""
    expected, actual = outputs.get("function_url_arn", caller).split(":")[4], caller.split(":")[4]
    if actual != expected:
        raise Failure(f"account mismatch: the deployment is in {expected}, the credentials are of {actual}")


def access_variables(declared: Mapping[str, Json], outputs: Mapping[str, Json], caller: str) -> dict[str, Json]:
    """A new deployment uses IAM principals, and an existing one keeps its rights. The caller must be an administrator, to create topics and ACLs."""
    access = declared.get("access") or outputs.get("access") or ("open-to-the-network" if "function_url" in outputs else "iam")
    if access != "iam":
        return {"access": access}
    return {"access": access, "iam_admins": sorted({*declared.get("iam_admins", outputs.get("iam_admins", [])), caller})}
