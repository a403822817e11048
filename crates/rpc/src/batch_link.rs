//! What a frontend tells the metadata nodes about a Kafka batch besides its numbers: its content and its predecessor.
//!
//! Design: `docs/dev/design/kafka-producers.md`.

use std::num::NonZeroU32;

use carnax_core::offset::Offset;
use serde::{Deserialize, Serialize};

/// Sequence numbers run from 0 to 2³¹ − 1, and then start again.
pub const SEQUENCES: u32 = 1 << 31;

/// The content of a batch of an idempotent producer, and its place among the producer's other batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BatchLink {
    /// A hash of its keys and values.
    pub content: NonZeroU32,
    pub predecessor: Predecessor,
    /// Whether the producer sends batches to a new leader while earlier ones are in flight to the former one. Its retries can
    /// follow any number of later batches, and it never uses a sequence number for other records.
    pub sends_ahead: bool,
}

/// The batch before another one in its partition, if the producer may still wait for its acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Predecessor {
    /// The batch is the oldest one that its producer has.
    None,
    /// It may be in flight on another connection.
    Unknown,
    /// It was sent on the same connection, with this content.
    Named(NonZeroU32),
    /// The batch is the oldest one, and confirms that its producer goes back: it was sent again after a refusal. The offset
    /// is from that refusal, and is the end of the producer's newest batch.
    Restart(Offset),
}

impl Predecessor {
    /// Whether the producer has no earlier batch that awaits its acknowledgement.
    pub const fn is_absent(self) -> bool {
        matches!(self, Self::None | Self::Restart(_))
    }

    /// Lets the oldest batch take the offset of the connection's last refused restart.
    #[must_use]
    pub fn confirming(self, refused_restart: &mut Option<Offset>) -> Self {
        refused_restart.take_if(|_| self == Self::None).map_or(self, Self::Restart)
    }
}

/// A batch as its connection remembers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SentBatch {
    pub epoch: i16,
    /// The sequence number of the first record.
    pub first: u32,
    pub records: u32,
    /// It is known once the batch is submitted.
    pub content: Option<NonZeroU32>,
    pub is_acknowledged: bool,
}

impl SentBatch {
    /// Whether it comes later in the sequence than another batch.
    pub fn is_after(&self, other: &Self) -> bool {
        self.epoch == other.epoch && (1..SEQUENCES / 2).contains(&self.distance_from(other))
    }

    /// The predecessor of this batch, given the last one of its producer and partition on the connection. `may_overtake` tells
    /// whether the first batch on a connection can have one.
    ///
    /// Returns nothing if the predecessor has failed before its submission. The batch must then be refused too.
    pub fn predecessor(&self, last: Option<&Self>, may_overtake: bool) -> Option<Predecessor> {
        let Some(last) = last.filter(|last| last.epoch == self.epoch) else {
            return Some(if may_overtake && self.first > 0 {
                Predecessor::Unknown
            } else {
                Predecessor::None
            });
        };

        if !self.is_after(last) {
            // Producers retry their oldest batch first.
            Some(Predecessor::None)
        } else if self.distance_from(last) != last.records {
            Some(Predecessor::Unknown)
        } else if last.is_acknowledged {
            Some(Predecessor::None)
        } else {
            last.content.map(Predecessor::Named)
        }
    }

    fn distance_from(&self, other: &Self) -> u32 {
        self.first.wrapping_sub(other.first) % SEQUENCES
    }
}
