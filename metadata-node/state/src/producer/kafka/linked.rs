//! The rule for Kafka batches from feature level 16 on.
//!
//! - A recent batch is a duplicate only if its content matches.
//! - A batch with an unacknowledged predecessor is stored only directly after it.
//! - Only a batch without one may begin a sequence, and it goes back only if the producer sends it again.
//!
//! Design: `docs/dev/design/kafka-producers.md`.

#[cfg(test)]
mod model;

use carnax_core::offset::Offset;
use carnax_rpc::{BatchLink, Predecessor};

use super::sequences::{Position, Sequences};
use crate::deliberate_bugs::{self, DeliberateBug};

/// A batch whose epoch is not fenced, and what the state knows of its producer in its partition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LinkedBatch<'a> {
    pub(crate) epoch: i16,
    /// The sequence number of the first record.
    pub(crate) first: u32,
    pub(crate) records: u32,
    pub(crate) link: BatchLink,
    pub(crate) known: Option<&'a Sequences>,
    /// Whether the producer may have batches that `known` lacks: after its expiry, a restore, a forced promotion, or under
    /// the same name in another topic.
    pub(crate) may_have_others: bool,
    /// Whether it counts as the retry of a batch with its numbers that was stored without a hash.
    pub(crate) matches_unhashed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The batch is already stored. Its offset is known if it is one of the last five.
    Duplicate(Option<Offset>),
    Store,
    Gap,
    /// The batch goes back, so it may be an abandoned copy. A live producer sends it again, with this offset.
    Unconfirmed(Offset),
}

impl LinkedBatch<'_> {
    pub(crate) fn verdict(&self) -> Verdict {
        let known = self.known.filter(|known| known.epoch == self.epoch);
        if let Some(duplicate) = known.and_then(|known| self.as_duplicate(known)) {
            return duplicate;
        }

        let continued = known.filter(|known| known.next() == self.first);
        let is_in_order = match self.link.predecessor {
            _ if deliberate_bugs::makes(DeliberateBug::IgnorePredecessors) => self.may_be_oldest(known),
            Predecessor::None | Predecessor::Restart(_) => self.may_be_oldest(known),
            Predecessor::Unknown => continued.is_some() && !self.may_have_others,
            Predecessor::Named(named) => {
                continued.and_then(|known| known.recent().next()).is_some_and(|(_, content)| {
                    content.map_or(!self.may_have_others, |content| content == named)
                })
            }
        };
        if !is_in_order {
            return Verdict::Gap;
        }

        match known.filter(|known| self.goes_back(known)).map(Sequences::end) {
            Some(end) if self.link.predecessor != Predecessor::Restart(end) => Verdict::Unconfirmed(end),
            _ => Verdict::Store,
        }
    }

    fn goes_back(&self, known: &Sequences) -> bool {
        known.has_passed(self.first) && !known.ends_with(self.first, self.records)
    }

    fn as_duplicate(&self, known: &Sequences) -> Option<Verdict> {
        for (stored, content) in known.recent() {
            if (stored.first, stored.records) == (self.first, self.records)
                && content.map_or(self.matches_unhashed, |content| content == self.link.content)
            {
                return Some(Verdict::Duplicate(Some(Offset(stored.base_offset))));
            }
        }

        // Other producers retry only their last five batches, so they have reused these numbers.
        let is_old_retry =
            self.link.sends_ahead && known.position(self.first, self.records) == Position::Past;
        is_old_retry.then_some(Verdict::Duplicate(None))
    }

    /// Whether the oldest unacknowledged batch of the producer can have these numbers.
    fn may_be_oldest(&self, known: Option<&Sequences>) -> bool {
        match known {
            Some(known) if self.link.sends_ahead && known.has_passed(self.first) => false,
            _ if self.may_have_others => true,
            None => self.first == 0,
            // When kafkajs gives up a batch, the next one gets its numbers.
            Some(known) => known.next() == self.first || known.ends_with(self.first, self.records),
        }
    }
}
