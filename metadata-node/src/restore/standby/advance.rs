//! The two ways to a later state: the next entries, or the newest snapshot. Both copy objects, and commit nothing.

use std::collections::BTreeSet;

use carnax_core::id::LogIndex;
use carnax_metadata_raft::try_apply;
use carnax_metadata_state::archive::{ArchivedEntry, Holdings, chain};
use carnax_metadata_state::{Entry, State};
use carnax_object_store::ObjectStoreError;

use super::error::StandbyError;
use super::{Bucket, Standby};
use crate::metrics::standby::Metrics;
use crate::restore::copy::objects::Copier;
use crate::restore::load::{self, Loaded};
use crate::restore::{Named, RestoreError};
use crate::tasks::backup::{Vault, VaultError};

/// The archive objects of one step. More would save copies of short-lived objects, but a kill would undo more.
const BATCH_OBJECTS_MAX: usize = 8;
/// A step reads no further archive object after this many bytes.
const BATCH_BYTES: u64 = 16 * 1024 * 1024;

/// The two buckets.
#[derive(Debug, Clone)]
pub(super) struct Route {
    pub(super) standby: Standby,
    pub(super) primary: Bucket,
    pub(super) metrics: Metrics,
}

/// Consecutive entries, and the state after them.
pub(super) struct Batch {
    pub(super) entries: Vec<ArchivedEntry>,
    pub(super) state: State,
    pub(super) last: LogIndex,
}

impl Route {
    /// Reads the entries after a state, and copies the objects that they add. None if the primary lacks some of these, other
    /// than those that are known to be `missing`.
    pub(super) async fn next_batch(
        &self,
        source: &Vault,
        holdings: &Holdings,
        loaded: &Loaded,
        missing: &BTreeSet<String>,
    ) -> Result<Option<Box<Batch>>, StandbyError> {
        let mut batch =
            Box::new(Batch { entries: Vec::new(), state: loaded.state.clone(), last: loaded.last });
        let mut bytes = 0;
        for range in
            chain(loaded.last, holdings.ranges.iter().copied().collect()).into_iter().take(BATCH_OBJECTS_MAX)
        {
            let (entries, size) = match source.entries(range).await {
                Err(
                    VaultError::Archive { .. } | VaultError::ObjectStore(ObjectStoreError::NotFound { .. }),
                ) => break,
                read => read?,
            };
            entries.into_iter().try_for_each(|entry| batch.apply(entry))?;
            bytes += size;
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        let count = |bytes| self.metrics.count_copy(bytes);
        let copier = self.copier(&count);
        Box::pin(copier.copy_added(&loaded.state, &batch.state)).await?;
        if let Some(key) = copier.into_missing().difference(missing).next() {
            tracing::warn!(
                key,
                "object is missing or damaged in the primary's bucket, catching up from a snapshot"
            );
            return Ok(None);
        }
        Ok(Some(batch).filter(|batch| !batch.entries.is_empty()))
    }

    /// Reads the end of the primary's backup, which must be beyond `last`, and copies the objects that the standby lacks. Also
    /// returns those that the primary has lost. `is_first`: the bucket has no state yet that anything could read.
    pub(super) async fn newest(
        &self,
        source: &Vault,
        last: LogIndex,
        is_first: bool,
        known_missing: &BTreeSet<String>,
    ) -> Result<(Box<Loaded>, BTreeSet<String>), StandbyError> {
        // The primary deletes an object only after its backup has dropped it. So an object is lost if it was absent before a state
        // was read that still needs it. Any other absent object may just have been deleted during the copy.
        let mut absent_before = known_missing.clone();
        let mut is_repeated = false;
        loop {
            let loaded = self.load_newest(source, last).await?;
            let count = |bytes| self.metrics.count_copy(bytes);
            let mut copier = self.copier(&count);
            copier.replaces_versions = is_first;
            Box::pin(copier.copy_all(&loaded.state, &loaded.state)).await?;
            let absent = copier.into_missing();
            match absent.difference(&absent_before).next() {
                None => return Ok((loaded, absent)),
                Some(key) if is_repeated => return Err(StandbyError::Vanished(key.clone())),
                Some(_) => (absent_before, is_repeated) = (absent, true),
            }
        }
    }

    /// Copies objects of a state again, and returns those that the primary cannot supply.
    pub(super) async fn repair(
        &self,
        state: &State,
        keys: BTreeSet<String>,
    ) -> Result<BTreeSet<String>, StandbyError> {
        if keys.is_empty() {
            return Ok(keys);
        }
        let count = |bytes| self.metrics.count_copy(bytes);
        let mut copier = self.copier(&count);
        Box::pin(copier.repair(state, keys)).await?;
        let (objects, _) = copier.written();
        if objects > 0 {
            self.metrics.repaired_objects.inc_by(objects);
            tracing::warn!(objects, "copied objects that the standby lacked or had damaged");
        }
        Ok(copier.into_missing())
    }

    async fn load_newest(&self, source: &Vault, last: LogIndex) -> Result<Box<Loaded>, StandbyError> {
        let loaded = match Box::pin(load::load(source)).await {
            Err(RestoreError::Unusable(_)) => return Err(StandbyError::Stuck(last)),
            loaded => Box::new(loaded?.ok_or(StandbyError::NoBackup)?),
        };
        let deciding = Named::of(loaded.dropped.iter().filter(|rows| rows.decides));
        if deciding.count > 0 {
            return Err(RestoreError::Unsound(deciding.first).into());
        }
        if loaded.last <= last {
            return Err(StandbyError::Stuck(last));
        }
        tracing::info!(last = %loaded.last, "copying the newest state of the primary");
        self.metrics.catch_ups.inc();
        Ok(loaded)
    }

    fn copier<'a>(&'a self, on_copy: &'a (dyn Fn(u64) + Sync)) -> Copier<'a> {
        let own = &self.standby.bucket;
        let mut copier = Copier::new(&*self.primary.store, &*own.store, own.location()).skipping_missing();
        copier.on_copy = on_copy;
        copier
    }
}

impl Batch {
    fn apply(&mut self, entry: ArchivedEntry) -> Result<(), RestoreError> {
        let index = entry.index;
        if index <= self.last {
            return Ok(());
        }
        if !entry.bytes.is_empty() {
            let decoded =
                Entry::decode(&entry.bytes).map_err(|source| RestoreError::Entry { index, source })?;
            let time = decoded.log_time.max(self.state.log_time());
            try_apply(&mut self.state, index, &decoded).ok_or(RestoreError::Panicked { index, time })?;
        }
        self.last = index;
        self.entries.push(entry);
        Ok(())
    }
}
