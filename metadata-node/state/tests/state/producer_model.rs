//! Random units with producers, idempotency keys, conditions and fencing tokens against a naive model, which derives
//! each outcome from the complete history.
//!
//! After every entry, the invariants hold. The same entries give the same snapshot, also if the state was restored in
//! between. Producers and keys expire on time even if nothing proposes their removal.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_rpc::{SequenceMode, UnitCommit};

use crate::support::topic_id;
use crate::writer::{expecting, holding, increasing, keyed, records, stamped};

mod simulation;

const PARTITIONS: usize = 2;
const PRODUCERS: [&str; 3] = ["a", "b", "c"];
const TOKENS: [&str; 2] = ["red", "blue"];
/// Number of replies that the state keeps per producer.
const REPLIES_KEPT: usize = 8;

#[derive(Debug, Clone)]
enum Step {
    Append(Vec<Append>),
    /// Raises an epoch from one that is relative to the current epoch.
    RaiseEpoch {
        producer: usize,
        from: Option<i64>,
    },
    SetFencingToken {
        partition: usize,
        token: Option<usize>,
        current: ExpectedToken,
    },
    /// Sets the times after which producers and keys expire.
    SetWindows {
        producers: Option<i64>,
        keys: Option<i64>,
    },
    SetLimits {
        producers: Option<usize>,
        keys: Option<usize>,
    },
    DeleteTopic,
    /// Creates the topic if it does not exist.
    CreateTopic,
    ExpireSessions,
    Wait {
        millis: i64,
    },
}

#[derive(Debug, Clone, Copy)]
enum ExpectedToken {
    Any,
    Nothing,
    Token(usize),
}

#[derive(Debug, Clone)]
struct Append {
    deduplication: Deduplication,
    /// Partition `n` is included if bit `n` is set.
    partitions: usize,
    /// Whether it uses the id of the previous topic with the same name.
    uses_former_topic: bool,
    /// Difference between the expected and the actual next offset of partition 0.
    offset_error: Option<i64>,
    /// The required fencing token of partition 1.
    token: Option<usize>,
    body: u8,
}

#[derive(Debug, Clone)]
enum Deduplication {
    None,
    /// The epoch is relative to the current one, and the sequence to the next one.
    Producer {
        producer: usize,
        epoch: i64,
        sequence: i128,
        mode: SequenceMode,
    },
    Key {
        key: usize,
        principal: usize,
    },
    ProducerAndKey,
}

/// An accepted unit.
#[derive(Debug, Clone, PartialEq)]
struct Accepted {
    body: [u8; 16],
    offsets: Vec<u64>,
    time: i64,
}

#[derive(Debug, Clone)]
enum Event {
    Accepted { epoch: u32, sequence: u128, unit: Accepted },
    Raised { epoch: u32, time: i64 },
}

#[derive(Debug, Clone, PartialEq)]
enum UnitResult {
    /// The base offsets.
    Accepted(Vec<u64>),
    /// The base offsets and the append time of the first request.
    Duplicate(Vec<u64>, i64),
    /// The error code with the expected and the actual value.
    Refused(ErrorCode, Option<String>, Option<String>),
}

struct Model {
    now: i64,
    /// The history of each known producer, oldest first.
    producers: BTreeMap<&'static str, Vec<Event>>,
    keys: BTreeMap<(String, String), Accepted>,
    high_watermarks: [u64; PARTITIONS],
    tokens: [Option<usize>; PARTITIONS],
    /// All topics with the name `t`, oldest first.
    topics: Vec<TopicId>,
    /// Whether the newest topic exists.
    topic_exists: bool,
    producer_window: i64,
    key_window: i64,
    producers_max: usize,
    keys_max: usize,
    commits: u64,
}

#[derive(Debug, PartialEq)]
struct Description {
    epoch: u32,
    last_sequence: Option<u128>,
    fenced: Option<FencedEpoch>,
    last_seen: i64,
}

#[derive(Debug, PartialEq)]
struct FencedEpoch {
    epoch: u32,
    last_sequence: Option<u128>,
    /// Sequence, base offsets and append time of the last replies.
    replies: Vec<(u128, Vec<u64>, i64)>,
}

fn refused(code: ErrorCode) -> UnitResult {
    UnitResult::Refused(code, None, None)
}

fn refused_with(code: ErrorCode, expected: &dyn ToString, actual: &dyn ToString) -> UnitResult {
    UnitResult::Refused(code, Some(expected.to_string()), Some(actual.to_string()))
}

impl Event {
    fn time(&self) -> i64 {
        match self {
            Self::Accepted { unit, .. } => unit.time,
            Self::Raised { time, .. } => *time,
        }
    }

    fn epoch(&self) -> u32 {
        match self {
            Self::Accepted { epoch, .. } | Self::Raised { epoch, .. } => *epoch,
        }
    }
}

