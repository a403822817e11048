"""A copy of the templates with its state and variables. Terraform can also be run there directly."""

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from commands import INFRA, Failure, Json, need, run, step

VERSION_MIN = (1, 9)


class Terraform:
    def __init__(self, deployment: Path, name: str, environment: Mapping[str, str]) -> None:
        self.deployment, self.name = deployment, name
        self.root = deployment / "environments" / name
        self.environment = {**environment, "CHECKPOINT_DISABLE": "1", "TF_IN_AUTOMATION": "1"}

    def check_version(self) -> None:
        need("terraform", "install version 1.9 or newer (https://developer.hashicorp.com/terraform/install)")
        version = json.loads(run("terraform", "version", "-json", environment=self.environment))["terraform_version"]
        if tuple(map(int, version.split(".")[:2])) < VERSION_MIN:
            raise Failure(f"Terraform too old: expected 1.9, actual {version}")

    def initialize(self) -> None:
        """Replaces the templates by the current ones. Files named *_override.tf stay, such as one that names a backend."""
        shutil.rmtree(self.deployment / "modules", ignore_errors=True)
        shutil.copytree(INFRA / "modules", self.deployment / "modules")
        self.root.mkdir(parents=True, exist_ok=True)
        for file in self.root.glob("*.tf"):
            if not file.name.endswith("_override.tf"):
                file.unlink()
        for file in (INFRA / "environments" / self.name).glob("*.tf"):
            shutil.copy(file, self.root)
        mirror = run(INFRA / "scripts/provider-mirror.sh").strip()
        self.run("init", "-input=false", "-no-color", *([f"-plugin-dir={mirror}"] if mirror else []))

    def variables(self) -> dict[str, Json]:
        file = self.root / "terraform.tfvars.json"
        return dict(json.loads(file.read_text())) if file.exists() else {}

    def set_variables(self, variables: Mapping[str, Json]) -> None:
        # Terraform would only warn of a misspelled name.
        declared = re.findall(r'^variable "(\w+)"', (self.root / "variables.tf").read_text(), re.MULTILINE)
        if unknown := sorted(variables.keys() - declared):
            raise Failure(f"unknown entry {self.name}.{unknown[0]}: expected a variable of infra/environments/{self.name}/variables.tf")
        (self.root / "terraform.tfvars.json").write_text(json.dumps(variables, indent=2))

    def outputs(self) -> dict[str, Json]:
        if not (self.root / ".terraform").exists():
            return {}
        return {name: output["value"] for name, output in json.loads(self.run("output", "-json")).items()}

    def run(self, *arguments: str, shown: bool = False) -> str:
        return run("terraform", *arguments, environment=self.environment, folder=self.root, shown=shown)

    def run_counting(self, command: str) -> None:
        """Applies or destroys without confirmation. A terminal shows the number of finished changes."""
        planned, finished, errors = 0, 0, []
        arguments = ["terraform", command, "-auto-approve", "-json", "-parallelism=30"]
        with subprocess.Popen(arguments, env=self.environment, cwd=self.root, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
            assert process.stdout and process.stderr
            try:
                for message in (json.loads(line) for line in process.stdout if line.startswith("{")):
                    if message["type"] == "planned_change":
                        planned += 2 if message["change"]["action"] == "replace" else 1
                    finished += message["type"] == "apply_complete" and planned > 0
                    if message["@level"] == "error":
                        errors.append(f"{message['@message']}\n{message.get('diagnostic', {}).get('detail', '')}")
                    if sys.stderr.isatty():
                        print(f"\r  {finished} of {planned} changes", end="", file=sys.stderr)
            except KeyboardInterrupt:
                step("\nwaiting for Terraform to save its state")
                raise
            finally:
                errors.append(process.communicate()[1])
        if sys.stderr.isatty():
            print(file=sys.stderr)
        if process.returncode != 0:
            raise Failure(f"`terraform {command}` failed in {self.root}:\n" + "\n".join(errors).strip())
