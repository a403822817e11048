//! Restores the running cluster into other buckets, as `restore --into --until` does.
//!
//! A copy must equal the state that the nodes had at that time, apart from the changes of every restore. It reads the bucket
//! without the network, so no object is deleted meanwhile, and the bucket decides whether a refusal is right.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::cluster_document::{self, IncarnationDocument};
use carnax_core::id::{Incarnation, LogIndex};
use carnax_core::manifest_page::ManifestPage;
use carnax_core::object_key::{ArchiveKey, INCARNATION, SegmentKey, SnapshotKey, table_metadata};
use carnax_core::segment::{Footer, SliceEntry};
use carnax_core::time::Timestamp;
use carnax_metadata_node::{
    CopyTarget, Disk, MemoryNodeDisk, RestoreComponents, RestoreError, RestoreOptions, Restored, restore_copy,
};
use carnax_metadata_state::restore::{self, GapSegment, NewCluster};
use carnax_metadata_state::{State, answer, invariant, snapshot};
use carnax_object_store::{GetRange, MemoryStore, ObjectStore, ObjectStoreError};
use carnax_rpc::UnitSlice;
use tokio::time::sleep;

use crate::history::Recorder;
use crate::hosts::{HostResult, unused_url};
use crate::world::{START, SeededEntropy, SimulatedClock, SplitMix, faults_end, now};

/// A little more than `delete.grace.ms`, so that some copies lack objects.
const AGE_MAX: Duration = Duration::from_millis(2_300);

/// Makes copies until the faults end.
pub(super) async fn run(seed: u64, bucket: Arc<MemoryStore>, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    loop {
        let pause = random.between(Duration::from_millis(500), Duration::from_secs(2));
        sleep(pause.min(faults_end().saturating_sub(now()))).await;
        let until = START.saturating_add(now() - random.between(Duration::ZERO, AGE_MAX.min(now())));
        let copied = Box::pin(copy(random.next(), &bucket, until, &recorder)).await;
        recorder.count(copied.map_err(|error| format!("copy until {:?}: {error}", until.since(START)))?);
        if now() >= faults_end() {
            invariant::keep_states(false);
            return Ok(());
        }
    }
}

/// Makes and checks one copy. Returns the name of the event.
async fn copy(
    seed: u64,
    bucket: &Arc<MemoryStore>,
    until: Timestamp,
    recorder: &Recorder,
) -> Result<&'static str, Box<dyn Error>> {
    let (disk, store) = (MemoryNodeDisk::default(), Arc::new(MemoryStore::new()));
    let components = RestoreComponents {
        clock: Arc::new(SimulatedClock::default()),
        entropy: Arc::new(SeededEntropy::new(seed)),
        object_store: Arc::clone(bucket) as Arc<dyn ObjectStore>,
        disk: Disk::Memory(Box::new(disk.clone())),
    };
    let settings = crate::restore::settings(1, 0)?;
    let run = |target| {
        Box::pin(restore_copy(&settings, RestoreOptions::default(), &components, Some(until), target))
    };
    let target = CopyTarget { store: Arc::clone(&store) as Arc<dyn ObjectStore>, url: unused_url()? };
    let backed_up = backup_ends(recorder).pop_last();
    let report = match run(Some(target)).await {
        Ok(report) => report,
        Err(RestoreError::NoBackup) if backup_end(Incarnation(1), recorder).is_none() => {
            return Ok("copies before the first backup");
        }
        Err(
            RestoreError::OutsideBackup { complete_from, .. } | RestoreError::Incomplete { complete_from },
        ) if until < complete_from => {
            return Ok("copies beyond the history");
        }
        Err(RestoreError::Incomplete { .. }) => {
            let report = run(None).await?;
            return match ends_at_gap(&report, recorder) {
                true => Ok("copies at a gap of the archive"),
                false => Err(format!("refused: {report}").into()),
            };
        }
        Err(error) => return Err(error.into()),
    };
    let incarnation = report.restored_from;
    let end = backup_end(incarnation, recorder).ok_or("there is no backup")?;
    let earlier = state_at(until, incarnation, end, bucket).await?;
    let actual = carnax_metadata_raft::seeded_state(disk.raft)?.ok_or("the disk has no snapshot")?;

    // The access rights are those at the end of the backup, which can move during the copy.
    let mut is_expected = false;
    for (incarnation, end) in backup_ends(recorder).into_iter().filter(|end| Some(*end) >= backed_up) {
        let mut expected = earlier.clone();
        restore::copy::adopt_access(
            &mut expected,
            &state_at(Timestamp::from_millis(i64::MAX), incarnation, end, bucket).await?,
        );
        restart(&mut expected, &actual, &report, &store).await?;
        is_expected |= encode(&expected)? == encode(&actual)?;
    }
    if !is_expected {
        return Err(format!("it differs from the state after entry {}: {report}", earlier.applied()).into());
    }
    check_objects(&actual, bucket, &store).await?;
    Ok("copies")
}

