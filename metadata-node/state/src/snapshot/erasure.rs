//! The times on which erasure and retention depend, in a snapshot. Segments and topics are read before them.

use carnax_core::id::{SegmentNumber, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::ErasureId;
use serde::{Deserialize, Serialize};

use super::check::{Checked, require};
use crate::State;
use crate::maintenance::erasure::LogCut;
use crate::maintenance::key_erasure::KeyErasure;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ErasureRow {
    PartlyDead(SegmentNumber, Timestamp),
    TrimmedPage(TopicPartition, Timestamp),
    LoggedSince(Timestamp),
    Cut(LogCut),
    Keys(ErasureId, Box<KeyErasure>),
    /// A topic, and one that may have its dead letters.
    LetterTopic(TopicId, TopicId),
}

/// Partition, former stable offset, time.
pub(super) type ReleaseRow = (TopicPartition, Offset, Timestamp);

pub(super) fn rows(state: &State) -> impl Iterator<Item = ErasureRow> {
    let erasure = &state.erasure;
    let segments = state.segments.partly_dead().map(|(number, since)| ErasureRow::PartlyDead(number, since));
    let pages = erasure.trimmed_pages.iter().map(|(on, since)| ErasureRow::TrimmedPage(*on, *since));
    segments
        .chain(pages)
        .chain(erasure.logged_since.map(ErasureRow::LoggedSince))
        .chain(erasure.cut.map(ErasureRow::Cut))
        .chain(erasure.letter_topics.iter().map(|(source, letters)| ErasureRow::LetterTopic(source, letters)))
}

/// Each gets its own frame, because it may be large.
pub(super) fn key_rows(state: &State) -> impl Iterator<Item = ErasureRow> {
    state.erasure.keys.0.iter().map(|(id, erasure)| ErasureRow::Keys(*id, Box::new(erasure.clone())))
}

pub(super) fn add(state: &mut State, row: ErasureRow) -> Checked {
    match row {
        ErasureRow::PartlyDead(number, since) => {
            require(state.segments.get(number).is_some(), "dead bytes in an unknown segment")?;
            state.segments.mark_partly_dead(number, since);
        }
        ErasureRow::TrimmedPage(on, since) => {
            require(state.erasure.trimmed_pages.insert(on, since).is_none(), "a trimmed page twice")?;
        }
        ErasureRow::LoggedSince(since) => state.erasure.logged_since = Some(since),
        ErasureRow::Keys(id, erasure) => {
            let is_valid = state.topics.get(id.topic).is_some_and(|topic| erasure.is_valid_for(topic));
            require(is_valid, "an erasure that does not match its topic")?;
            require(state.erasure.keys.0.insert(id, *erasure).is_none(), "an erasure twice")?;
        }
        ErasureRow::LetterTopic(source, letters) => {
            let exist = [source, letters].iter().all(|id| state.topics.get(*id).is_some());
            require(exist, "dead letters of or in an unknown topic")?;
            state.erasure.letter_topics.add(source, letters);
        }
        ErasureRow::Cut(cut) => {
            require(cut.index <= state.applied, "a cut of the log from the future")?;
            state.erasure.cut = Some(cut);
        }
    }
    Ok(())
}

pub(super) fn release_rows(state: &State) -> impl Iterator<Item = ReleaseRow> {
    state
        .topics
        .partition_refs()
        .flat_map(|known| known.partition.releases.0.iter().map(move |(from, time)| (known.on, *from, *time)))
}

pub(super) fn add_release(state: &mut State, (on, from, time): ReleaseRow) -> Checked {
    let partition = state.topics.get_mut(on.topic).and_then(|topic| topic.partition_mut(on.partition));
    partition.ok_or("a release in an unknown partition")?.releases.0.push((from, time));
    Ok(())
}
