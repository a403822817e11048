//! The producer table of a cluster.

use std::collections::BTreeMap;

use bytes::Bytes;
use carnax::admin::{FencedEpochResponse, KeptReplyResponse, ProducerResponse};
use carnax::append::AtomicAppendResult;
use carnax::{ErrorCode, Timestamp};
use carnax_core::limits;
use carnax_core::problem::{Problem, Reason};
use carnax_core::temporary_producer::Lifetime;

use crate::server::{Received, Reply};

#[derive(Debug, Default, Clone)]
pub(crate) struct Producers {
    entries: BTreeMap<String, Entry>,
    /// Without a time, temporary producers do not expire, as in earlier versions.
    now: Option<Timestamp>,
}

#[derive(Debug, Default, Clone)]
struct Entry {
    epoch: u32,
    last: Option<u128>,
    replies: Vec<Kept>,
    /// The previous epoch, until a request of this one is accepted.
    previous: Option<PreviousEpoch>,
}

#[derive(Debug, Clone)]
struct PreviousEpoch {
    epoch: u32,
    last: Option<u128>,
    replies: Vec<Kept>,
}

#[derive(Debug, Clone)]
struct Kept {
    sequence: u128,
    request: (String, Bytes),
    results: Vec<AtomicAppendResult>,
}

/// The producer headers of a request.
pub(crate) struct Stamp {
    id: String,
    epoch: u32,
    sequence: u128,
}

impl Stamp {
    pub(crate) fn of(received: &Received) -> Option<Self> {
        let id = received.header("carnax-producer-id")?.to_owned();
        let epoch = received.header("carnax-producer-epoch").unwrap_or("0").parse().unwrap();
        Some(Self { id, epoch, sequence: received.header("carnax-sequence").unwrap().parse().unwrap() })
    }
}

/// The result of the first checks of a request.
pub(crate) enum Known {
    New,
    Duplicate(Vec<AtomicAppendResult>),
    Rejected(Reply),
}

impl Producers {
    pub(crate) fn forget_all(&mut self) {
        self.entries.clear();
    }

    /// Forgets temporary producers at the deadline of their epoch, which is the earliest that a cluster does.
    pub(crate) fn set_time(&mut self, now: Timestamp) {
        self.now = Some(now);
        self.entries.retain(|id, entry| !has_expired(id, entry.epoch, now));
    }

    fn expiry(&self, id: &str, epoch: u32) -> Option<Reply> {
        let now = self.now.filter(|now| !self.entries.contains_key(id) && has_expired(id, epoch, *now))?;
        let problem = Problem::because(Reason::ProducerExpired);
        Some(Reply::refusal(&problem.with(|facts| facts.actual = Some(now.millis().to_string()))))
    }

    pub(crate) fn epochs(&self) -> Vec<u32> {
        self.entries.values().map(|entry| entry.epoch).collect()
    }

    /// Checks the epoch, and then for a duplicate.
    pub(crate) fn look_up(&self, stamp: &Stamp, received: &Received) -> Known {
        let Some(entry) = self.entries.get(&stamp.id) else { return Known::New };
        if stamp.epoch < entry.epoch {
            return Known::Rejected(Reply::problem(ErrorCode::Fenced, |facts| {
                facts.expected = Some(entry.epoch.to_string());
                facts.actual = Some(stamp.epoch.to_string());
            }));
        }
        if stamp.epoch > entry.epoch || entry.last.is_none_or(|last| stamp.sequence > last) {
            return Known::New;
        }
        match entry.replies.iter().find(|kept| kept.sequence == stamp.sequence) {
            Some(kept) if kept.request == (received.path.clone(), received.body.clone()) => {
                Known::Duplicate(kept.results.clone())
            }
            Some(_) => Known::Rejected(Reply::problem(ErrorCode::BodyMismatch, |_| {})),
            None => Known::Duplicate(Vec::new()),
        }
    }

    /// Checks for a gap, after the checks of the topic and the routing.
    pub(crate) fn gap(&self, stamp: &Stamp) -> Option<Reply> {
        if let Some(expiry) = self.expiry(&stamp.id, stamp.epoch) {
            return Some(expiry);
        }
        let entry = self.entries.get(&stamp.id);
        if entry.is_none() && stamp.sequence != 0 {
            return Some(Reply::problem(ErrorCode::UnknownProducer, |_| {}));
        }
        let last = entry.filter(|entry| entry.epoch == stamp.epoch).and_then(|entry| entry.last);
        let expected = last.map_or(0, |last| last + 1);
        (stamp.sequence != expected).then(|| {
            Reply::problem(ErrorCode::SequenceGap, |facts| {
                facts.expected = Some(expected.to_string());
                facts.actual = Some(stamp.sequence.to_string());
            })
        })
    }

    pub(crate) fn accept(&mut self, stamp: Stamp, received: &Received, results: Vec<AtomicAppendResult>) {
        let entry = self.entries.entry(stamp.id).or_default();
        if stamp.epoch > entry.epoch {
            *entry = Entry { epoch: stamp.epoch, ..Entry::default() };
        }
        entry.last = Some(stamp.sequence);
        entry.previous = None;
        let request = (received.path.clone(), received.body.clone());
        entry.replies.push(Kept { sequence: stamp.sequence, request, results });
        if entry.replies.len() > limits::PRODUCER_REPLIES {
            entry.replies.remove(0);
        }
    }

    pub(crate) fn raise(&mut self, id: &str, from: Option<u32>) -> Reply {
        if let Some(expiry) = self.expiry(id, from.unwrap_or(0)) {
            return expiry;
        }
        match (self.entries.get_mut(id), from) {
            (None, None) => {
                self.entries.insert(id.to_owned(), Entry::default());
            }
            (None, Some(from)) => {
                let previous = Some(PreviousEpoch { epoch: from, last: None, replies: Vec::new() });
                self.entries.insert(id.to_owned(), Entry { epoch: from + 1, previous, ..Entry::default() });
            }
            (Some(entry), from) => {
                let repeat = from.is_some_and(|from| from + 1 == entry.epoch) && entry.last.is_none();
                if !repeat {
                    if from.is_some_and(|from| from != entry.epoch) {
                        let epoch = entry.epoch.to_string();
                        return Reply::problem(ErrorCode::Fenced, |facts| facts.actual = Some(epoch));
                    }
                    let replies = std::mem::take(&mut entry.replies);
                    let previous = PreviousEpoch { epoch: entry.epoch, last: entry.last, replies };
                    *entry = Entry { epoch: entry.epoch + 1, previous: Some(previous), ..Entry::default() };
                }
            }
        }
        self.describe(id)
    }

    pub(crate) fn describe(&self, id: &str) -> Reply {
        let Some(entry) = self.entries.get(id) else {
            return Reply::problem(ErrorCode::UnknownProducer, |_| {});
        };
        let before = entry.previous.as_ref().map(|previous| FencedEpochResponse {
            epoch: previous.epoch,
            last_sequence: previous.last.map(|last| last.to_string()),
            replies: previous
                .replies
                .iter()
                .map(|kept| KeptReplyResponse {
                    sequence: kept.sequence.to_string(),
                    results: kept.results.clone(),
                })
                .collect(),
        });
        Reply::json(&ProducerResponse {
            epoch: entry.epoch,
            last_sequence: entry.last.map(|last| last.to_string()),
            before,
            last_seen: Timestamp::EPOCH,
        })
    }
}

fn has_expired(id: &str, epoch: u32, now: Timestamp) -> bool {
    Lifetime::of(&id.parse().unwrap()).is_some_and(|lifetime| lifetime.deadline(epoch) <= now)
}
