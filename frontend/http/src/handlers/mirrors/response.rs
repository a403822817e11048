//! Mirrors as the API shows them.

use std::time::Duration;

use carnax_core::name::TopicPattern;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_mirror::inspect::MirrorFinding;
use carnax_rpc::mirror::{Fence, MirrorOptions, MirrorStatus, PartitionStatus, Phase, Stop, TopicStatus};
use serde::Serialize;
use utoipa::ToSchema;

pub(super) const NO_WORKER: &str =
    "no worker yet; if this lasts, start a frontend with the role maintain and --mirror-sources";
/// Three polls of the source.
const DIRECT_WRITES_RECENT: Duration = Duration::from_secs(15);

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct MirrorsResponse {
    pub(super) mirrors: Vec<MirrorResponse>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct MirrorResponse {
    name: String,
    state: MirrorState,
    options: MirrorOptionsResponse,
    /// The frontends that run the mirror.
    workers: Vec<String>,
    /// Human-readable descriptions of current failures. The failed steps are retried.
    problems: Vec<String>,
    /// The lag of the slowest topic.
    lag_seconds: u64,
    lag_offsets: u64,
    stopped_partitions: usize,
    topic_count: usize,
    /// In order of their names; empty in a list of mirrors.
    topics: Vec<MirroredTopicResponse>,
    /// In the response to a promotion: what the source has, and the promoted topics lack.
    pub(super) findings: Vec<MirrorFinding>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum MirrorState {
    Following,
    Paused,
    Draining,
    Promoted,
}

#[derive(Debug, Serialize, ToSchema)]
struct MirrorOptionsResponse {
    topics: Vec<TopicPattern>,
    exclude: Vec<TopicPattern>,
    groups: Vec<String>,
    forward: bool,
    /// Whether the source had a schema registry when the options were set.
    schemas: bool,
    acls: bool,
    bytes_per_second: Option<u64>,
    workers: u8,
}

#[derive(Debug, Serialize, ToSchema)]
struct MirroredTopicResponse {
    name: TopicName,
    /// The phase of the topic, which is never `paused`.
    phase: MirrorState,
    forced: bool,
    /// Whether it was promoted after the source was truncated or replaced, so that any record of the source may be missing.
    diverged: bool,
    /// Whether the mirror has yet to fence the source after a forced promotion, or to lift its fence after a failed one.
    fence_pending: bool,
    /// The time since `complete_at`, or since the start of the first copy.
    lag_seconds: u64,
    lag_offsets: u64,
    /// After the promotion: the offsets of the source that are known to be missing here.
    surplus_offsets: u64,
    /// Every record that the source acknowledged before this time is copied; null during the first copy.
    complete_at: Option<Timestamp>,
    /// Whether the source has recently received records that were not forwarded.
    has_direct_writers: bool,
    /// Why the last promotion was abandoned.
    failure: Option<String>,
    partitions: Vec<MirroredPartitionResponse>,
}

#[derive(Debug, Serialize, ToSchema)]
struct MirroredPartitionResponse {
    partition: u32,
    end: Offset,
    /// The next offset at the source, as last seen.
    source_end: Offset,
    /// Why the copy waits for an operator, with the next step.
    stopped: Option<String>,
    /// The end of the copy at the promotion.
    copied_end: Option<Offset>,
    /// The offset of the first record after the promotion.
    first_new_offset: Option<Offset>,
    /// The first offset that the source deleted during the copy, before it was copied.
    skipped_from: Option<Offset>,
    /// One past the last such offset.
    skipped_to: Option<Offset>,
}

impl MirrorResponse {
    pub(super) fn new(status: MirrorStatus, topics: &[TopicStatus], now: Timestamp) -> Self {
        let mut response = Self::summary(status, topics, now);
        response.topics = topics
            .iter()
            .filter(|topic| !topic.partitions.is_empty())
            .map(|topic| topic_response(topic, now))
            .collect();
        response.topics.sort_by(|a, b| a.name.cmp(&b.name));
        response
    }

    pub(super) fn summary(
        MirrorStatus { mirror, workers, mut problems, .. }: MirrorStatus,
        all: &[TopicStatus],
        now: Timestamp,
    ) -> Self {
        let unpromoted = || all.iter().filter(|topic| !topic.stored.phase.is_promoted());
        let state = if !all.is_empty() && unpromoted().next().is_none() {
            MirrorState::Promoted
        } else if mirror.is_paused {
            MirrorState::Paused
        } else if unpromoted().any(|topic| topic.stored.phase != Phase::Following) {
            MirrorState::Draining
        } else {
            MirrorState::Following
        };
        problems.extend(workers.is_empty().then(|| NO_WORKER.to_owned()));
        let MirrorOptions {
            topics,
            exclude,
            groups,
            forward,
            schemas,
            acls,
            bytes_per_second,
            workers: parts,
        } = mirror.options;
        Self {
            name: mirror.name,
            state,
            options: MirrorOptionsResponse {
                topics,
                exclude,
                groups,
                forward,
                schemas,
                acls,
                bytes_per_second,
                workers: parts,
            },
            workers,
            problems,
            lag_seconds: unpromoted().map(|topic| topic.lag_seconds(now)).max().unwrap_or(0),
            lag_offsets: unpromoted().map(TopicStatus::uncopied).fold(0, u64::saturating_add),
            stopped_partitions: unpromoted().flat_map(TopicStatus::stops).count(),
            topic_count: all.iter().filter(|topic| !topic.partitions.is_empty()).count(),
            topics: Vec::new(),
            findings: Vec::new(),
        }
    }
}

pub(super) fn has_direct_writers(TopicStatus { stored, .. }: &TopicStatus, now: Timestamp) -> bool {
    !stored.phase.is_promoted()
        && stored.direct_write_at.is_some_and(|time| now.since(time) < DIRECT_WRITES_RECENT)
}

fn topic_response(topic: &TopicStatus, now: Timestamp) -> MirroredTopicResponse {
    let stored = &topic.stored;
    let (phase, fence_pending) = match stored.phase {
        Phase::Following => (MirrorState::Following, stored.fence == Fence::Pending),
        Phase::Draining { .. } => (MirrorState::Draining, false),
        Phase::Promoted { .. } => {
            (MirrorState::Promoted, matches!(stored.fence, Fence::None | Fence::Pending))
        }
    };
    let (lag_offsets, surplus_offsets) =
        if stored.phase.is_promoted() { (0, topic.uncopied()) } else { (topic.uncopied(), 0) };
    let partition = |(partition, PartitionStatus { end, stored, .. }): (u32, &PartitionStatus)| {
        MirroredPartitionResponse {
            partition,
            end: *end,
            source_end: Offset(stored.source_end),
            stopped: stored.stop.as_ref().map(|stop| explain(stop, *end)),
            copied_end: stored.promoted.map(|(copied, _)| copied),
            first_new_offset: stored.promoted.map(|(_, first_new)| first_new),
            skipped_from: stored.skipped.map(|(from, _)| from),
            skipped_to: stored.skipped.map(|(_, to)| to),
        }
    };
    MirroredTopicResponse {
        name: stored.name.clone(),
        phase,
        forced: matches!(stored.phase, Phase::Promoted { is_forced: true, .. }),
        diverged: stored.phase.has_diverged(),
        fence_pending,
        lag_seconds: topic.lag_seconds(now),
        lag_offsets,
        surplus_offsets,
        complete_at: topic.complete_at,
        has_direct_writers: has_direct_writers(topic, now),
        failure: stored.failure.clone(),
        partitions: (0..).zip(&topic.partitions).map(partition).collect(),
    }
}

fn explain(stop: &Stop, end: Offset) -> String {
    const DIVERGED: &str = "the whole topic is stopped; delete it here to copy it again, or keep it with `carnax mirror promote --force`";
    match stop {
        Stop::Deleted(start) => format!(
            "the source deleted offsets {end}..{start} before they were copied; `carnax mirror resume --skip-deleted` continues without them"
        ),
        Stop::Truncated => format!("the source was truncated below offset {end}, so {DIVERGED}"),
        Stop::Replaced => format!("the source has another topic with this name, so {DIVERGED}"),
        Stop::Unreadable(reason) => format!(
            "unreadable batch at offset {end}: {reason}; repair or delete it at the source, then run `carnax mirror resume`"
        ),
    }
}
