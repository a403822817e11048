//! The body of a settlement.

use serde::Serialize;

pub(super) const ERROR_BYTES_MAX: usize = 1_024;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(super) struct Settlement {
    pub(super) ack: Vec<String>,
    pub(super) release: Vec<Entry>,
    pub(super) renew: Vec<String>,
    pub(super) reject: Vec<Rejection>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) postpone: Vec<Entry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lease_ms: Option<u64>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(super) struct Entry {
    pub(super) receipt: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) delay_ms: Option<u64>,
    /// The delay if the queue has no backoff.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) default_delay_ms: Option<u64>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) error: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub(super) enum Rejection {
    Receipt(String),
    WithError(Entry),
}

impl Settlement {
    pub(super) fn len(&self) -> usize {
        self.ack.len() + self.release.len() + self.renew.len() + self.reject.len() + self.postpone.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds all but the renewals.
    pub(super) fn add_outcomes(&mut self, other: Self) {
        self.ack.extend(other.ack);
        self.release.extend(other.release);
        self.reject.extend(other.reject);
        self.postpone.extend(other.postpone);
    }

    pub(super) fn halves(mut self) -> [Self; 2] {
        fn take<T>(entries: &mut Vec<T>, wanted: &mut usize) -> Vec<T> {
            let count = entries.len().min(*wanted);
            *wanted -= count;
            entries.drain(..count).collect()
        }
        let wanted = &mut (self.len() / 2);
        let other = Self {
            ack: take(&mut self.ack, wanted),
            release: take(&mut self.release, wanted),
            renew: take(&mut self.renew, wanted),
            reject: take(&mut self.reject, wanted),
            postpone: take(&mut self.postpone, wanted),
            lease_ms: self.lease_ms,
        };
        [self, other]
    }

    /// The receipts whose leases it ends.
    pub(super) fn ended(&self) -> impl Iterator<Item = &String> {
        let rejected = self.reject.iter().map(|rejection| match rejection {
            Rejection::Receipt(receipt) | Rejection::WithError(Entry { receipt, .. }) => receipt,
        });
        let returned = self.release.iter().chain(&self.postpone).map(|entry| &entry.receipt);
        self.ack.iter().chain(returned).chain(rejected)
    }
}

impl Entry {
    pub(super) fn new(receipt: impl Into<String>, error: &str) -> Self {
        let error = error[..error.floor_char_boundary(ERROR_BYTES_MAX)].to_owned();
        Self { receipt: receipt.into(), error, ..Self::default() }
    }
}
