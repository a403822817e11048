//! Waits for the deliveries of the sent lines.

use carnax::SideEffects;
use carnax::producer::{Delivery, ProduceError};
use carnax_core::id::MessageId;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// A record that was sent but not yet confirmed.
pub(super) struct SentLine {
    pub(super) number: u64,
    pub(super) bytes: u64,
    pub(super) has_key: bool,
    pub(super) delivery: Delivery,
}

/// The first line that is not known to be stored.
#[derive(Debug)]
pub(super) struct FailedLine {
    pub(super) number: u64,
    /// None if the command no longer waited for it.
    pub(super) error: Option<ProduceError>,
    /// The last line that may be stored nevertheless.
    pub(super) possibly_stored: Option<u64>,
}

/// The results of the deliveries.
#[derive(Debug, Default)]
pub(super) struct Confirmation {
    pub(super) records: u64,
    pub(super) records_without_key: u64,
    /// The length of the lines.
    pub(super) bytes: u64,
    pub(super) last_id: Option<MessageId>,
    pub(super) failed: Option<FailedLine>,
}

impl Confirmation {
    /// Waits for the deliveries in order, until `abandoned` is cancelled. Closes the channel after the first failure.
    pub(super) async fn run(
        mut self,
        mut unconfirmed: mpsc::Receiver<SentLine>,
        abandoned: CancellationToken,
    ) -> Self {
        while let Some(SentLine { number, bytes, has_key, delivery }) = unconfirmed.recv().await {
            let result = tokio::select! {
                biased;
                result = delivery.id() => Some(result),
                () = abandoned.cancelled() => None,
            };
            let error = match result {
                // Only the offset is unknown.
                Some(ref id @ (Ok(_) | Err(ProduceError::OffsetUnknown { .. }))) if self.failed.is_none() => {
                    self.last_id = id.as_ref().ok().copied();
                    self.records += 1;
                    self.records_without_key += u64::from(!has_key);
                    self.bytes += bytes;
                    continue;
                }
                Some(Err(error)) => Some(error),
                Some(Ok(_)) | None => None,
            };
            unconfirmed.close();
            let may_be_stored =
                error.as_ref().is_none_or(|error| error.side_effects() == SideEffects::Possible);
            let failed = self.failed.get_or_insert(FailedLine { number, error, possibly_stored: None });
            if may_be_stored {
                failed.possibly_stored = Some(number);
            }
        }
        self
    }
}
