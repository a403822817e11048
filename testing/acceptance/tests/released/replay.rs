//! Applies the archived log of a sample, and compares the state with that of its release. A changed decision of `apply` fails here.
//!
//! The release has shown its state in two ways: by its snapshots, and from version 0.2 on by the checksums of
//! `GET /v1/cluster?checksums=true`. Such a checksum is the CRC32C of a snapshot, which omits fields that later levels have added.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use carnax_core::id::{Incarnation, LogIndex};
use carnax_core::object_key::{ArchiveKey, SnapshotPartKey};
use carnax_metadata_state::archive::{self, Header};
use carnax_metadata_state::snapshot::{self, Limits};
use carnax_metadata_state::{Entry, State};
use serde::Deserialize;

use crate::sample::Sample;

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
    let mut replayed = BTreeMap::new();

    for history in histories.values() {
        // The first cluster starts without a state, and a restored one with a snapshot.
        let first = *history.entries.keys().next().context("no archive")?;
        if first <= LogIndex(1) {
            replayed.extend(history.replay(LogIndex(0), State::default())?);
        }

        for (last, state) in &history.snapshots {
            if *last >= first {
                let actual = replayed.get(last).with_context(|| format!("no log up to snapshot {last}"))?;
                ensure!(
                    *actual == checksum(state)?,
                    "the state after entry {last} differs from its snapshot"
                );
            }
            for (index, actual) in history.replay(*last, state.clone())? {
                let expected = replayed.entry(index).or_insert_with(|| actual.clone());
                ensure!(actual == *expected, "the state after entry {index} depends on snapshot {last}");
            }
        }
    }

    for Checksum { applied, checksum: expected } in &sample.expected.checksums {
        let actual = replayed.get(applied).with_context(|| format!("no log up to entry {applied}"))?;
        ensure!(actual == expected, "checksum after entry {applied}: expected {expected}, actual {actual}");
    }
    Ok(())
}

impl History {
    /// Applies all entries after `last`, and returns the checksum after each.
    fn replay(&self, mut last: LogIndex, mut state: State) -> Result<BTreeMap<LogIndex, String>> {
        let mut checksums = BTreeMap::new();
        for (index, bytes) in self.entries.range(LogIndex(last.0 + 1)..) {
            ensure!(index.0 == last.0 + 1, "the archive has a gap after entry {last}");
            if !bytes.is_empty() {
                state.apply(*index, &Entry::decode(bytes)?);
            }
            checksums.insert(*index, checksum(&state)?);
            last = *index;
        }
        Ok(checksums)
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
    ensure!(histories.values().any(|history| !history.snapshots.is_empty()), "no snapshot");
    Ok(histories)
}

fn checksum(state: &State) -> Result<String> {
    let mut bytes = Vec::new();
    snapshot::write(state, &mut bytes)?;
    Ok(format!("{:08x}", crc32c::crc32c(&bytes)))
}
