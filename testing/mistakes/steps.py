"""The commands of the manual and the events around them, as data."""

import dataclasses
import enum
from collections.abc import Mapping

EAST, WEST = "east", "west"
# The place of drills and other copies. Applications never use a cluster in its bucket.
SPARE = "spare"


class Kind(enum.Enum):
    BUCKET = enum.auto()
    FOLDER = enum.auto()
    NODE = enum.auto()
    ENDPOINT = enum.auto()


class Command(enum.StrEnum):
    FOLLOW = "standby follow"
    STATUS = "standby status"
    PROMOTE = "standby promote"
    CANCEL = "standby cancel"
    FENCE = "standby fence"
    RESTORE = "restore"
    SETTINGS = "cluster settings"
    HEALTH = "cluster status"
    VERIFY = "cluster verify"
    NODE = "node"
    FRONTEND = "frontend"
    STOP = "stop the servers"
    STOP_NODE = "stop the node"


class Event(enum.StrEnum):
    """Happens without the operator."""

    APPLICATIONS_START = "applications start"
    DISK_FAILS = "disk fails"
    REGION_FAILS = "region fails"
    REGION_RETURNS = "region returns"
    PROMOTION_IS_KILLED = "promotion is killed"


SERVICES = {Command.NODE, Command.FRONTEND, Command.FOLLOW}
STOPPED_BY = {Command.STOP: [Command.FRONTEND, Command.NODE], Command.STOP_NODE: [Command.NODE]}
CLIENT_COMMANDS = {Command.SETTINGS, Command.HEALTH, Command.VERIFY}


@dataclasses.dataclass(frozen=True)
class Value:
    """Stands for a URL, path or address of a site."""

    kind: Kind
    site: str
    # Each cluster of a site has a folder with the next number.
    number: int = 0
    # The bucket in which the site's last restore or promotion has created its cluster. The operator copies it from that command.
    is_copied: bool = dataclasses.field(default=False, compare=False)

    def __str__(self) -> str:
        return f"{self.site}-{self.number}" if self.number else self.site


@dataclasses.dataclass(frozen=True)
class Step:
    name: str
    site: str
    action: Command | Event
    options: Mapping[str, Value] = dataclasses.field(default_factory=dict)
    flags: tuple[str, ...] = ()

    def with_options(self, options: Mapping[str, Value]) -> "Step":
        return dataclasses.replace(self, options={**self.options, **options})

    def with_flag(self, flag: str) -> "Step":
        return self if flag in self.flags else dataclasses.replace(self, flags=(*self.flags, flag))

    def without(self, name: str) -> "Step":
        options = {option: value for option, value in self.options.items() if option != name}
        return dataclasses.replace(self, options=options, flags=tuple(flag for flag in self.flags if flag != name))

    def named(self, name: str) -> "Step":
        return dataclasses.replace(self, name=name)

    @property
    def creates_cluster(self) -> bool:
        return self.action in (Command.PROMOTE, Command.RESTORE) and "--dry-run" not in self.flags


def bucket(site: str) -> Value:
    return Value(Kind.BUCKET, site)


def cluster_bucket(site: str) -> Value:
    return Value(Kind.BUCKET, site, is_copied=True)


def first_node(site: str, folder: int) -> dict[str, Value]:
    return {"--dir": Value(Kind.FOLDER, site, folder), "--node-listen": Value(Kind.NODE, site)}


def between(command: Command, primary: str, standby: str, *flags: str) -> Step:
    """A command of a standby that needs both buckets."""
    return Step(command.split()[-1], standby, command, {"--primary": bucket(primary), "--object-store": bucket(standby)}, flags)


def status(site: str) -> Step:
    return Step("status", site, Command.STATUS, {"--object-store": bucket(site)})


def promote(primary: str, standby: str, folder: int, *flags: str) -> Step:
    return between(Command.PROMOTE, primary, standby, *flags).with_options(first_node(standby, folder))


def restore(site: str, folder: int) -> Step:
    return Step("restore", site, Command.RESTORE, {"--object-store": bucket(site), **first_node(site, folder)})


def dry_run(site: str, folder: int) -> Step:
    return restore(site, folder).with_flag("--dry-run").named("dry-run")


def copy(source: str) -> Step:
    return restore(SPARE, 1).with_options({"--object-store": bucket(source), "--into": bucket(SPARE)}).named("copy")


def node(site: str, folder: int) -> Step:
    return Step(f"start-{site}-node", site, Command.NODE, {"--object-store": cluster_bucket(site), **first_node(site, folder)})


def frontend(site: str) -> Step:
    return Step(f"start-{site}-frontend", site, Command.FRONTEND, {"--object-store": cluster_bucket(site), "--metadata": Value(Kind.NODE, site)})


def stop(site: str) -> Step:
    return Step(f"stop-{site}", site, Command.STOP)


def stop_node(site: str) -> Step:
    return Step(f"stop-{site}-node", site, Command.STOP_NODE)


def client(name: str, site: str, command: Command, *arguments: str) -> Step:
    return Step(name, site, command, {"--endpoint": Value(Kind.ENDPOINT, site)}, arguments)


def heartbeat(site: str) -> Step:
    return client("heartbeat", site, Command.SETTINGS, "backup.heartbeat.ms=300")


def health(site: str) -> Step:
    return client("health", site, Command.HEALTH)


def verify(site: str) -> Step:
    return client("verify", site, Command.VERIFY, "--deep")


def event(happening: Event, site: str) -> Step:
    return Step(happening.replace(" ", "-"), site, happening)
