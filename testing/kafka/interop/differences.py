"""Each difference from Kafka in the manual has a test.

A difference is an item of a list in the pages of `LISTS`, or a paragraph of docs/kafka/ that says "Unlike in Kafka". It is named by its
first words. If libraries react to it, all clients run a scenario. If a single response shows it, or no library causes it, a test of the
requests is enough.
"""

import dataclasses
import re
import runpy
from collections.abc import Callable, Iterator

from changes import first_use, group_protocols, ignored_settings, large_transaction, recent_records, recreation, slow_store
from clients import HERE
from holes import holes
from interruptions import frontends, load_balancer, lost_requests, rewind
from stage import Stage

Scenario = Callable[[Stage], None]
ROOT = HERE.parents[2]
LISTS = ["rules.md", "administration.md"]


@dataclasses.dataclass(frozen=True)
class Recorded:
    """The first words of a difference in ../reference/differences.py. compare.py fails if the responses no longer show it."""

    start: str

    def exists(self) -> bool:
        return any(reason.startswith(self.start) for reason in runpy.run_path(str(HERE.parent / "reference/differences.py"))["DIFFERENCES"])


@dataclasses.dataclass(frozen=True)
class Wire:
    """A test in frontend/tests/frontend/kafka/ that is not ignored."""

    module: str
    name: str

    def exists(self) -> bool:
        source = ROOT / f"frontend/tests/frontend/kafka/{self.module}.rs"
        return source.exists() and bool(re.search(rf"(?<!\])\n#\[tokio::test.*\nasync fn {self.name}\(", source.read_text()))


