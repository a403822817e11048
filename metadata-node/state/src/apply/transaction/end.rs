//! The end of a transaction: by its producer, an operator, its timeout, or a restore.
//!
//! Design: `docs/dev/design/transactions.md`.

use std::ops::Bound;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{KafkaProducerId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::TransactionalId;
use carnax_core::problem::Problem;
use carnax_rpc::{
    AbortTransaction, EndTransaction, PartitionNotice, TransactionAborted, TransactionEnded, TransactionState,
};

use super::invalid_state;
use crate::budget::Budget;
use crate::command::{self, Apply, Outcome, Reply};
use crate::deliberate_bugs::{self, DeliberateBug, Threshold};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::maintenance::retention;
use crate::producer::transaction::Registration;
use crate::state::State;

impl Apply for EndTransaction {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let Self { ref id, pair, commit, raises_epoch, transaction } = *self;
        let unchanged = |known: &Registration, must_repeat| {
            let status = known.status();
            Ok(Reply::TransactionEnded(TransactionEnded { status, must_repeat, released: Vec::new() }))
        };

        // A retry gets the recorded outcome. This precedes the check of the epoch, which the first attempt
        // may have raised. The outcome cannot be that of a later epoch, because `previous` is removed when
        // the next transaction begins.
        if let Some(known) = state.transactions.get(id).filter(|known| known.state == outcome(commit))
            && (known.previous == Some(pair) || (known.pair == pair && !raises_epoch))
        {
            return unchanged(known, false);
        }

        // Without an open transaction, only an abort that raises the epoch is valid. Its producer may have
        // batches in flight, which the new epoch fences.
        let known = state.check_pair(id, pair)?;
        if !known.is_open() && (commit || !raises_epoch) {
            return Err(invalid_state());
        }

        // If the epoch is not raised, successive transactions share a pair, and a delayed request could end
        // the next one with only a part of its records. The request must therefore name the number of the
        // open transaction. Otherwise the reply tells the connection that number, and only a client that
        // still waits repeats its request.
        let is_named = raises_epoch || transaction == Some(known.number);
        if !is_named && !deliberate_bugs::makes(DeliberateBug::IgnoreTransactionNumber) {
            return unchanged(&known, true);
        }

        Ok(Reply::TransactionEnded(state.end_transaction(at, id, known, commit, raises_epoch)))
    }
}

impl Apply for AbortTransaction {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let known = state.transactions.get(&self.id).copied();
        let known = known.ok_or_else(|| Problem::of(ErrorCode::TransactionNotFound))?;
        let aborted = known.is_open() && self.transaction.is_none_or(|number| number == known.number);
        let released = if aborted {
            state.end_transaction(at, &self.id, known, false, true).released
        } else {
            Vec::new()
        };
        Ok(Reply::TransactionAborted(TransactionAborted { aborted, released }))
    }
}

impl Apply for command::ExpireTransactions {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let overdue = state
            .transactions
            .overdue(at.time)
            .take(Threshold::ExpiredTransactions.of(limits::EXPIRE_TRANSACTIONS_MAX));
        let mut budget = Budget::of(at.level);
        let overdue = overdue.take_while(|(_, known)| {
            let (producer, parts) = (known.pair.producer, &state.transactions.parts);
            budget.spend(
                parts.count(producer) + parts.ranges_of(producer) + state.groups.pending.count(producer),
            )
        });
        let overdue: Vec<_> = overdue.map(|(id, known)| (id.clone(), *known)).collect();
        let mut released = Vec::new();
        for (id, known) in &overdue {
            released.extend(state.end_transaction(at, id, *known, false, true).released);
        }
        Ok(Reply::TransactionsExpired { ids: overdue.into_iter().map(|(id, _)| id).collect(), released })
    }
}

impl State {
    /// Aborts all open transactions and removes all ids, because the lost tail of the log may contain further batches and
    /// epochs.
    pub(crate) fn forget_transactions(&mut self, at: Moment) {
        let open = self.transactions.open_from(Bound::Unbounded);
        for producer in open.map(|(_, known)| known.pair.producer).collect::<Vec<_>>() {
            self.close_transaction(at, producer, false);
        }
        self.transactions.cluster_restored();
    }

    /// Ends the open transaction of an id, if there is one, and records the outcome. An abort without the producer
    /// must raise the epoch, so that it cannot commit the rest.
    fn end_transaction(
        &mut self,
        at: Moment,
        id: &TransactionalId,
        known: Registration,
        commit: bool,
        raises_epoch: bool,
    ) -> TransactionEnded {
        let released = self.close_transaction(at, known.pair.producer, commit);
        let mut ended =
            Registration { state: outcome(commit), extension_millis: 0, last_used: at.time, ..known };
        if raises_epoch {
            ended.previous = Some(known.pair);
            ended.pair = self.next_pair(at, known.pair);
        }
        self.transactions.put(id, ended);
        TransactionEnded { status: ended.status(), must_repeat: false, released }
    }

    /// Commits or removes the open records and offsets of a producer. Returns the partitions of the records.
    pub(super) fn close_transaction(
        &mut self,
        at: Moment,
        producer: KafkaProducerId,
        commit: bool,
    ) -> Vec<PartitionNotice> {
        let mut released = Vec::new();
        let mut dropped = Vec::new();
        for (TopicPartition { topic, partition }, starts) in self.transactions.parts.take(producer) {
            let stay = self.topics.get(topic).and_then(|topic| topic.typed.retention).map(retention::stay);
            let found = self.topics.get_mut(topic).and_then(|topic| topic.partition_mut(partition));
            let Some(found) = found else { continue };
            let stable = found.stable_offset();
            let ranges: Vec<_> = starts.iter().filter_map(|start| found.open.remove(*start)).collect();
            if !commit {
                found.slices.remove(&ranges, &mut dropped);
                for range in ranges {
                    let aborted = &mut self.transactions.aborted_offsets;
                    *aborted = aborted.saturating_add(range.end.since(range.start));
                    self.groups
                        .queues
                        .marks
                        .blocks
                        .remove(TopicPartition { topic, partition }, range.clone());
                    self.groups.queues.holes.add(at.level, TopicPartition { topic, partition }, range);
                }
            }
            if let Some(stay) = stay.filter(|_| {
                at.level >= FeatureLevel::STAY_AFTER_TRANSACTION && found.stable_offset() > stable
            }) {
                found.releases.add(stable, at.time, stay);
            }
            released.push(PartitionNotice { topic, partition, high_watermark: found.end });
        }
        self.discard_slices(dropped);
        self.transactions.waits.remove(&producer);
        if commit {
            self.groups.commit_pending(&self.topics, at, producer);
        } else {
            self.groups.pending.abort(producer);
        }
        released
    }
}

fn outcome(commit: bool) -> TransactionState {
    if commit { TransactionState::CompleteCommit } else { TransactionState::CompleteAbort }
}
