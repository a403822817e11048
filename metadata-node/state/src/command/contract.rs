//! What the state machine and the metadata node expect of a command.

use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_rpc::{Call, PartitionNotice, TrimmedPartition};
use serde::{Deserialize, Serialize};

use super::{Command, Reply};
use crate::log::segment::Moment;
use crate::state::State;

/// The result of a command: its reply, or the reason for refusing it without side effects.
pub type Outcome = Result<Reply, Problem>;

/// What a command does.
pub(crate) trait Apply {
    /// Checks the command completely, then changes the state. The level of the entry has been checked, and the cluster is
    /// bootstrapped unless this is [`Command::Bootstrap`].
    fn apply(&self, state: &mut State, at: Moment) -> Outcome;
}

/// An RPC request that is a command by itself, so that a metadata node can propose it without code of its own.
pub trait CommandRequest: Call {
    /// Returns the command to propose.
    fn into_command(self) -> Command;

    /// Returns the reply to the RPC, or none if `reply` belongs to another command.
    fn from_reply(reply: Reply) -> Option<<Self as Call>::Reply>;
}

/// The argument of `visit_requests`.
pub trait RequestVisitor {
    /// Visits one type of request.
    #[must_use]
    fn visit<R: CommandRequest>(self) -> Self;
}

/// The reply to a trim, with a notice that is not part of the reply to its RPC.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trimmed {
    /// The log start after the command.
    pub log_start: Offset,
    /// The partition, if its long polls must ask again.
    pub woken: Option<PartitionNotice>,
}

impl From<Trimmed> for TrimmedPartition {
    fn from(trimmed: Trimmed) -> Self {
        Self { log_start: trimmed.log_start }
    }
}
