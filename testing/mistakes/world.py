"""The buckets, folders and processes of one seed. Each site has at most one metadata node and one frontend."""

import dataclasses
import itertools
import pathlib
import re
import shutil
import time

from harness.network import Loopback
from harness.servers import HTTP_PORT, NODE_PORT, Server
from steps import CLIENT_COMMANDS, EAST, SERVICES, SPARE, WEST, Command, Kind, Step, Value

# These shorten the periods of a real installation, and keep their relations.
SETTINGS = {"CARNAX_BACKUP_INTERVAL_MS": "200", "CARNAX_STANDBY_INTERVAL": "100ms", "CARNAX_LINGER_MS": "0"}
SHORT_WAITS: dict[object, list[str]] = {
    Command.RESTORE: ["--settle-ms", "400"],
    Command.PROMOTE: ["--timeout", "10s"],
    **dict.fromkeys(CLIENT_COMMANDS, ["--connect-timeout", "2", "--timeout", "20"]),
}
REQUEST_SECONDS = 20.0
# A frontend without a node delays its response.
READY_SECONDS = 2.0


@dataclasses.dataclass(frozen=True)
class Program:
    """The process of a step. `values` has the paths and addresses of its options."""

    step: Step
    values: dict[str, str]
    server: Server

    def is_running(self) -> bool:
        return self.server.process is not None and self.server.process.poll() is None

    def exit_code(self) -> int | None:
        return self.server.process.poll() if self.server.process else None

    def is_ready(self) -> bool:
        self.server.timeout = READY_SECONDS
        try:
            return self.is_running() and bool(self.server.call("GET", "/readyz"))
        except OSError:
            return False
        finally:
            self.server.timeout = REQUEST_SECONDS

    def output(self) -> str:
        return self.server.log.read_text(errors="replace")

    def cluster(self) -> str:
        """The id of a node's cluster, or nothing if it has not joined one."""
        found = re.search(r"node started .*cluster=(\w+)", self.output())
        return found[1] if found else ""

    def path(self, option: str) -> pathlib.Path:
        return pathlib.Path(self.values[option].removeprefix("file://"))


class World:
    def __init__(self, programs: pathlib.Path, folder: pathlib.Path) -> None:
        self.programs, self.folder = programs, folder
        self.hosts = {site: Loopback().add(site) for site in [EAST, WEST, SPARE]}
        self.paths: dict[Value, pathlib.Path] = {}
        # By site: the bucket of its last restore or promotion.
        self.cluster_buckets: dict[str, pathlib.Path] = {}
        self.started: list[Program] = []
        # By failed site: the services that start again when it returns.
        self.failed: dict[str, list[Program]] = {}
        self.transcript: list[str] = []
        self.numbers = itertools.count(1)
        self.began = time.monotonic()
        (folder / "logs").mkdir()

    def note(self, text: str) -> None:
        lines = text.replace(f"{self.folder}/", "").splitlines()
        self.transcript += [f"{time.monotonic() - self.began:5.1f}  {line}" for line in lines]

    def path(self, value: Value) -> pathlib.Path:
        if value.is_copied and value.site in self.cluster_buckets:
            return self.cluster_buckets[value.site]
        if value not in self.paths:
            self.place(value, "")
        return self.paths[value]

    def renew(self, value: Value) -> None:
        """From now on, the value stands for another, empty folder or bucket."""
        self.place(value, f"-new-{next(self.numbers)}")

    def place(self, value: Value, suffix: str) -> None:
        self.paths[value] = self.folder / f"{value}{'' if value.kind == Kind.BUCKET else '-folder'}{suffix}"
        self.paths[value].mkdir()

    def text(self, value: Value) -> str:
        if value.site not in self.hosts:
            self.hosts[value.site] = Loopback().add(value.site)
        match value.kind:
            case Kind.BUCKET:
                return f"file://{self.path(value)}"
            case Kind.FOLDER:
                return str(self.path(value))
            case Kind.NODE:
                return f"{self.hosts[value.site]}:{NODE_PORT}"
            case Kind.ENDPOINT:
                return f"http://{self.hosts[value.site]}:{HTTP_PORT}"

    def prepare(self, step: Step, command: Command | None = None) -> Program:
        """The program is not started yet. An event needs its `command`."""
        command = command or Command(step.action)
        values = {option: self.text(value) for option, value in step.options.items()}
        name = "carnax" if command in CLIENT_COMMANDS else "carnax-frontend" if command == Command.FRONTEND else "carnax-metadata-node"
        server = Server(f"{next(self.numbers):03}-{step.name}", self.programs / name, Loopback(), self.folder / "logs")
        server.login, server.timeout, server.settings = {}, REQUEST_SECONDS, dict(SETTINGS)
        words = [] if command in (Command.NODE, Command.FRONTEND) else command.split()
        server.arguments = [*words, *itertools.chain(*values.items()), *step.flags, *SHORT_WAITS.get(command, [])]
        if command == Command.FRONTEND:
            server.http_address = self.text(Value(Kind.ENDPOINT, step.site)).removeprefix("http://")
            server.settings["CARNAX_LISTEN"] = server.http_address
        elif command in SERVICES:
            server.settings |= dict.fromkeys(["CARNAX_NODE_HTTP_LISTEN", "CARNAX_STANDBY_HTTP_LISTEN"], server.http_address)
        if command == Command.NODE:
            server.settings["CARNAX_BOOTSTRAP"] = values["--node-listen"]
        self.started.append(program := Program(step, values, server))
        return program

    def running(self, command: Command, site: str | None = None) -> list[Program]:
        return [program for program in self.started if program.step.action == command and site in (None, program.step.site) and program.is_running()]

    def node_of(self, frontend: Program) -> Program | None:
        return next((node for node in self.running(Command.NODE) if node.values["--node-listen"] == frontend.values["--metadata"]), None)

    def kill(self, site: str, *commands: Command) -> list[Program]:
        programs = [program for command in commands for program in self.running(command, site)]
        for program in programs:
            program.server.kill()
        return programs

    def destroy_disk(self, site: str) -> None:
        for node in self.kill(site, Command.NODE):
            shutil.rmtree(node.path("--dir"))

    def cut_off(self, site: str) -> None:
        """A file takes the place of the bucket, so that every request fails."""
        self.failed[site] = self.kill(site, Command.NODE, Command.FRONTEND, Command.FOLLOW)
        bucket = self.path(Value(Kind.BUCKET, site))
        bucket.rename(bucket.with_suffix(".unreachable"))
        bucket.touch()

    def reconnect(self, site: str) -> list[Program]:
        bucket = self.path(Value(Kind.BUCKET, site))
        bucket.unlink()
        bucket.with_suffix(".unreachable").rename(bucket)
        for program in self.failed[site]:
            program.server.start()
        return self.failed.pop(site)

    def close(self) -> None:
        for program in self.started:
            program.server.kill()
