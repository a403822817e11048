//! Queries: pure functions on a state that does not change.

use std::collections::BTreeMap;
use std::ops::Bound;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{ClusterId, Incarnation, LogIndex, NodeId, PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_rpc::{
    DeletedTopicPage, DeletedTopicSummary, DescribeHoles, DescribeTopic, ListDeletedTopics, ListTopics,
    PartitionNotice, PlannedSlice, SegmentOutcome, TopicDescription, TopicPage, UnitOutcome, audit_topic_id,
};

mod agenda;
mod audit;
mod check;
mod compact;
mod deletable;
mod due;
mod due_object;
mod expendable;
mod fetch;
mod flush;
mod group;
mod inline;
mod job;
mod key_erasure;
mod lifetimes;
mod manifest;
mod merge;
mod mirror;
mod offsets;
mod page;
mod partitions;
mod pending;
mod placement;
mod producer;
mod queue;
mod registry;
mod retention;
mod table;
mod tails;
mod time_search;
mod timestamp_type;
mod token;
mod transaction;
mod unexpired;
mod usage;
mod wakeup;
mod work;

pub use crate::cluster::node::Node;
pub use agenda::Agenda;
pub use audit::{audit_state, missing_audit_topic};
pub use check::check_command;
pub use compact::planner::{CompactionPlanner, plan_compaction};
pub use due::{DueJob, DueWork, NextJob, describe_job, describe_maintenance, due_jobs, next_job};
pub use due_object::ObjectTopics;
pub use expendable::{Expendable, last_waiting_death};
pub use fetch::{plan_fetch, plan_fetches, read_inline_slices};
pub use flush::{FlushPlan, is_flush_due, plan_flush};
pub use group::classic::{
    ClassicJoinStatus, GroupPhaseTimeout, classic_assignment, classic_heartbeat, classic_join_status,
    classic_session, group_phases, must_assign,
};
pub use group::lag::{LargestLags, PartitionLag, largest_lags};
pub use group::{
    PendingRelease, Session, describe_group, describe_patterns, group_evictions, is_member_current,
    list_groups, member_assignment, must_confirm, pending_releases, sessions,
};
pub use inline::{accepts_inline, inline_mark, is_archive_urgent, needs_leader_memory, new_inline_mark};
pub use job::{find_dead, find_dead_with, find_orphan_tables, find_orphans, pending_erasure};
pub use key_erasure::{RunningPlans, blocking_objects, erasures_to_advance, list_erasures, plan_erasure};
pub use manifest::{list_dead, list_manifests, list_pages};
pub use merge::{MergePlanner, plan_merge};
pub use mirror::{
    count_uncopied, describe_mirrored_group, following_mirror, list_awaited_groups, list_copied_acls,
    list_mirrored_topics, mirrors,
};
pub use offsets::fetch_offsets;
pub use page::{pages_to_erase, pages_to_page_in, plan_page};
pub use pending::{awaited_worker, failing_wakeup, overdue_after, pending_work};
pub use placement::locate_key;
pub use producer::{
    describe_fencing_token, describe_producer, describe_settings, find_append, list_kafka_producers,
};
pub use queue::{
    QueueAnnouncement, QueueLosses, dead_letters, describe_queue, due_dead_letters, find_messages,
    find_once_key, find_once_records, has_dead_letter_topics, list_messages, list_queues, must_receive,
    next_dead_letters, queue_announcements, queue_assignment, queue_commands_per_second, queue_descriptions,
    queue_losses, queue_owner, queues_with_expired_leases, received, returns,
};
pub use registry::{describe_subject, find_schemas, list_schema_versions};
pub use retention::due_retention;
pub use table::{DueTables, TableHealth, has_tables, list_tables, plan_table, table_health};
pub use tails::SentTails;
pub use token::principals::{find_rights, list_acls, list_disabled, list_users};
pub use token::{find_scram_keys, find_token, list_tokens, was_configured};
pub use transaction::{describe_transaction, has_overdue_transaction, list_transactions};
pub use unexpired::find_unexpired;
pub use usage::{describe_inline_usage, describe_usage, has_usage_report, monthly_traffic};
pub use wakeup::{Announcement, announcement, has_wakeups, is_wakeup_stopped, list_wakeups, wakeups};
pub use work::{Pending, Work};

pub use crate::group::{EvictedGroup, GroupEvictions};

use crate::State;
use crate::command::{Outcome, Reply};
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::log::partition::{Partition, Slice};
use crate::log::topic::Topic;

/// Maximum number of topics on one page of [`list_topics`].
pub const PAGE_TOPICS_MAX: u32 = 1_000;

/// The end of a partition, for readers of open records.
fn reported_end(partition: &Partition) -> Offset {
    if deliberate_bugs::makes(DeliberateBug::StableAsEnd) { partition.stable_offset() } else { partition.end }
}

/// Describes one topic.
///
/// # Errors
/// `topic_not_found`, `topic_recreated`.
pub fn describe_topic(state: &State, request: &DescribeTopic) -> Result<TopicDescription, Problem> {
    let (id, topic) = state.topics.resolve(&request.topic)?;
    let mut offsets = if request.with_offsets { topic.offsets() } else { Vec::new() };
    for (offsets, partition) in offsets.iter_mut().zip(&topic.partitions) {
        offsets.archived_until = inline::archived_until(state, partition);
    }
    let ends = topic.partitions.iter().take(offsets.len()).map(|partition| reported_end(partition)).collect();
    Ok(TopicDescription { offsets, ends, ..state.mirrors.annotate(topic.describe(id)) })
}

/// Describes one topic with its offsets and holes.
///
/// # Errors
/// As [`describe_topic`].
pub fn describe_holes(state: &State, request: &DescribeHoles) -> Result<TopicDescription, Problem> {
    let (id, topic) = state.topics.resolve(&request.topic)?;
    let holes =
        topic.partition_refs(id).map(|known| state.groups.queues.holes.of(known.on).to_vec()).collect();
    let described =
        describe_topic(state, &DescribeTopic { topic: request.topic.clone(), with_offsets: true })?;
    Ok(TopicDescription { holes, ..described })
}

/// Lists topics in order of names. The time depends on the page only.
///
/// # Errors
/// `invalid_value` for a limit outside `1..=PAGE_TOPICS_MAX`.
pub fn list_topics(state: &State, request: &ListTopics) -> Result<TopicPage, Problem> {
    let limit = page_limit(request.limit, PAGE_TOPICS_MAX)?;
    if !request.ids.is_empty() {
        let known = request
            .ids
            .iter()
            .filter_map(|id| Some(state.mirrors.annotate(state.topics.live(*id)?.describe(*id))));
        let mut topics: Vec<TopicDescription> = known.take(limit).collect();
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        return Ok(TopicPage { topics, more: false });
    }
    let prefix = request.prefix.as_str();
    let Some(first) = first_name(prefix) else {
        return Ok(TopicPage { topics: Vec::new(), more: false });
    };
    let from = match (&request.after, &first) {
        (Some(after), _) if after.as_str() >= prefix => Bound::Excluded(after),
        (_, Bound::Included(first)) => Bound::Included(first),
        _ => Bound::Unbounded,
    };
    let named = state.topics.by_name.range::<_, TopicName>((from, Bound::Unbounded));
    // Programs that copy or delete every listed topic must not meet the audit log.
    let named = named.filter(|(_, id)| **id != audit_topic_id());
    let mut named = named.take_while(|(name, _)| name.as_str().starts_with(prefix));
    let page = named.by_ref().take(limit);
    let topics = page
        .filter_map(|(_, id)| Some(state.mirrors.annotate(state.topics.get(*id)?.describe(*id))))
        .collect();
    Ok(TopicPage { topics, more: named.next().is_some() })
}

/// Lists deleted topics in order of ids.
///
/// # Errors
/// `invalid_value` for a limit outside `1..=PAGE_TOPICS_MAX`.
pub fn list_deleted_topics(state: &State, request: &ListDeletedTopics) -> Result<DeletedTopicPage, Problem> {
    let limit = page_limit(request.limit, PAGE_TOPICS_MAX)?;
    let from = request.after.map_or(Bound::Unbounded, Bound::Excluded);
    let later = state.topics.by_id.range::<_, TopicId>((from, Bound::Unbounded));
    let mut deleted = later.filter_map(|(id, topic)| {
        let deletion = topic.deletion.filter(|_| request.name.iter().all(|name| *name == topic.name))?;
        Some(DeletedTopicSummary {
            topic_id: *id,
            name: topic.name.clone(),
            partitions: topic.partition_count(),
            bytes: topic.partitions.iter().map(|partition| partition.bytes()).sum(),
            has_table: deletion.table.is_some(),
            deleted: deletion.time,
            expires: deletion.time.saturating_add(state.settings.typed.undelete_period),
        })
    });
    Ok(DeletedTopicPage { topics: deleted.by_ref().take(limit).collect(), more: deleted.next().is_some() })
}

/// The partitions whose end or stable offset may have grown by the outcomes of an entry, with their ends, for the commit
/// feed. A retried commit reports its partitions again. It includes those in which a queue has messages earlier than before.
pub fn grown_partitions(outcomes: &[Outcome]) -> Vec<PartitionNotice> {
    let mut grown = BTreeMap::new();
    let mut add = |topic, partition, end: Offset| {
        let known = grown.entry((topic, partition)).or_insert(end);
        *known = end.max(*known);
    };
    for reply in outcomes.iter().flatten() {
        for notice in released_by(reply).iter().chain(woken_by(reply)) {
            add(notice.topic, notice.partition, notice.high_watermark);
        }
        if let Reply::TopicUndeleted(topic) = reply {
            for (index, bounds) in (0..).zip(&topic.offsets) {
                add(topic.topic_id, PartitionIndex(index), bounds.high_watermark);
            }
        }
        let (Reply::SegmentsCommitted(reply) | Reply::SegmentsSettled { committed: reply, .. }) = reply
        else {
            continue;
        };
        for segment in &reply.outcomes {
            let SegmentOutcome::Decided(units) = segment else { continue };
            for unit in units {
                let UnitOutcome::Accepted { slices, .. } = unit else { continue };
                for slice in slices {
                    let end = Offset(slice.base_offset.0.saturating_add(u64::from(slice.records)));
                    add(slice.topic, slice.partition, end);
                }
            }
        }
    }
    let notice = |((topic, partition), high_watermark)| PartitionNotice { topic, partition, high_watermark };
    grown.into_iter().map(notice).collect()
}

/// The partitions in which a command has ended transactions.
fn released_by(reply: &Reply) -> &[PartitionNotice] {
    match reply {
        _ if deliberate_bugs::makes(DeliberateBug::NoNoticeAtCommit) => &[],
        Reply::TransactionalProducerOpened(opened) => &opened.released,
        Reply::TransactionEnded(ended) => &ended.released,
        Reply::TransactionAborted(aborted) => &aborted.released,
        Reply::TransactionsExpired { released, .. } => released,
        _ => &[],
    }
}

/// The partitions in which the long polls of a queue must ask again after a command.
fn woken_by(reply: &Reply) -> &[PartitionNotice] {
    match reply {
        Reply::QueueChanged { woken, .. }
        | Reply::MessagesChanged { woken, .. }
        | Reply::MessagesRedriven { woken, .. }
        | Reply::MessagesSettled { woken, .. }
        | Reply::Retained { woken, .. }
        | Reply::SegmentsSettled { woken, .. } => woken,
        Reply::PartitionTrimmed(trimmed) => trimmed.woken.as_slice(),
        _ => &[],
    }
}

/// The setting `cluster.name`.
pub fn chosen_name(state: &State) -> Option<&str> {
    state.settings.name()
}

/// Key figures of the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The cluster, once it is bootstrapped.
    pub cluster: Option<ClusterId>,
    /// The incarnation, once the cluster is bootstrapped.
    pub incarnation: Option<Incarnation>,
    /// Number of voters in the bootstrap list; 0 before the bootstrap.
    pub voters_wanted: u32,
    /// Whether appends are accepted: `voters_wanted` nodes have voted at least once.
    pub appends_open: bool,
    /// Registered nodes, by id.
    pub nodes: Vec<(NodeId, Node)>,
    /// Index of the last applied entry.
    pub applied: LogIndex,
    pub log_time: Timestamp,
    pub topics: u64,
    pub partitions: u64,
    /// Slices in memory.
    pub slices: u64,
    /// Number of slices above which appends are refused.
    pub slices_max: u64,
    /// Manifest pages.
    pub pages: u64,
    /// Segments with live slices.
    pub segments: u64,
    /// Segments that are not in the object store yet.
    pub inline_segments: u64,
    /// Their bytes, as limited by `inline.bytes`.
    pub inline_bytes: u64,
    /// The effective value of `inline.bytes.per.second`.
    pub inline_rate_max: u64,
    /// Offsets of inline segments that may not be in the archive of the log yet.
    pub inline_unarchived: u64,
    /// Dead segments and manifest pages that are not deleted yet.
    pub dead_segments: u64,
    /// Sessions, including expired ones that are not removed yet.
    pub sessions: u64,
    /// Known producers.
    pub producers: u64,
    /// Known idempotency keys.
    pub idempotency_keys: u64,
    /// Slices in the replies that are stored for producers and keys; at most
    /// [`REMEMBERED_SLICES_MAX`](carnax_core::limits::REMEMBERED_SLICES_MAX).
    pub remembered_slices: u64,
    /// Partitions of idempotent Kafka producers.
    pub kafka_partitions: u64,
    /// Transactional ids, with or without an open transaction.
    pub transactional_ids: u64,
    pub open_transactions: u64,
    /// Log time at which the oldest open transaction began.
    pub oldest_transaction: Option<Timestamp>,
    /// Consumer groups.
    pub groups: u64,
    pub group_members: u64,
}

