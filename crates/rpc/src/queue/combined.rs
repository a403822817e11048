//! The receives and settlements of many workers in one call.

use carnax_core::problem::Problem;
use serde::{Deserialize, Serialize};

use crate::{Callers, MessagesReceived, MessagesSettled, ReceiveMessages, SettleMessages, StreamCall};

/// Calls in one [`CombinedCalls`].
pub const COMBINED_CALLS_MAX: usize = 256;

/// Makes independent calls at the leader, in any order. Each gets one reply as soon as that is known, with its position.
/// Nodes up to version 0.3 lack the call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CombinedCalls {
    pub calls: Vec<WorkerCall>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkerCall {
    Receive(ReceiveMessages),
    Settle(SettleMessages),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkerReply {
    Received(MessagesReceived),
    Settled(MessagesSettled),
}

impl StreamCall for CombinedCalls {
    const NAME: &'static str = "CombinedCalls";
    const CALLERS: Callers = Callers::Frontends;
    type Item = (usize, Result<WorkerReply, Problem>);
}
