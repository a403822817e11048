//! The commands that feature level 12 stores in wrappers.

use carnax_rpc::released::{CommitExtendedSegments, CreateScramToken, PutQueueWakeup, UnitExtension};
use carnax_rpc::{CommitSegments, CreateToken, PutWakeup};

use super::{Apply, Command, Outcome};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::state::State;

impl Command {
    /// The command as an entry of this level stores it. Higher levels accept that form too.
    #[must_use]
    pub fn stored_at(self, level: FeatureLevel) -> Self {
        match self {
            command if level >= FeatureLevel::UNIT_EXTENSIONS => command,
            Self::CommitSegments(mut commit) => match UnitExtension::take_all(&mut commit) {
                extensions if extensions.is_empty() => Self::CommitSegments(commit),
                extensions => Self::CommitExtendedSegments(CommitExtendedSegments { commit, extensions }),
            },
            Self::CreateToken(mut token) => match token.keys.take() {
                None => Self::CreateToken(token),
                Some(keys) => Self::CreateScramToken(CreateScramToken { token, keys }),
            },
            Self::PutWakeup(mut wakeup) => match wakeup.for_queue.take() {
                None => Self::PutWakeup(wakeup),
                Some(queue) => Self::PutQueueWakeup(PutQueueWakeup { wakeup, queue }),
            },
            command => command,
        }
    }
}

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
