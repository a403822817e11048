//! Postpones the timeout of a transaction by the waits of its producer.
//!
//! Design: `docs/dev/design/transactions.md`.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::time::Timestamp;
use carnax_rpc::{
    EXTENDED_TRANSACTIONS_MAX, ExtendTransactions, REPORTED_WAITS_MAX, TransactionWaits, TransactionsExtended,
};

use super::beyond;
use crate::command::{Apply, Outcome, Reply};
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::log::segment::Moment;
use crate::producer::transaction::Registration;
use crate::state::State;

impl Apply for ExtendTransactions {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        if self.transactions.len() > EXTENDED_TRANSACTIONS_MAX {
            return Err(beyond(ErrorCode::InvalidValue, EXTENDED_TRANSACTIONS_MAX as u64));
        }
        if self.transactions.iter().any(|reported| reported.ages_millis.len() > REPORTED_WAITS_MAX) {
            return Err(beyond(ErrorCode::InvalidValue, REPORTED_WAITS_MAX as u64));
        }

        let mut count = 0;
        for reported in &self.transactions {
            count += u64::from(state.extend_transaction(at.time, reported));
        }
        Ok(Reply::TransactionsExtended(TransactionsExtended { count }))
    }
}

impl State {
    /// Returns whether the transaction now times out later. One that is overdue, but not aborted yet, is extended too: its waits
    /// could not be reported while there was no leader.
    fn extend_transaction(&mut self, now: Timestamp, reported: &TransactionWaits) -> bool {
        let Some(known) = self.transactions.get(&reported.id).copied().filter(Registration::is_open) else {
            return false;
        };

        let producer = known.pair.producer;
        let time_of = |age_millis| now.saturating_sub(Duration::from_millis(age_millis)).max(known.last_used);
        let mut waits = self.transactions.waits.get(&producer).cloned().unwrap_or_default();
        for ages in &reported.ages_millis {
            waits.add(time_of(ages.end)..time_of(ages.start));
        }
        let total = waits.total();
        if total.is_zero() || deliberate_bugs::makes(DeliberateBug::CountWaits) {
            return false;
        }
        self.transactions.waits.insert(producer, waits);

        let timeout = Duration::from_millis(known.timeout_millis);
        let extension = total.min(self.settings.typed.transaction_timeout_max.saturating_sub(timeout));
        let extension_millis = u64::try_from(extension.as_millis()).unwrap_or(u64::MAX);
        let is_later = extension_millis > known.extension_millis;
        if is_later {
            self.transactions.put(&reported.id, Registration { extension_millis, ..known });
        }
        is_later
    }
}
