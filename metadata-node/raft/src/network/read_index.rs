//! The read index of a leader.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_metadata_state::deliberate_bugs::{self, DeliberateBug};
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};

use crate::problems::not_leader;
use crate::state_machine::Raft;

/// Returns the index that a read must include, if this node leads and a quorum confirms it.
pub(crate) async fn leader_read_index(raft: &Raft) -> Result<u64, Problem> {
    if deliberate_bugs::makes(DeliberateBug::AnswerWithoutQuorum) {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.current_leader == Some(metrics.id) {
            return Ok(metrics.last_applied.map_or(0, |applied| applied.index));
        }
    }
    match raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
        Ok(linearizer) => Ok(linearizer.read_log_id().log_id().index),
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
            Err(not_leader(&forward))
        }
        Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(missing))) => {
            Err(Problem::new(ErrorCode::NoQuorum, missing))
        }
        Err(RaftError::Fatal(fatal)) => Err(Problem::new(ErrorCode::Unavailable, fatal)),
    }
}
