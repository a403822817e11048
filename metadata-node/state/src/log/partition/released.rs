//! When records became readable that had waited for the end of a transaction. Retention keeps them for a while after that.

use std::time::Duration;

use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;

/// Releases within this fraction of the stay share an entry, which limits the entries of a partition to about as many.
const SLOTS: u128 = 8;

/// Each entry is a former stable offset and the time at which the records from there on were released. Both increase.
#[derive(Debug, Clone, Default)]
pub(crate) struct Releases(pub(crate) Vec<(Offset, Timestamp)>);

impl Releases {
    /// Notes that the stable offset has moved on from `from`, and forgets releases that are older than `stay`.
    pub(crate) fn add(&mut self, from: Offset, now: Timestamp, stay: Duration) {
        let slot =
            |time: Timestamp| time.since(Timestamp::EPOCH).as_millis() / (stay.as_millis() / SLOTS).max(1);
        self.0.retain(|(_, time)| now.since(*time) <= stay);
        match self.0.last_mut() {
            Some((_, time)) if slot(*time) == slot(now) => *time = now,
            _ => self.0.push((from, now)),
        }
    }

    /// The last release of a record below an offset, if it is still known.
    pub(crate) fn last_below(&self, end: Offset) -> Option<Timestamp> {
        self.0.iter().rfind(|(from, _)| *from < end).map(|(_, time)| *time)
    }
}