/// Returns the key figures; the time does not depend on the size of the state.
pub fn status(state: &State) -> Status {
    let unlisted = u64::from(state.topics.get(audit_topic_id()).is_some());
    let cluster = state.cluster.as_ref();
    let nodes = cluster.into_iter().flat_map(|cluster| &cluster.nodes);
    Status {
        cluster: cluster.map(|cluster| cluster.id),
        incarnation: cluster.map(|cluster| cluster.incarnation),
        voters_wanted: cluster.map_or(0, |cluster| cluster.voters_wanted),
        appends_open: cluster.is_some_and(|cluster| cluster.appends_open),
        nodes: nodes.map(|(id, node)| (*id, node.clone())).collect(),
        applied: state.applied,
        log_time: state.log_time,
        topics: state.topics.by_name.len() as u64 - unlisted,
        partitions: state.topics.partition_count - state.topics.deleted_partitions - unlisted,
        slices: state.topics.slice_count,
        slices_max: state.slices_allowed(),
        pages: state.topics.page_count,
        segments: state.segments.live_count(),
        inline_segments: state.segments.inline().len() as u64,
        inline_bytes: state.segments.inline().bytes(),
        inline_rate_max: state.inline_rate_max(),
        inline_unarchived: state.inline_window.waiting(),
        dead_segments: state.segments.dead().len() as u64 + state.dead_pages.len() as u64,
        sessions: state.sessions.len() as u64,
        producers: state.producers.len() as u64,
        idempotency_keys: state.keys.len() as u64,
        remembered_slices: state.producers.slices().saturating_add(state.keys.slices()),
        kafka_partitions: state.kafka_producers.partition_count() as u64,
        transactional_ids: state.transactions.len() as u64,
        open_transactions: state.transactions.open_count() as u64,
        oldest_transaction: state.transactions.oldest_open().map(|(_, known)| known.last_used),
        groups: state.groups.by_name.len() as u64,
        group_members: state.groups.member_count,
    }
}

