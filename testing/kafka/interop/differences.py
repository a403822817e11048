"""Each difference from Kafka in the manual has a scenario that all clients run, or a reason why it has none.

A difference is an item of a list in the pages of `LISTS`, or a paragraph of docs/kafka/ that says "Unlike in Kafka". It is named by its
first words.
"""

import re
from collections.abc import Callable, Iterator

from changes import first_use, frontends, group_protocols, recent_records, recreation, slow_store
from clients import HERE
from holes import holes
from stage import Stage

Scenario = Callable[[Stage], None]
MANUAL = HERE.parents[2] / "docs/kafka"
LISTS = ["rules.md", "administration.md"]

# Reasons. ../reference/compare.py checks the responses themselves.
NO_EFFECT = "Clients get the same responses as from Kafka."
ADMINISTRATION = "Only admin clients and tools send these requests, and they pass the result on."
INVALID_REQUEST = "Libraries send no such request by themselves."
LIMIT = "It is a limit, and libraries pass its error on."
LOST_REQUEST = "It needs a request that is lost or delayed at one exact moment, which the simulation and the tests of the frontend arrange."
EVERY_CLIENT = "Each test of main.py has it, since no client can avoid it."

DIFFERENCES: dict[str, Scenario | str] = {
    # Topics and brokers
    "`acks`, the replication factor": NO_EFFECT,
    "A topic that is deleted and created again": recreation,
    "A changed topic configuration": "Clients get the responses of the former configuration, as they do before the change.",
    "The configuration of brokers": ADMINISTRATION,
    "A topic that is created at its first use": first_use,
    "There are no internal topics": ADMINISTRATION,
    "Frontends are added and removed": frontends,
    # Records
    "The message formats from before": holes,
    "[Key compaction]": recent_records,
    "There are no leader epochs": EVERY_CLIENT,
    "There are no fetch sessions": holes,
    "A fetch that waits for more than 16": holes,
    "A fetch of records that are not cached": slow_store,
    "An idempotent producer must start": recreation,
    "After `topic undelete --replace`": recreation,
    "A repeat of a batch older": LOST_REQUEST,
    "Produce responses have no": EVERY_CLIENT,
    "The search for the newest timestamp": ADMINISTRATION,
    "A partition can end in a hole": holes,
    "Bytes after a batch": INVALID_REQUEST,
    # Ends of transactions
    "A commit or an abort takes no offset": holes,
    "A transaction ends in one step": frontends,
    "In the protocol before `transaction.version=2`": frontends,
    "As in Kafka, that protocol": LOST_REQUEST,
    "A batch outside of the open transaction": LIMIT,
    "A transactional id has no control": LIMIT,
    # Groups and offsets
    "The name of a group": LIMIT,
    "Session timeouts can be": EVERY_CLIENT,
    "The leader epoch of an offset": EVERY_CLIENT,
    "DescribeGroups also describes": ADMINISTRATION,
    "With `group.protocol=consumer`, an earlier epoch": LOST_REQUEST,
    "With `group.protocol=consumer`, Carnax assigns": group_protocols,
    "A commit that has waited": LOST_REQUEST,
    "librdkafka retries failed commits": LOST_REQUEST,
    "Once a response describes 16 MiB": ADMINISTRATION,
    # Requests and logins
    "A request is [dropped]": LOST_REQUEST,
    "A topic, partition or group that a request names twice": INVALID_REQUEST,
    "One port serves clients": "The test `exchange` has the clients with SASL, and each scenario those without.",
    "Where Kafka answers an invalid request": INVALID_REQUEST,
    # Topic configuration
    "`message.timestamp.difference.max.ms`": ADMINISTRATION,
    "Partitions list as many replicas": ADMINISTRATION,
    "`-1` is accepted": ADMINISTRATION,
    "Topics such as `a.b`": ADMINISTRATION,
}
SCENARIOS = {scenario.__name__.replace("_", "-"): scenario for scenario in DIFFERENCES.values() if callable(scenario)}


def check_manual() -> None:
    documented = list(documented_differences())
    findings = [f"no scenario and no reason: {text[:100]}" for text in documented if not text.startswith(tuple(DIFFERENCES))]
    for start in DIFFERENCES:
        if (count := sum(text.startswith(start) for text in documented)) != 1:
            findings.append(f"{count} differences start with: {start}")
    assert not findings, "\n".join(["docs/kafka/ does not match DIFFERENCES in testing/kafka/interop/differences.py", *findings])


def documented_differences() -> Iterator[str]:
    for page in sorted(MANUAL.glob("*.md")):
        for block in re.split(r"\n\n|\n(?=- )", page.read_text()):
            text = " ".join(block.split())
            if (text.startswith("- ") and page.name in LISTS) or "unlike in kafka" in text.lower():
                yield text.removeprefix("- ")
