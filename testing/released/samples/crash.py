"""Kills all servers under load, so that the logs of the three nodes have different ends."""

import contextlib
import dataclasses
import itertools
import signal
import threading
import time

from api import Api
from bucket import Bucket
from harness.waiting import wait_for
from servers import Servers

WRITERS_PER_TOPIC = 2
PAUSE_SECONDS = 0.1
# The number of further acknowledgements in each topic before the next step.
STEP_RECORDS = 4
# Enough for each writer's next append to reach the leader, and less than an election timeout.
UNCOMMITTED_SECONDS = 0.6


@dataclasses.dataclass
class Load:
    topic: str
    sent: list[str] = dataclasses.field(default_factory=list)
    # Offsets and values, in the order of the responses.
    acknowledged: list[tuple[int, str]] = dataclasses.field(default_factory=list)
    # The number of acknowledged records that the backup and the standby must have.
    archived: int = 0

    def write(self, api: Api, writer: int) -> None:
        """Ends with the first failure."""
        with contextlib.suppress(OSError):
            for number in itertools.count():
                value = f"{writer}-{number}"
                self.sent.append(value)
                [result] = api.append(self.topic, {"value": value})["results"]
                self.acknowledged.append((result["base_offset"], value))
                time.sleep(PAUSE_SECONDS)


def wait_for_more(loads: list[Load]) -> None:
    goals = [(load, len(load.acknowledged) + STEP_RECORDS) for load in loads]
    wait_for("acknowledged records", lambda: all(len(load.acknowledged) >= goal for load, goal in goals), pause_seconds=0.02)


def crash_under_load(servers: Servers, loads: list[Load], buckets: list[Bucket]) -> str:
    """Returns the name of the last leader, which has uncommitted entries. One follower also lacks committed ones."""
    writers = [threading.Thread(target=load.write, args=(servers.api, writer)) for load in loads for writer in range(WRITERS_PER_TOPIC)]
    for writer in writers:
        writer.start()

    wait_for_more(loads)
    for load in loads:
        load.archived = len(load.acknowledged)
    servers.wait_for_archive(*buckets)

    leader = servers.leader()
    first, second = (node for node in servers.nodes if node is not leader)
    first.signal(signal.SIGSTOP)
    wait_for_more(loads)
    second.signal(signal.SIGSTOP)
    time.sleep(UNCOMMITTED_SECONDS)

    servers.kill()
    for writer in writers:
        writer.join()
    return leader.name
