//! Applies the archived log of a sample, and compares the state with that of its release. A changed decision of `apply` fails here.
//!
//! The release has shown its state in two ways: by its snapshots, and from version 0.2 on by the checksums of
//! `GET /v1/cluster?checksums=true`. Such a checksum is the CRC32C of a snapshot, which omits fields that later levels have added.
//!
//! The release was killed before it could report the end of its log. That checksum is in `checksum.txt`; for a new sample, copy it
//! from the failure of this test.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use carnax_core::id::{Incarnation, LogIndex};
use carnax_core::object_key::{ArchiveKey, SnapshotPartKey};
use carnax_metadata_state::archive::{self, Header};
use carnax_metadata_state::snapshot::{self, Limits};
use carnax_metadata_state::{Entry, State};
use serde::Deserialize;

use crate::sample::{Sample, release_folder};

type Checksums = BTreeMap<LogIndex, String>;

/// The checksum of the release's state after a log entry.
#[derive(Debug, Deserialize)]
pub(crate) struct Checksum {
    applied: LogIndex,
    checksum: String,
}

/// The backup of one incarnation.
#[derive(Debug, Default)]
struct History {
    /// Empty for entries of Raft itself.
    entries: BTreeMap<LogIndex, Bytes>,
    snapshots: BTreeMap<LogIndex, State>,
}

pub(crate) fn check(commit: &str) -> Result<()> {
    let sample = Sample::unpack(commit)?;
    let histories = read_histories(&sample)?;

    let mut expected = Checksums::new();
    for Checksum { applied, checksum } in &sample.expected.checksums {
        expected.insert(*applied, checksum.clone());
    }
    for history in histories.values() {
        for (last, state) in history.snapshots.iter().filter(|(last, _)| history.entries.contains_key(last)) {
            expected.insert(*last, checksum(state)?);
        }
    }
    let end = histories.values().flat_map(|history| history.entries.keys()).max().context("no archive")?;
    let recorded = std::fs::read_to_string(release_folder(commit).join("checksum.txt")).unwrap_or_default();
    expected.entry(*end).or_insert_with(|| recorded.trim().to_owned());

    let mut compared = BTreeSet::new();
    for history in histories.values() {
        // The first cluster starts without a state, and a restored one with a snapshot.
        if history.entries.contains_key(&LogIndex(1)) {
            compared.extend(history.replay(LogIndex(0), State::default(), &expected)?);
        }
        for (last, state) in &history.snapshots {
            let replayed = history.replay(*last, state.clone(), &expected);
            compared.extend(replayed.with_context(|| format!("from the snapshot of entry {last}"))?);
        }
    }
    ensure!(compared.iter().eq(expected.keys()), "the log reaches only {compared:?} of {expected:?}");
    Ok(())
}

impl History {
    /// Applies all entries after `last`. Returns those after which the state was compared.
    fn replay(&self, mut last: LogIndex, mut state: State, checksums: &Checksums) -> Result<Vec<LogIndex>> {
        let mut compared = Vec::new();
        for (index, bytes) in self.entries.range(LogIndex(last.0 + 1)..) {
            ensure!(index.0 == last.0 + 1, "the archive has a gap after entry {last}");
            last = *index;
            if !bytes.is_empty() {
                state.apply(last, &Entry::decode(bytes)?);
            }

            if let Some(expected) = checksums.get(index) {
                let actual = checksum(&state)?;
                ensure!(
                    actual == *expected,
                    "checksum after entry {last}: expected {expected:?}, actual {actual:?}"
                );
                compared.push(last);
            }
        }
        Ok(compared)
    }
}

fn read_histories(sample: &Sample) -> Result<BTreeMap<Incarnation, History>> {
    let mut histories = BTreeMap::<Incarnation, History>::new();
    for (key, bytes) in sample.objects("history")? {
        if let Ok(ArchiveKey { incarnation, .. }) = key.parse() {
            let entries = archive::decode(Header::decode(&bytes)?.cluster, incarnation, &bytes)?;
            let history = histories.entry(incarnation).or_default();
            history.entries.extend(entries.into_iter().map(|entry| (entry.index, entry.bytes)));
        } else if let Ok(SnapshotPartKey { snapshot: key, .. }) = key.parse() {
            // These snapshots are so small that each has one part.
            let state = snapshot::read(&mut &bytes[..], Limits { bytes_max: u64::MAX })?;
            histories.entry(key.incarnation).or_default().snapshots.insert(key.last, state);
        }
    }

    // Versions up to 0.3 leave the first entry of a new leader, which is empty, out of the archive if a snapshot ends with it.
    for History { entries, snapshots } in histories.values_mut() {
        for last in snapshots.keys() {
            if entries.contains_key(&LogIndex(last.0 - 1)) {
                entries.entry(*last).or_default();
            }
        }
    }

    ensure!(histories.values().any(|history| !history.snapshots.is_empty()), "no snapshot");
    Ok(histories)
}

fn checksum(state: &State) -> Result<String> {
    let mut bytes = Vec::new();
    snapshot::write(state, &mut bytes)?;
    Ok(format!("{:08x}", crc32c::crc32c(&bytes)))
}