DIFFERENCES: dict[str, list[Scenario | Recorded | Wire]] = {
    # Topics and brokers
    "`acks`, the replication factor": [ignored_settings, Recorded("There are no replicas"), Recorded("Batches are stored as")],
    "A topic that is deleted and created again": [recreation, Wire("topic_ids", "a_topic_that_is_created_again_is_another_one")],
    "A changed topic configuration": [Wire("configs", "a_change_applies_on_other_frontends_after_ten_seconds")],
    "The configuration of brokers": [Recorded("Only the configuration of topics")],
    "A topic that is created at its first use": [first_use, Recorded("A topic that Metadata creates")],
    "There are no internal topics": [Recorded("There are no internal topics"), Wire("configs", "kafkas_internal_topics_are_not_created")],
    "Frontends are added and removed": [frontends, load_balancer],
    # Records
    "The message formats from before": [holes, Recorded("Messages of the formats 0 and 1"), Recorded("ListOffsets 0")],
    "[Retention]": [Wire("configs", "retention_counts_from_the_append_of_a_batch_with_old_timestamps")],
    "[Key compaction]": [recent_records],
    "There are no leader epochs": [frontends, Recorded("There are no leader epochs")],
    "The partitions of a fetch": [holes, Recorded("The partitions of a fetch share")],
    "A [fetch session]": [frontends, Wire("fetch_sessions", "a_session_belongs_to_its_connection_and_ends_with_a_full_request")],
    "A fetch of records that are not cached": [slow_store],
    "An idempotent producer must start": [recreation, Wire("predecessors", "java_begins_a_sequence_only_with_a_retry")],
    "After `topic undelete --replace`": [recreation],
    "A batch in flight behind": [
        Wire("outages", "a_producer_is_not_told_of_a_gap_behind_batches_that_may_be_stored"),
        Wire("recreated_topics", "batches_behind_one_without_a_topic_wait_for_its_retry"),
        Recorded("A batch behind one that has failed"),
    ],
    "A repeat of one of the last five": [lost_requests, Wire("predecessors", "other_records_with_the_numbers_of_the_last_batch_are_stored")],
    "A repeat of a batch older": [Wire("predecessors", "an_old_batch_is_a_duplicate_only_if_its_producer_sends_ahead")],
    "Produce responses have no": [lost_requests, Recorded("The response to an append lacks")],
    "The search for the newest timestamp": [Recorded("The search for the newest timestamp")],
    "A partition can end in a hole": [holes],
    "Bytes after a batch": [Recorded("Batches are stored as")],
    # Ends of transactions
    "A commit or an abort takes no offset": [holes, Recorded("The records of aborted transactions")],
    "A transaction ends in one step": [frontends, Wire("transactions/admin", "a_description_follows_the_transactions_of_an_id")],
    "In the protocol before `transaction.version=2`": [
        lost_requests,
        Wire("transactions/ending", "a_delayed_request_does_not_end_the_next_transaction"),
    ],
    "A batch outside of the open transaction": [
        large_transaction,
        Wire("transactions/errors", "a_batch_needs_an_open_transaction_with_its_partition"),
    ],
    "Waits for Carnax": [Wire("transactions/waits", "only_the_silence_of_a_producer_counts_against_its_timeout")],
    "A transactional id has no control": [
        Wire("transactions/errors", "the_id_and_the_timeout_are_checked"),
        Wire("transactions/offsets", "each_partition_of_a_large_request_has_its_own_result"),
    ],
    # Groups and offsets
    "The name of a group": [Recorded("Groups are part of the replicated state")],
    "Committed offsets outlast": [Wire("consumer_groups/offsets", "a_valid_offset_outlasts_its_retention")],
    "Session timeouts can be": [lost_requests, Recorded("Sessions can be as short"), Recorded("The frontend answers the first JoinGroup")],
    "A heartbeat or an offset commit that repeats": [
        Wire("consumer_groups/idle", "a_heartbeat_waits_only_if_it_is_infrequent_and_half_of_its_session_remains")
    ],
    "The leader epoch of an offset": [holes, Recorded("The leader epoch of an offset"), Recorded("A negative offset")],
    "DescribeGroups also describes": [Recorded("DescribeGroups also describes"), Recorded("The previous member id of a leader")],
    "With `group.protocol=consumer`, an earlier epoch": [
        Recorded("Each partition knows the epoch"),
        Recorded("A member of an unknown group"),
        Recorded("A group is stable"),
    ],
    "With `group.protocol=consumer`, Carnax assigns": [group_protocols],
    "A commit that has waited": [Wire("abandoned", "delayed_commits_move_no_offset_back_while_the_connection_seems_open")],
    "librdkafka retries failed commits": [
        rewind,
        Wire("consumer_groups/offsets", "commits_that_librdkafka_repeats_after_newer_ones_move_no_offset_back"),
    ],
    "Once a response describes 16 MiB": [
        Wire("consumer_groups/sizes", "groups_beyond_the_limit_of_a_response_are_not_described"),
        Wire("consumer_groups/sizes", "offsets_beyond_the_limit_of_a_response_are_fetched_with_the_next_request"),
    ],
    # Requests and logins
    "A request is [dropped]": [
        Wire("abandoned", "a_paused_frontend_finds_the_close_behind_the_requests"),
        Wire("stalled", "an_append_is_not_stored_after_its_client_has_given_it_up"),
    ],
    "A topic, partition or group that a request names twice": [Recorded("An element that a request names twice"), Recorded("Kafka drops parts")],
    "One port serves clients": [Recorded("One port serves clients"), Recorded("The name and the version of the client")],
    "Where Kafka answers an invalid request": [Recorded("Kafka fails with UNKNOWN_SERVER_ERROR")],
    # Topic configuration
    "`message.timestamp.difference.max.ms`": [Wire("configs", "all_spellings_of_kafka_are_accepted_and_invalid_values_are_not")],
    "Partitions list as many replicas": [
        ignored_settings,
        Wire("configs", "tools_read_back_the_replication_factor_and_a_default_that_they_have_set"),
    ],
    "`-1` is accepted": [Recorded("Released versions of Carnax accept -1")],
    "Topics such as `a.b`": [Recorded("Topic names may differ")],
}
SCENARIOS = {test.__name__.replace("_", "-"): test for tests in DIFFERENCES.values() for test in tests if callable(test)}


def check_manual() -> None:
    documented = list(documented_differences())
    findings = [f"not listed: {text[:100]}" for text in documented if not text.startswith(tuple(DIFFERENCES))]
    for start, tests in DIFFERENCES.items():
        if (count := sum(text.startswith(start) for text in documented)) != 1:
            findings.append(f"{count} differences start with: {start}")
        if not tests:
            findings.append(f"no test: {start}")
        findings += [f"not found: {test}" for test in tests if not callable(test) and not test.exists()]
    assert not findings, "\n".join(["docs/kafka/ does not match DIFFERENCES in testing/kafka/interop/differences.py", *findings])


def documented_differences() -> Iterator[str]:
    for page in sorted(ROOT.glob("docs/kafka/*.md")):
        for block in re.split(r"\n\n|\n(?=- )", page.read_text()):
            text = " ".join(block.split())
            if (text.startswith("- ") and page.name in LISTS) or "unlike in kafka" in text.lower():
                yield text.removeprefix("- ")