impl Model {
    fn new() -> Self {
        Self {
            now: 0,
            producers: BTreeMap::new(),
            keys: BTreeMap::new(),
            high_watermarks: [0; PARTITIONS],
            tokens: [None; PARTITIONS],
            topics: vec![topic_id(1)],
            topic_exists: true,
            producer_window: 7 * 24 * 60 * 60 * 1_000,
            key_window: 60 * 60 * 1_000,
            producers_max: 100_000,
            keys_max: 1_000_000,
            commits: 0,
        }
    }

    fn remove_expired(&mut self) {
        let now = self.now;
        self.producers.retain(|_, events| now - events.last().unwrap().time() < self.producer_window);
        self.keys.retain(|_, accepted| now - accepted.time < self.key_window);
    }

    fn epoch(&self, producer: &str) -> Option<u32> {
        self.producers.get(producer).map(|events| events.last().unwrap().epoch())
    }

    /// The accepted units of an epoch with their sequences, oldest first.
    fn accepted(&self, producer: &str, of: u32) -> Vec<(u128, Accepted)> {
        let events = self.producers.get(producer).into_iter().flatten();
        let of_epoch = events.filter_map(|event| match event {
            Event::Accepted { epoch, sequence, unit } if *epoch == of => Some((*sequence, unit.clone())),
            _ => None,
        });
        of_epoch.collect()
    }

    fn unit(&self, append: &Append) -> UnitCommit {
        let newest = *self.topics.last().unwrap();
        let former = self.topics[self.topics.len().saturating_sub(2)];
        let topic = if append.uses_former_topic { former } else { newest };
        let partitions: Vec<u32> =
            (0..2).filter(|partition| append.partitions & (1 << partition) != 0).collect();
        let mut unit = records(topic, &partitions);
        match &append.deduplication {
            Deduplication::None => {}
            Deduplication::Producer { producer, epoch, sequence, mode } => {
                let name = PRODUCERS[*producer];
                let epoch = self.epoch(name).unwrap_or(0).saturating_add_signed((*epoch).try_into().unwrap());
                let next = self.accepted(name, epoch).last().map_or(0, |(last, _)| *last + 1);
                let sequence = next.saturating_add_signed(*sequence);
                unit = stamped(name, epoch, sequence, unit);
                if *mode == SequenceMode::Increasing {
                    unit = increasing(unit);
                }
                unit.producer.as_mut().unwrap().body_hash = [append.body; 16];
            }
            Deduplication::Key { key, principal } => {
                unit = keyed(["", "alice"][*principal], ["k", "l", "m"][*key], unit);
                unit.idempotency.as_mut().unwrap().body_hash = [append.body; 16];
            }
            Deduplication::ProducerAndKey => unit = keyed("", "k", stamped("a", 0, 0, unit)),
        }
        if let Some(error) = append.offset_error {
            unit = expecting(newest, 0, self.high_watermarks[0].saturating_add_signed(error), unit);
        }
        if let Some(token) = append.token {
            unit = holding(newest, 1, TOKENS[token], unit);
        }
        unit
    }

    /// The expected result of a unit. The checks have the same order as in the state machine.
    fn append(&mut self, unit: &UnitCommit) -> UnitResult {
        if unit.producer.is_some() && unit.idempotency.is_some() {
            return refused(ErrorCode::InvalidValue);
        }
        let checks = [Self::check_duplicate, Self::check_topic, Self::check_sequence];
        if let Some(result) = checks.into_iter().find_map(|check| check(self, unit)) {
            return result;
        }
        for condition in &unit.conditions {
            use carnax_rpc::ConditionKind::{ExpectedNextOffset, FencingToken};
            let partition = condition.on.partition.0 as usize;
            let token = self.tokens[partition].map_or("none", |token| TOKENS[token]);
            let next = self.high_watermarks[partition];
            match &condition.kind {
                ExpectedNextOffset(expected) if expected.0 != next => {
                    return refused_with(ErrorCode::ConditionFailed, &expected, &next);
                }
                FencingToken(expected) if expected.as_str() != token => {
                    return refused_with(ErrorCode::ConditionFailed, &expected, &token);
                }
                _ => {}
            }
        }
        self.accept(unit)
    }

    fn check_duplicate(&self, unit: &UnitCommit) -> Option<UnitResult> {
        let duplicate_of = |accepted: &Accepted, body: [u8; 16]| {
            if accepted.body == body {
                UnitResult::Duplicate(accepted.offsets.clone(), accepted.time)
            } else {
                refused(ErrorCode::BodyMismatch)
            }
        };
        if let Some(stamp) = &unit.producer {
            let known = self.epoch(stamp.producer.as_str())?;
            if stamp.epoch < known {
                return Some(refused_with(ErrorCode::Fenced, &known, &stamp.epoch));
            }
            let all = self.accepted(stamp.producer.as_str(), stamp.epoch);
            let kept = &all[all.len().saturating_sub(REPLIES_KEPT)..];
            if all.last().is_none_or(|(last, _)| *last < stamp.sequence) {
                return None;
            }
            let found = kept.iter().find(|(sequence, _)| *sequence == stamp.sequence);
            return Some(match found {
                Some((_, accepted)) => duplicate_of(accepted, stamp.body_hash),
                None => UnitResult::Duplicate(vec![], kept[0].1.time),
            });
        }
        let stamp = unit.idempotency.as_ref()?;
        let accepted = self.keys.get(&(stamp.principal.clone(), stamp.key.to_string()))?;
        Some(duplicate_of(accepted, stamp.body_hash))
    }

