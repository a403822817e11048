//! Limits responses about several groups or transactions, which can be far larger than their requests.

use carnax_kafka::KafkaError;

/// The memory of a response before it is encoded.
pub(crate) const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The memory of a member, topic or partition in a response, without its texts.
const ELEMENT_BYTES: usize = 64;

/// The error of groups and transactions for which a response has no room. Clients ask again for those.
pub(crate) const NO_ROOM: KafkaError = KafkaError::CoordinatorNotAvailable;

/// An estimate of the memory that a response takes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ResponseSize(usize);

impl ResponseSize {
    /// Counts an element with this many bytes of texts and data.
    pub(crate) fn add(&mut self, bytes: usize) {
        self.0 += ELEMENT_BYTES + bytes;
    }

    pub(crate) fn is_full(self) -> bool {
        self.0 > RESPONSE_BYTES_MAX
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }
}
