//! A frontend with one session, and short forms of units with producers, keys and conditions.

use carnax_core::id::{PartitionIndex, SessionId, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Outcome, Reply};
use carnax_rpc::{
    AlterSettings, AppendedSlice, Condition, ConditionKind, IdempotencyStamp, ProducerDescription,
    ProducerStamp, RaiseProducerEpoch, SegmentCommit, SegmentOutcome, SequenceMode, SetFencingToken,
    TokenNow, UnitCommit, UnitOutcome,
};

use crate::support::{Cluster, slice, topic_ref, unit};

/// Commits units; each call writes one segment.
pub(crate) struct Writer {
    pub(crate) cluster: Cluster,
    pub(crate) session: SessionId,
    pub(crate) number: u64,
}

impl Writer {
    pub(crate) fn new() -> Self {
        Self::of(Cluster::new())
    }

    pub(crate) fn of(mut cluster: Cluster) -> Self {
        let session = cluster.open_session();
        Self { cluster, session, number: 0 }
    }

    /// Commits units in one segment, with their bytes in order.
    pub(crate) fn commit(&mut self, mut units: Vec<UnitCommit>) -> Vec<UnitOutcome> {
        for (index, unit) in (0_u64..).zip(&mut units) {
            unit.slices.iter_mut().for_each(|slice| slice.bytes.start += index * 10_000);
        }
        self.number += 1;
        // Different from the ids that a test may choose itself.
        let segment = self.cluster.segment(u128::from(self.cluster.index) << 32);
        let segments =
            vec![SegmentCommit { segment, size: units.len().max(100) as u64 * 10_000, units, content: None }];
        let reply = self.cluster.commit(self.session, self.number, segments).unwrap();
        match &reply.outcomes[0] {
            SegmentOutcome::Decided(outcomes) => outcomes.clone(),
            SegmentOutcome::Refused(problem) => panic!("{problem}"),
        }
    }

    pub(crate) fn append(&mut self, unit: UnitCommit) -> UnitOutcome {
        self.commit(vec![unit]).remove(0)
    }

    /// Appends a unit that must be accepted; returns its base offsets and append time.
    pub(crate) fn accepted(&mut self, unit: UnitCommit) -> (Vec<u64>, i64) {
        match self.append(unit) {
            UnitOutcome::Accepted { slices, append_time } => (offsets(&slices), append_time.millis()),
            other => panic!("not accepted: {other:?}"),
        }
    }

    /// Appends a unit that must be a duplicate; returns its base offsets and append time.
    pub(crate) fn duplicate(&mut self, unit: UnitCommit) -> (Vec<u64>, i64) {
        match self.append(unit) {
            UnitOutcome::Duplicate { slices, append_time } => (offsets(&slices), append_time.millis()),
            other => panic!("not a duplicate: {other:?}"),
        }
    }

    /// Appends a unit that must be refused.
    pub(crate) fn refused(&mut self, unit: UnitCommit) -> Problem {
        match self.append(unit) {
            UnitOutcome::Refused(problem) => problem,
            other => panic!("not refused: {other:?}"),
        }
    }

    /// Opens another session, because the previous one may have expired.
    pub(crate) fn renew_session(&mut self) {
        self.session = self.cluster.open_session();
        self.number = 0;
    }

    pub(crate) fn wait(&mut self, millis: i64) {
        self.cluster.now += millis;
    }

    pub(crate) fn raise_epoch(
        &mut self,
        producer: &str,
        from: Option<u32>,
    ) -> Result<ProducerDescription, Problem> {
        match self.cluster.apply(raise_epoch(producer, from))? {
            Reply::ProducerEpochRaised(description) => Ok(description),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn alter_settings(&mut self, entries: &[(&str, Option<&str>)]) -> Outcome {
        self.cluster.apply(alter_settings(entries))
    }
}

pub(crate) fn offsets(slices: &[AppendedSlice]) -> Vec<u64> {
    slices.iter().map(|slice| slice.base_offset.0).collect()
}

pub(crate) fn raise_epoch(producer: &str, from: Option<u32>) -> Command {
    Command::RaiseProducerEpoch(RaiseProducerEpoch { producer: producer.parse().unwrap(), from, token: None })
}

pub(crate) fn alter_settings(entries: &[(&str, Option<&str>)]) -> Command {
    let entries = entries.iter().map(|(name, value)| ((*name).to_owned(), value.map(str::to_owned)));
    Command::AlterSettings(AlterSettings { entries: entries.collect() })
}

pub(crate) fn set_fencing_token(topic: &str, partition: u32, token: Option<&str>, from: TokenNow) -> Command {
    let token = token.map(|token| token.parse().unwrap());
    let partition = PartitionIndex(partition);
    Command::SetFencingToken(SetFencingToken { topic: topic_ref(topic), partition, token, from })
}

pub(crate) fn records(topic: TopicId, partitions: &[u32]) -> UnitCommit {
    let slices =
        (0..).zip(partitions).map(|(index, partition)| slice(topic, *partition, index * 10, 10, 1, 5));
    unit(slices.collect())
}

/// Adds a producer with contiguous sequences. Each sequence has its own body.
pub(crate) fn stamped(producer: &str, epoch: u32, sequence: u128, unit: UnitCommit) -> UnitCommit {
    let mode = SequenceMode::Contiguous;
    let producer = producer.parse().unwrap();
    let body_hash = [u8::try_from(sequence % 251).unwrap(); 16];
    UnitCommit { producer: Some(ProducerStamp { producer, epoch, sequence, mode, body_hash }), ..unit }
}

/// Allows the producer of a unit to skip sequences.
pub(crate) fn increasing(mut unit: UnitCommit) -> UnitCommit {
    unit.producer.as_mut().unwrap().mode = SequenceMode::Increasing;
    unit
}

/// Changes the body of a request without changing its sequence or key.
pub(crate) fn with_other_body(mut unit: UnitCommit) -> UnitCommit {
    unit.producer.iter_mut().for_each(|stamp| stamp.body_hash = [255; 16]);
    unit.idempotency.iter_mut().for_each(|stamp| stamp.body_hash = [255; 16]);
    unit
}

/// Adds an idempotency key.
pub(crate) fn keyed(principal: &str, key: &str, unit: UnitCommit) -> UnitCommit {
    let key = key.parse().unwrap();
    let idempotency =
        IdempotencyStamp { principal: principal.to_owned(), key, body_hash: [1; 16], arrived: None };
    UnitCommit { idempotency: Some(idempotency), ..unit }
}

/// Adds a condition on the next offset of a partition.
pub(crate) fn expecting(topic: TopicId, partition: u32, next: u64, mut unit: UnitCommit) -> UnitCommit {
    let on = TopicPartition { topic, partition: PartitionIndex(partition) };
    unit.conditions.push(Condition { on, kind: ConditionKind::ExpectedNextOffset(Offset(next)) });
    unit
}

/// Adds a condition on the fencing token of a partition.
pub(crate) fn holding(topic: TopicId, partition: u32, token: &str, mut unit: UnitCommit) -> UnitCommit {
    let on = TopicPartition { topic, partition: PartitionIndex(partition) };
    unit.conditions.push(Condition { on, kind: ConditionKind::FencingToken(token.parse().unwrap()) });
    unit
}

pub(crate) fn at(millis: i64) -> Timestamp {
    Timestamp::from_millis(millis)
}
