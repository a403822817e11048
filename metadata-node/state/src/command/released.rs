//! The commands that feature level 12 stores in wrappers.

use carnax_rpc::released::{CommitExtendedSegments, CreateScramToken, PutQueueWakeup};
use carnax_rpc::{CommitSegments, CreateToken, PutWakeup};

use super::{Apply, Outcome};
use crate::log::segment::Moment;
use crate::state::State;

impl Apply for CommitExtendedSegments {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        CommitSegments::try_from(self.clone())?.apply(state, at)
    }
}

impl Apply for CreateScramToken {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        CreateToken::from(self.clone()).apply(state, at)
    }
}

impl Apply for PutQueueWakeup {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        PutWakeup::from(self.clone()).apply(state, at)
    }
}