/// The last state up to a time and an entry.
async fn state_at(
    until: Timestamp,
    incarnation: Incarnation,
    end: LogIndex,
    bucket: &MemoryStore,
) -> Result<State, Box<dyn Error>> {
    let newest: IncarnationDocument = cluster_document::parse(&get(bucket, INCARNATION).await?)?;
    let former = newest.former.iter().find(|former| former.incarnation == incarnation);
    let cluster = former.map_or(newest.cluster, |former| former.cluster);
    Ok(invariant::last_state(cluster, end, until).ok_or("the cluster had no state at that time")?)
}

/// The last entry in the backup of an incarnation.
fn backup_end(incarnation: Incarnation, recorder: &Recorder) -> Option<LogIndex> {
    backup_ends(recorder).into_iter().rfind(|(of, _)| *of == incarnation).map(|(_, last)| last)
}

/// The last entry of each object that was written to the backup.
fn backup_ends(recorder: &Recorder) -> BTreeSet<(Incarnation, LogIndex)> {
    let history = recorder.lock();
    let ends = history.stored.keys().filter_map(|key| {
        let of_archive = key.parse().ok().map(|key: ArchiveKey| (key.incarnation, key.last));
        of_archive.or_else(|| key.parse().ok().map(|key: SnapshotKey| (key.incarnation, key.last)))
    });
    ends.collect()
}

/// Whether the next entry was never archived. A leader that no longer has it writes a later snapshot instead.
fn ends_at_gap(report: &Restored, recorder: &Recorder) -> bool {
    let (incarnation, next) = (report.restored_from, LogIndex(report.last_archived_index.0 + 1));
    let has_next = |key: ArchiveKey| key.incarnation == incarnation && (key.first..=key.last).contains(&next);
    let was_archived = recorder.lock().stored.keys().any(|key| key.parse().is_ok_and(has_next));
    !was_archived && backup_end(incarnation, recorder) >= Some(next)
}

/// Makes the changes of a restore, with the random ids and the gaps of `copy`.
async fn restart(state: &mut State, copy: &State, report: &Restored, store: &MemoryStore) -> HostResult {
    let Restored { cluster, incarnation, voters_wanted, .. } = *report;
    let (_, node) = answer::status(copy).nodes.into_iter().next().ok_or("it has no node")?;
    let new = NewCluster { cluster, incarnation, voters_wanted, address: node.address, disk: node.disk };
    restore::begin(state, &new)?;
    restore::copy::detach(state);
    for object in store.list(&format!("{incarnation}/segments/"), "", 10).await?.objects {
        let footer = Footer::verify_object(&get(store, &object.key).await?)?;
        let gap = |slice: &SliceEntry| {
            let (batch, bytes) = (footer.batches_of(slice)[0], slice.bytes);
            let (records, max_timestamp) = (batch.offset_count, batch.max_timestamp);
            UnitSlice { topic: slice.on.topic, partition: slice.on.partition, bytes, records, max_timestamp }
        };
        let (segment, slices) = (object.key.parse::<SegmentKey>()?.segment, footer.slices().iter().map(gap));
        restore::skip(state, &GapSegment { segment, size: object.size, slices: slices.collect() })?;
    }
    Ok(())
}

/// The new bucket has the objects of the state. Files of tables contain their location, so their bytes may differ.
async fn check_objects(state: &State, bucket: &MemoryStore, store: &MemoryStore) -> HostResult {
    let mut segments = restore::live_objects(state);
    for page in restore::known_pages(state).into_values().flatten().filter(|page| page.live) {
        let page = ManifestPage::decode(&get(store, &page.key.to_string()).await?)?;
        segments.extend(page.slices().iter().map(|slice| slice.segment));
    }
    for key in segments.iter().map(ToString::to_string) {
        let copied = get(store, &key).await?;
        if get(bucket, &key).await.is_ok_and(|original| original != copied) {
            return Err(format!("{key} differs from the original").into());
        }
    }
    for table in restore::missing::used_tables(state) {
        get(store, &table_metadata(table.id, table.version.number, table.version.file)).await?;
    }
    Ok(())
}

async fn get(store: &MemoryStore, key: &str) -> Result<Bytes, ObjectStoreError> {
    Ok(store.get(key, GetRange::WholeUpTo(u64::MAX)).await?.0)
}

fn encode(state: &State) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut bytes = Vec::new();
    snapshot::write(state, &mut bytes)?;
    Ok(bytes)
}
