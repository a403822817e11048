//! Which followers have accepted this leader after a read began.
//!
//! openraft matches replies to requests by log id. It therefore takes a late reply to entries for the reply to a commit notice
//! that it sent afterwards, and can confirm a read although no follower has received anything since.
//!
//! Design: `docs/dev/design/raft.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use carnax_core::id::NodeId;

/// When a request was sent, or when a read began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Round {
    pub(super) term: u64,
    /// The number of reads that this process had begun.
    pub(super) reads: u64,
}

/// Clones share their content.
#[derive(Debug, Clone, Default)]
pub(super) struct Confirmations(Arc<Mutex<Rounds>>);

#[derive(Debug, Default)]
struct Rounds {
    reads: u64,
    answered: BTreeMap<NodeId, Round>,
}

impl Confirmations {
    /// Returns the number of the new read.
    pub(super) fn begin_read(&self) -> u64 {
        let mut rounds = self.lock();
        rounds.reads += 1;
        rounds.reads
    }

    /// The round of a request that is not sent yet.
    pub(super) fn round(&self, term: u64) -> Round {
        Round { term, reads: self.lock().reads }
    }

    /// Records a reply that names no higher vote.
    pub(super) fn record(&self, follower: NodeId, round: Round) {
        self.lock().answered.entry(follower).and_modify(|known| *known = round.max(*known)).or_insert(round);
    }

    /// Whether the leader and those who have answered since a read began are a majority of each set of voters.
    pub(super) fn has_quorum(&self, leader: u64, voters: &[BTreeSet<u64>], read: Round) -> bool {
        let rounds = self.lock();
        let has_confirmed = |voter: &&u64| {
            let answered = rounds.answered.get(&NodeId(**voter));
            **voter == leader
                || answered.is_some_and(|round| round.term == read.term && round.reads >= read.reads)
        };
        voters.iter().all(|set| set.iter().filter(has_confirmed).count() > set.len() / 2)
    }

    fn lock(&self) -> MutexGuard<'_, Rounds> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
