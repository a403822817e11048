//! The plans of merges and key compaction that may still upload erased records.
//!
//! A worker gives an object its id only when it uploads it, so `commit.deadline.ms` does not end a plan. The replacement is
//! refused, but the object must be dead before the erasure begins to wait for deletions.
//!
//! Design: `docs/dev/design/erasure.md`.

use std::collections::BTreeMap;

use carnax_core::id::LogIndex;
use carnax_core::time::Timestamp;
use carnax_rpc::{ErasureId, ErasureStage, JobKind};

use crate::State;

const REWRITING_JOBS: [JobKind; 2] = [JobKind::Merge, JobKind::CompactKeys];

/// When each lease has last asked this node for a plan, which ends its previous one. It is not replicated, so an unknown lease
/// counts as having an old plan. An entry from an earlier term is older than the real one, which is safe too.
#[derive(Debug, Default)]
pub struct RunningPlans(BTreeMap<(JobKind, LogIndex), Timestamp>);

impl RunningPlans {
    /// Notes a request for a plan, which must be made from this state or a later one.
    pub fn note_request(&mut self, state: &State, kind: JobKind, lease: Option<LogIndex>, now: Timestamp) {
        let holders: Vec<LogIndex> = state.jobs.holders(kind, now).map(|holder| holder.id).collect();
        if let Some(lease) = lease {
            self.0.insert((kind, lease), now);
        }
        self.0.retain(|(of, lease), _| *of != kind || holders.binary_search(lease).is_ok());
    }

    /// Whether an erasure must stay in the stage of uploads, because a worker may have a plan from before it.
    pub fn delay_erasure(&self, state: &State, id: ErasureId, now: Timestamp) -> bool {
        let erasure = state.erasure.keys.0.get(&id).filter(|erasure| erasure.stage == ErasureStage::Uploads);
        let Some(erasure) = erasure else { return false };
        REWRITING_JOBS.into_iter().any(|kind| {
            let mut asked = state.jobs.holders(kind, now).map(|holder| self.0.get(&(kind, holder.id)));
            asked.any(|asked| asked.is_none_or(|asked| *asked <= erasure.updated))
        })
    }
}