/// Checks the number of rows that a page may have.
fn page_limit(limit: u32, max: u32) -> Result<usize, Problem> {
    if (1..=max).contains(&limit) {
        return Ok(usize::try_from(limit).unwrap_or(usize::MAX));
    }
    let detail = format_args!("page limit out of range: {limit}, allowed 1 to {max}");
    Err(Problem::new(ErrorCode::InvalidValue, detail).with(|facts| facts.limit = Some(u64::from(max))))
}

/// The lower bound of names with a prefix; none if no valid name has it.
fn first_name(prefix: &str) -> Option<Bound<TopicName>> {
    if prefix.is_empty() {
        return Some(Bound::Unbounded);
    }
    // `.` and `..` are prefixes of names but no names; `-` is the lowest character that may follow.
    let name = prefix.parse().or_else(|_| format!("{prefix}-").parse());
    name.ok().map(Bound::Included)
}

fn planned(state: &State, topic: &Topic, slice: &Slice) -> Option<PlannedSlice> {
    let (key, segment) = state.segments.object(slice.segment)?;
    let rewritten = state.segments.rewritten().contains_key(&slice.segment);
    Some(PlannedSlice {
        segment: key,
        segment_size: u64::from(segment.size),
        bytes: slice.bytes(),
        base_offset: slice.base,
        end_offset: slice.end(),
        max_timestamp: slice.max_timestamp,
        append_time: segment.append_time,
        rewritten,
        timestamp_type: (!rewritten).then(|| topic.timestamp_type_in(slice.segment)),
    })
}
