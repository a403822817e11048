"""The applications. They append through every frontend that the operator starts, and remember what was acknowledged."""

import dataclasses
import http.client
import itertools
import pathlib
import random
import time
import urllib.error

from harness.waiting import wait_for
from steps import SPARE, Command
from world import Program, World

TOPICS = ["orders", "payments"]
# Once in this period, the follower compares the buckets, and the leader checks its backup.
GRACE_SECONDS = 3
PAUSE_SECONDS = 0.2


@dataclasses.dataclass(frozen=True)
class Record:
    topic: str
    offset: int
    value: str
    # Of the node that has acknowledged it.
    bucket: pathlib.Path
    # In seconds since the epoch.
    acknowledged: float
    cluster_created: float


class Clients:
    def __init__(self, world: World, chance: random.Random) -> None:
        self.world, self.chance = world, chance
        self.records: list[Record] = []
        self.numbers = itertools.count()
        self.has_topics = False
        # By the id of a cluster: when it first acknowledged a record.
        self.created: dict[str, float] = {}

    def begin(self, frontend: Program) -> None:
        wait_for("settings", lambda: frontend.server.call("PATCH", "/v1/cluster/settings", {"settings": {"delete.grace.ms": f"{GRACE_SECONDS}000"}}))
        for topic in TOPICS:
            frontend.server.call("PUT", f"/v1/topics/{topic}", {"partitions": 1})
        self.has_topics = True
        for _ in range(self.chance.randint(2, 4)):
            self.write()

    def write(self) -> set[str]:
        """Appends through each frontend that has a node, and returns the sites of the nodes that have accepted."""
        accepting = set()
        for frontend in self.world.running(Command.FRONTEND) if self.has_topics else []:
            node = self.world.node_of(frontend)
            if node and not node.path("--object-store").name.startswith(SPARE) and self.append(frontend, node):
                accepting.add(node.step.site)
        return accepting

    def write_for(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.write()
            time.sleep(PAUSE_SECONDS)

    def append(self, frontend: Program, node: Program) -> bool:
        topic = self.chance.choice(TOPICS)
        values = [f"record-{next(self.numbers):05}" for _ in range(self.chance.randint(1, 4))]
        try:
            [result] = frontend.server.call("POST", f"/v1/topics/{topic}/records", {"records": [{"value": value} for value in values]})["results"]
        except (OSError, http.client.HTTPException):
            return False
        now = time.time()
        created, bucket = self.created.setdefault(node.cluster(), now), node.path("--object-store")
        self.records += [Record(topic, result["base_offset"] + index, value, bucket, now, created) for index, value in enumerate(values)]
        return True

    def unreadable(self, frontend: Program) -> list[Record]:
        """The acknowledged records that a frontend does not return at their offsets."""
        found: dict[tuple[str, int], str] = {}
        for record in self.records:
            if (record.topic, record.offset) not in found:
                found |= fetch(frontend, record.topic, record.offset)
        return [record for record in self.records if found.get((record.topic, record.offset)) != record.value]


def fetch(frontend: Program, topic: str, offset: int) -> dict[tuple[str, int], str]:
    def attempt() -> list[dict[tuple[str, int], str]]:
        try:
            records = frontend.server.call("GET", f"/v1/topics/{topic}/partitions/0/records?offset={offset}")["records"]
        except urllib.error.HTTPError as error:
            # Only these are about the cluster, and not about the records.
            if b'"no_quorum"' in error.read() or error.code in (429, 504):
                raise
            records = []
        return [{(topic, record["offset"]): record["value"] for record in records}]

    return wait_for(f"fetch of {topic} at {offset}", attempt)[0]
