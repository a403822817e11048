//! Append units with the batch of a transaction.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_rpc::{ProducerPair, UnitCommit, UnitTransaction};

use super::invalid_state;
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

    /// Checks that the partition of a batch is in the open transaction, or can be added to it.
    pub(in crate::apply) fn check_included(&self, batch: &TransactionalBatch<'_>) -> Result<(), Problem> {
        self.check_part(batch.known.pair.producer, &Part::Partition(batch.on), batch.transaction.adds)
    }

    /// Adds a checked batch to its transaction before it is appended. Returns the start of its open range.
    pub(in crate::apply) fn include_batch(&mut self, at: Moment, batch: &TransactionalBatch<'_>) -> Offset {
        let TransactionalBatch { transaction, known, on } = *batch;
        self.include_parts(at, &transaction.id, known, [Part::Partition(on)]);
        let partition = self.topics.get(on.topic).and_then(|topic| topic.partition(on.partition).ok());
        let partition = partition.expect("the partition was checked");
        let (producer, parts) = (known.pair.producer, &mut self.transactions.parts);
        let last = partition.open.last_ending_at(partition.end);
        if let Some(own) = last.filter(|start| parts.has_range(producer, on, *start)) {
            return own;
        }
        parts.add_range(producer, on, partition.end);
        partition.end
    }
}
