//! Shares of the cluster's limits: a holder may grow only while it holds at most four times what stays free.
//!
//! So one holder gets 80% of a limit, the next one 80% of the rest, and nothing is refused below 80%. Most holders are
//! tokens. A [`Holding`] belongs to the first token that changes it, until it is removed.
//!
//! Design: `docs/dev/design/state-limits.md`.

use std::collections::BTreeSet;
use std::sync::Arc;

use carnax_core::id::{KafkaProducerId, TopicId};
use carnax_core::name::{GroupName, ProducerId, SubjectName, TokenId, TransactionalId};
use carnax_core::problem::{Problem, Reason};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

const HELD_PER_FREE: u64 = 4;
const RETRY_AFTER_SECONDS: u64 = 10;

/// Whether a holder may grow to `own`, after which all holders together have `used`. Its first row needs no free room.
pub(crate) fn fits(own: u64, used: u64, max: u64) -> bool {
    max.checked_sub(used).is_some_and(|free| own.min(used) <= free.saturating_mul(HELD_PER_FREE).max(1))
}

/// By how much a holder of `own` may grow while `free` is left.
pub(crate) fn room(own: u64, free: u64) -> u64 {
    free.saturating_mul(HELD_PER_FREE).saturating_sub(own) / (HELD_PER_FREE + 1)
}

/// The refusal of a holder that has used up its share of the limit with this name.
pub(crate) fn refusal(reason: Reason, name: &str, max: u64) -> Problem {
    Problem::because(reason).with(|facts| {
        facts.expected = Some(carnax_rpc::SHARE.to_owned());
        facts.actual = Some(name.to_owned());
        facts.limit = Some(max);
        facts.retry_after_seconds = reason.retryable().then_some(RETRY_AFTER_SECONDS);
    })
}

/// A limit that tokens share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Limit {
    Topics,
    Partitions,
    Keys,
    OnceKeys,
    Producers,
    ReplySlices,
    KafkaPartitions,
    TransactionalIds,
    TransactionParts,
    OpenRanges,
    PendingOffsets,
    Groups,
    Members,
    Subscriptions,
    ClassicBytes,
    Offsets,
    OffsetMetadataBytes,
    Subjects,
    SchemaVersions,
    SchemaBytes,
}

/// A part of the state that counts for one token.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Holding {
    Topic(TopicId),
    /// All idempotency keys of a principal.
    Keys(Arc<str>),
    /// All once keys of a topic.
    OnceKeys(TopicId),
    Producer(ProducerId),
    KafkaProducer(KafkaProducerId),
    Transaction(TransactionalId),
    Group(GroupName),
    Subject(SubjectName),
}

/// What a holding takes of each limit, without zeros.
pub(crate) type Amounts = Arc<[(Limit, u64)]>;

/// The holdings of tokens. Snapshots contain only the owners; the amounts follow from the other tables.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Shares {
    holdings: OrdMap<Holding, (TokenId, Amounts)>,
    totals: OrdMap<(TokenId, Limit), u64>,
    /// The holdings that the current command has changed.
    pub(crate) changed: BTreeSet<Holding>,
}

impl Shares {
    pub(crate) fn owners(&self) -> impl Iterator<Item = (Holding, TokenId)> {
        self.holdings.iter().map(|(holding, (owner, _))| (holding.clone(), owner.clone()))
    }

    pub(crate) fn owner(&self, holding: &Holding) -> Option<&TokenId> {
        self.holdings.get(holding).map(|(owner, _)| owner)
    }

    pub(crate) fn held(&self, token: &TokenId, limit: Limit) -> u64 {
        self.totals.get(&(token.clone(), limit)).copied().unwrap_or(0)
    }

    /// Returns the tokens that hold a part of a limit, with their amounts.
    pub(crate) fn holders(&self, limit: Limit) -> impl Iterator<Item = (&TokenId, u64)> {
        let totals = self.totals.iter().filter(move |((_, of), _)| *of == limit);
        totals.map(|((token, _), amount)| (token, *amount))
    }

    /// Replaces the amounts of a holding that has this owner or none. Without amounts, it is removed.
    pub(crate) fn set(&mut self, holding: Holding, owner: &TokenId, amounts: Amounts) {
        let former = self.holdings.get(&holding).map(|(_, former)| Arc::clone(former)).unwrap_or_default();
        if former == amounts {
            return;
        }
        for (limit, amount) in amounts.iter().filter(|new| !former.contains(new)) {
            *self.totals.entry((owner.clone(), *limit)).or_default() += amount;
        }
        for (limit, amount) in former.iter().filter(|old| !amounts.contains(old)) {
            match self.held(owner, *limit).saturating_sub(*amount) {
                0 => self.totals.remove(&(owner.clone(), *limit)),
                left => self.totals.insert((owner.clone(), *limit), left),
            };
        }
        if amounts.is_empty() {
            self.holdings.remove(&holding);
        } else {
            self.holdings.insert(holding, (owner.clone(), amounts));
        }
    }
}
