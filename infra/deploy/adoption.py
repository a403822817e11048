"""Moves a local Terraform state to the state bucket. Version 0.5 kept one in .carnax/aws, for whichever file was deployed first."""

import json
import re
import shutil
import time
from pathlib import Path

from commands import Failure, Json, locked, step
from state import State
from state_bucket import RECORD, STATE, StateBucket


class LocalState:
    def __init__(self, folder: Path, bucket: StateBucket) -> None:
        self.folder, self.bucket = folder, bucket
        self.root = folder / "environments/aws"

    def find(self) -> State | None:
        """Returns the state if it has resources of this deployment."""
        for file in self.overrides():
            if re.search(r'^[^#\n]*\b(backend\s+"|cloud\s*\{)', file.read_text(), re.MULTILINE):
                raise Failure(f"state in another backend: delete {file}, run `terraform init -migrate-state` in its folder, and repeat the command")
        file = self.root / STATE
        state = State.parse(file.read_text() if file.exists() else None, file)
        identity, account = state.identity(), self.bucket.account
        return state if identity.get("name") == self.bucket.name and identity.get("account", account) == account else None

    def overrides(self) -> list[Path]:
        return list(self.root.glob("*_override.tf"))

    def adopt(self) -> None:
        """The caller holds the lock of the deployment. An interrupted call can be repeated."""
        if not self.find():
            return
        # Version 0.5 takes this lock.
        with locked(self.folder.with_suffix(".lock")):
            local, stored = State.parse((self.root / STATE).read_text(), self.root), self.bucket.state()
            if not stored.document:
                step(f"moving the state from {self.folder} to {self.bucket}")
                self.bucket.write(RECORD, json.dumps(self.record(local)))
                self.bucket.write(STATE, json.dumps(local.document))
            elif not stored.includes(local):
                raise Failure(f"different states of {self.bucket.name} in {self.folder} and in {self.bucket}: remove the outdated one")
            # In its place, version 0.5 would go on to use the outdated state.
            shutil.move(self.folder, self.folder.with_suffix(f".adopted-{time.time_ns()}"))

    def record(self, state: State) -> dict[str, Json]:
        record = read_json(self.folder / "declared.json") | {"snapshots": read_json(self.folder / "snapshots.json")}
        variables, identity = read_json(self.root / "terraform.tfvars.json"), state.identity()
        # A refused run has left the variables of its own file.
        if variables and all(variables.get(name) == value for name, value in identity.items() if name != "account"):
            record["variables"] = variables
        return record


def read_json(file: Path) -> dict[str, Json]:
    return dict(json.loads(file.read_text())) if file.exists() else {}
