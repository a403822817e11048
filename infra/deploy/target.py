"""What differs between LocalStack and AWS."""

import abc
import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from commands import CommandLine, Json, run
from manifest import Manifest
from programs import Programs
from terraform import Terraform


@dataclass(frozen=True)
class Options:
    is_confirmed: bool
    localstack_port: int
    api_port: int
    localstack_endpoint: str | None
    node_host: str | None


class Target(abc.ABC):
    # The profile of Cargo, and the time in which a new cluster must start.
    profile: str
    start_seconds: int

    def __init__(self, folder: Path, manifest: Manifest, options: Options, environment: Mapping[str, str]) -> None:
        self.folder, self.manifest, self.options = folder, manifest, options
        self.terraform = Terraform(folder, folder.name, environment)

    @abc.abstractmethod
    def check_prerequisites(self) -> None:
        """Fails before anything is built or created."""

    @abc.abstractmethod
    def apply(self, programs: Programs, variables: dict[str, Json]) -> dict[str, Json]:
        """Creates or updates all resources and metadata nodes, and returns the outputs of Terraform. It continues after an interrupted call."""

    @abc.abstractmethod
    def check_processes(self) -> None:
        """Fails if waiting for the cluster is useless."""

    @abc.abstractmethod
    def remove(self) -> None:
        """Removes all resources and records. It continues after an interrupted call."""

    @abc.abstractmethod
    def environment(self) -> dict[str, str]:
        """The variables with which programs reach the services of AWS."""

    def api(self, outputs: Mapping[str, Json]) -> str:
        """The endpoint for the user's clients."""
        return str(outputs["function_url"])

    def command_line(self, programs: Programs, outputs: Mapping[str, Json]) -> CommandLine:
        return CommandLine(programs.command_line(), outputs["function_url"], self.environment())

    def aws(self, *arguments: str) -> Json:
        return json.loads(run("aws", *arguments, "--output", "json", environment=self.environment()).strip() or "null")
