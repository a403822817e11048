//! The calls that idle consumers repeat every few seconds, and the batch in which a frontend sends them.
//!
//! Design: `docs/dev/design/idle-consumers.md`.

use std::time::Duration;

use carnax_core::limits;
use serde::{Deserialize, Serialize};

use crate::{
    Call, ClassicHeartbeat, CommitOffsets, CommittedNow, Heartbeat, HeartbeatClassicGroup, HeartbeatQueue,
    MemberAssignment, OffsetCommit, OffsetsCommitted,
};

/// Maximum number of calls in one [`RepeatCalls`].
pub const REPEATED_CALLS_MAX: usize = 256;
/// Maximum number of partitions in each call and reply of a batch. With the longest topic names, the replies have 10 MB.
pub const REPEATED_PARTITIONS_MAX: usize = 128;

/// Makes independent calls at the leader. Feature level 17.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepeatCalls {
    pub calls: Vec<RepeatedCall>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RepeatedCall {
    Heartbeat(Heartbeat),
    ClassicHeartbeat(HeartbeatClassicGroup),
    QueueHeartbeat(HeartbeatQueue),
    /// An offset commit that is answered only if it changes nothing. It is never proposed.
    Commit(CommitOffsets),
}

/// The reply to [`RepeatCalls`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallsRepeated {
    /// One entry for each call, in their order. `None`: the call must be sent alone, which also yields its error.
    pub replies: Vec<Option<RepeatedReply>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepeatedReply {
    Assignment(MemberAssignment),
    ClassicHeartbeat(ClassicHeartbeat),
    CommitUnchanged,
}

impl RepeatedReply {
    /// Returns `None` if the assignment is too large for a batch.
    pub fn from_assignment(assignment: MemberAssignment) -> Option<Self> {
        fits_batch(&assignment).then_some(Self::Assignment(assignment))
    }
}

/// A call that can be part of [`RepeatCalls`].
pub trait Repeatable: Call {
    /// Returns the call as a part of a batch; `None` if it is too large, or certain to change something.
    fn to_repeated(&self) -> Option<RepeatedCall>;

    /// Returns `None` for the reply to another kind of call.
    fn from_repeated(reply: RepeatedReply) -> Option<Self::Reply>;

    /// Returns the time within which the call must succeed again; `None` if its reply is too large for a batch.
    fn session_timeout(reply: &Self::Reply) -> Option<Duration>;
}

impl Repeatable for Heartbeat {
    fn to_repeated(&self) -> Option<RepeatedCall> {
        let owned = self.kafka.as_ref().and_then(|kafka| kafka.owned.as_ref()).map_or(0, Vec::len);
        (owned <= REPEATED_PARTITIONS_MAX).then(|| RepeatedCall::Heartbeat(self.clone()))
    }

    fn from_repeated(reply: RepeatedReply) -> Option<MemberAssignment> {
        if let RepeatedReply::Assignment(assignment) = reply { Some(assignment) } else { None }
    }

    fn session_timeout(reply: &MemberAssignment) -> Option<Duration> {
        fits_batch(reply).then(|| Duration::from_millis(reply.session_timeout_millis))
    }
}

impl Repeatable for HeartbeatQueue {
    fn to_repeated(&self) -> Option<RepeatedCall> {
        Some(RepeatedCall::QueueHeartbeat(self.clone()))
    }

    fn from_repeated(reply: RepeatedReply) -> Option<MemberAssignment> {
        Heartbeat::from_repeated(reply)
    }

    fn session_timeout(reply: &MemberAssignment) -> Option<Duration> {
        Heartbeat::session_timeout(reply)
    }
}

impl Repeatable for HeartbeatClassicGroup {
    fn to_repeated(&self) -> Option<RepeatedCall> {
        Some(RepeatedCall::ClassicHeartbeat(self.clone()))
    }

    fn from_repeated(reply: RepeatedReply) -> Option<ClassicHeartbeat> {
        if let RepeatedReply::ClassicHeartbeat(heartbeat) = reply { Some(heartbeat) } else { None }
    }

    fn session_timeout(reply: &ClassicHeartbeat) -> Option<Duration> {
        Some(Duration::from_millis(reply.session_timeout_millis))
    }
}

impl Repeatable for CommitOffsets {
    fn to_repeated(&self) -> Option<RepeatedCall> {
        // Metadata would multiply the size of a batch.
        let is_unmoved = |commit: &OffsetCommit| {
            commit.offset.map(CommittedNow::Offset) == Some(commit.from) && commit.metadata.is_empty()
        };
        let is_repeatable =
            self.offsets.len() <= REPEATED_PARTITIONS_MAX && self.offsets.iter().all(is_unmoved);
        is_repeatable.then(|| RepeatedCall::Commit(self.clone()))
    }

    fn from_repeated(reply: RepeatedReply) -> Option<OffsetsCommitted> {
        (reply == RepeatedReply::CommitUnchanged).then_some(OffsetsCommitted { ignored: false })
    }

    /// No session depends on an offset commit, so any long time will do.
    fn session_timeout(_: &OffsetsCommitted) -> Option<Duration> {
        Some(limits::MEMBER_SESSION_MAX)
    }
}

fn fits_batch(assignment: &MemberAssignment) -> bool {
    let partitions: usize = assignment.partitions.iter().map(|topic| topic.partitions.len().max(1)).sum();
    partitions <= REPEATED_PARTITIONS_MAX
}

calls! {
    made by Frontends:
    RepeatCalls => CallsRepeated;
}
