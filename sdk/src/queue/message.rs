//! The contents of a message as Rust values.

use std::time::SystemTime;

use carnax_core::http::ReceivedMessage;
use serde::Deserialize;

use crate::record::decode_json;
use crate::time::TimestampExt;

/// Gives a [`ReceivedMessage`] the methods of a [`ConsumedRecord`](crate::consumer::ConsumedRecord).
pub trait MessageExt {
    /// Decodes the value as JSON. A tombstone counts as `null`.
    ///
    /// # Errors
    /// The value is not JSON of this type.
    fn json<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T>;

    /// Returns the timestamp.
    fn time(&self) -> SystemTime;
}

impl MessageExt for ReceivedMessage {
    fn json<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        decode_json(self.value.as_deref())
    }

    fn time(&self) -> SystemTime {
        self.timestamp.to_system_time()
    }
}
