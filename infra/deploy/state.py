"""Reads a state of Terraform. It tells what exists, whereas a file of variables may be that of a refused run."""

import json
from dataclasses import dataclass

from commands import Failure, Json


@dataclass(frozen=True)
class State:
    # Empty if there is no state.
    document: dict[str, Json]

    @classmethod
    def parse(cls, text: str | None, origin: object) -> "State":
        try:
            return cls(json.loads(text or "{}"))
        except ValueError as error:
            raise Failure(f"invalid Terraform state in {origin}: {error}") from None

    def outputs(self) -> dict[str, Json]:
        return {name: output["value"] for name, output in self.document.get("outputs", {}).items()}

    def resources(self, kind: str | None = None) -> list[Json]:
        """The attributes of the existing resources of this type, or of all types."""
        found = [each for each in self.document.get("resources", []) if each["mode"] == "managed" and kind in (None, each["type"])]
        return [instance["attributes"] for resource in found for instance in resource["instances"]]

    def identity(self) -> dict[str, str]:
        """The name, account, region and bucket of the deployment. After an interrupted run, some can be missing."""
        identity: dict[str, str] = {}
        for resource in self.resources():
            region, account = (resource.get("arn") or "::::").split(":")[3:5]
            values = {"name": (resource.get("tags_all") or {}).get("System"), "account": account, "region": region}
            identity |= {name: value for name, value in values.items() if value}
        for bucket in self.resources("aws_s3_bucket"):
            identity |= {"bucket": bucket["id"]} | ({"region": bucket["region"]} if bucket.get("region") else {})
        return identity

    def includes(self, other: "State") -> bool:
        """Whether this is the other state, or a later version of it."""
        return bool(self.document["lineage"] == other.document["lineage"] and self.document["serial"] >= other.document["serial"])
