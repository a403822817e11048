//! Append units with the batch of a transaction.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::name::TokenId;
use carnax_core::offset::Offset;
use carnax_core::problem::{Problem, Reason};
use carnax_rpc::{ProducerPair, UnitCommit, UnitTransaction};

use super::invalid_state;
use crate::feature_level::FeatureLevel;
use crate::limit_share::{self, Holding, Limit};
use crate::log::partition::Partition;
use crate::log::segment::Moment;
use crate::producer::transaction::{Part, Registration};
use crate::state::State;

/// The batch of a transactional producer with its current pair.
#[derive(Debug, Clone, Copy)]
pub(in crate::apply) struct TransactionalBatch<'a> {
    transaction: &'a UnitTransaction,
    known: Registration,
    on: TopicPartition,
}

impl State {
    /// Checks the transactional id and the pair of a unit; none if it is not part of a transaction.
    pub(in crate::apply) fn check_transactional<'a>(
        &self,
        unit: &UnitCommit,
        transaction: Option<&'a UnitTransaction>,
    ) -> Result<Option<TransactionalBatch<'a>>, Problem> {
        let Some(transaction) = transaction else {
            let known = unit.batch.and_then(|stamp| self.transactions.of_producer(stamp.producer));
            return if known.is_some() { Err(invalid_state()) } else { Ok(None) };
        };
        // Group offsets of a unit would move at once, even if the transaction aborts.
        let (Some(stamp), [slice], None) = (unit.batch, &unit.slices[..], &unit.group) else {
            return Err(Problem::of(ErrorCode::InvalidValue));
        };
        let pair = ProducerPair { producer: stamp.producer, epoch: stamp.epoch };
        let known = self.check_pair(&transaction.id, pair)?;
        let on = TopicPartition { topic: slice.topic, partition: slice.partition };
        Ok(Some(TransactionalBatch { transaction, known, on }))
    }

    /// Checks that the partition of a batch is in the open transaction, or can be added to it, and that there is room for
    /// its range.
    pub(in crate::apply) fn check_included(
        &self,
        at: Moment,
        batch: &TransactionalBatch<'_>,
        token: Option<&TokenId>,
    ) -> Result<(), Problem> {
        let (producer, part, parts) =
            (batch.known.pair.producer, Part::Partition(batch.on), &self.transactions.parts);
        self.check_part(producer, &part, batch.transaction.adds)?;
        if at.level < FeatureLevel::LIMIT_SHARES || self.continued_range(batch).is_some() {
            return Ok(());
        }
        let (own, max) = (parts.ranges_of(producer) as u64, self.settings.typed.transaction_ranges_max);
        if own >= max {
            return Err(limit_share::refusal(
                Reason::TransactionShareUsedUp,
                "kafka.transaction.ranges.max",
                max,
            ));
        }
        self.check_growth(Limit::OpenRanges, own, 1)?;
        let holding = Holding::Transaction(batch.transaction.id.clone());
        self.check_share(&holding, token, Limit::OpenRanges, 1)?;
        self.check_share(
            &holding,
            token,
            Limit::TransactionParts,
            u64::from(!parts.contains(producer, &part)),
        )
    }

    /// Adds a checked batch to its transaction before it is appended. Returns the start of its open range.
    pub(in crate::apply) fn include_batch(&mut self, at: Moment, batch: &TransactionalBatch<'_>) -> Offset {
        let TransactionalBatch { transaction, known, on } = *batch;
        self.include_parts(at, &transaction.id, known, [Part::Partition(on)]);
        self.continued_range(batch).unwrap_or_else(|| {
            let start = self.partition_of_batch(batch).end;
            self.transactions.parts.add_range(known.pair.producer, on, start);
            start
        })
    }

    /// The start of the range at the end of the partition, if it belongs to the transaction of a batch.
    fn continued_range(&self, batch: &TransactionalBatch<'_>) -> Option<Offset> {
        let partition = self.partition_of_batch(batch);
        let own = self.transactions.parts.last_range(batch.known.pair.producer, batch.on);
        partition.open.last_ending_at(partition.end).filter(|start| own == Some(*start))
    }

    fn partition_of_batch(&self, batch: &TransactionalBatch<'_>) -> &Partition {
        let topic = self.topics.get(batch.on.topic);
        topic.and_then(|topic| topic.partition(batch.on.partition).ok()).expect("the partition was checked")
    }
}