    fn check_topic(&self, unit: &UnitCommit) -> Option<UnitResult> {
        if unit.slices.is_empty() {
            return Some(refused(ErrorCode::InvalidValue));
        }
        if !self.topic_exists {
            return Some(refused(ErrorCode::TopicNotFound));
        }
        let newest = self.topics.last().unwrap();
        let stale = unit.slices.iter().find(|slice| slice.topic != *newest)?;
        Some(refused_with(ErrorCode::StaleRouting, &stale.topic, &newest))
    }

    fn check_sequence(&self, unit: &UnitCommit) -> Option<UnitResult> {
        if let Some(stamp) = &unit.producer {
            let name = stamp.producer.as_str();
            let known = self.epoch(name);
            let next = self.accepted(name, stamp.epoch).last().map_or(0, |(last, _)| last + 1);
            if stamp.mode == SequenceMode::Contiguous && stamp.sequence != next {
                let code = known.map_or(ErrorCode::UnknownProducer, |_| ErrorCode::SequenceGap);
                return Some(refused_with(code, &next, &stamp.sequence));
            }
            let is_full = known.is_none() && self.producers.len() >= self.producers_max;
            return is_full.then(|| refused(ErrorCode::TooManyRequests));
        }
        let is_full = unit.idempotency.is_some() && self.keys.len() >= self.keys_max;
        is_full.then(|| refused(ErrorCode::TooManyRequests))
    }

    fn accept(&mut self, unit: &UnitCommit) -> UnitResult {
        let mut offsets = Vec::new();
        for slice in &unit.slices {
            let high_watermark = &mut self.high_watermarks[slice.partition.0 as usize];
            offsets.push(*high_watermark);
            *high_watermark += u64::from(slice.records);
        }
        let time = self.now;
        let accepted = |body| Accepted { body, offsets: offsets.clone(), time };
        if let Some(stamp) = &unit.producer {
            let name = PRODUCERS.iter().find(|name| **name == stamp.producer.as_str()).unwrap();
            let unit = accepted(stamp.body_hash);
            let event = Event::Accepted { epoch: stamp.epoch, sequence: stamp.sequence, unit };
            self.producers.entry(name).or_default().push(event);
        } else if let Some(stamp) = &unit.idempotency {
            let key = (stamp.principal.clone(), stamp.key.to_string());
            self.keys.insert(key, accepted(stamp.body_hash));
        }
        UnitResult::Accepted(offsets)
    }

    fn create_topic(&mut self, id: TopicId) {
        if !self.topic_exists {
            self.topics.push(id);
            self.topic_exists = true;
            self.high_watermarks = [0; PARTITIONS];
            self.tokens = [None; PARTITIONS];
        }
    }

    /// The new description, or the reason why the epoch is not raised.
    fn raise_epoch(&mut self, producer: usize, from: Option<u32>) -> Result<Description, ErrorCode> {
        let name = PRODUCERS[producer];
        let time = self.now;
        let Some(epoch) = self.epoch(name) else {
            if self.producers.len() >= self.producers_max {
                return Err(ErrorCode::TooManyRequests);
            }
            let epoch = from.map_or(0, |from| from + 1);
            self.producers.insert(name, vec![Event::Raised { epoch, time }]);
            return Ok(self.describe(name).unwrap());
        };
        let is_unused = self.accepted(name, epoch).is_empty() && epoch > 0;
        if is_unused && from.is_some_and(|from| from + 1 == epoch) {
            return Ok(self.describe(name).unwrap());
        }
        if from.is_some_and(|from| from < epoch) {
            return Err(ErrorCode::Fenced);
        }
        let epoch = from.unwrap_or(epoch) + 1;
        self.producers.get_mut(name).unwrap().push(Event::Raised { epoch, time });
        Ok(self.describe(name).unwrap())
    }

    fn describe(&self, producer: &str) -> Option<Description> {
        let epoch = self.epoch(producer)?;
        let last_seen = self.producers[producer].last().unwrap().time();
        let last_sequence = self.accepted(producer, epoch).last().map(|(sequence, _)| *sequence);
        let fenced = (last_sequence.is_none() && epoch > 0).then(|| {
            let all = self.accepted(producer, epoch - 1);
            let kept = all[all.len().saturating_sub(REPLIES_KEPT)..].iter();
            let reply = |(sequence, unit): &(u128, Accepted)| (*sequence, unit.offsets.clone(), unit.time);
            FencedEpoch {
                epoch: epoch - 1,
                last_sequence: all.last().map(|(sequence, _)| *sequence),
                replies: kept.map(reply).collect(),
            }
        });
        Some(Description { epoch, last_sequence, fenced, last_seen })
    }
}
