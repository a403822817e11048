//! Ranges of log entries.

use std::io;
use std::ops::{Bound, Range, RangeBounds};

use futures::stream::{self, Stream, StreamExt};
use openraft::entry::RaftEntry as _;

use crate::types::RaftEntry;

/// The size of the entries that one read for replication or `apply` returns, exceeded by at most one entry.
pub(super) const READ_BYTES_MAX: usize = 1024 * 1024;

/// Converts a range of indexes to the half-open range `[start, end)`.
pub(super) fn half_open(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(index) => index.saturating_add(1),
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    (start, end.max(start))
}

/// Reads the entries of a range in several steps, so that a long log does not have to fit into memory when it is
/// applied again.
pub(super) fn stream_entries(
    start: u64,
    end: u64,
    read: impl Fn(Range<u64>) -> io::Result<Vec<RaftEntry>> + Send,
) -> impl Stream<Item = io::Result<RaftEntry>> + Send {
    let batches = stream::unfold(Some(start), move |next| {
        let batch = next.filter(|next| *next < end).map(|next| read(next..end));
        async move {
            let batch = batch?;
            // Applying a long log again must not block the thread for other tasks. Most ranges are a single batch, for which a
            // yield would only add a turn of the scheduler.
            if next != Some(start) {
                tokio::task::yield_now().await;
            }
            match batch {
                Ok(entries) => {
                    let next = entries.last()?.index() + 1;
                    let entries: Vec<_> = entries.into_iter().map(Ok).collect();
                    Some((stream::iter(entries), Some(next)))
                }
                Err(error) => Some((stream::iter(vec![Err(error)]), None)),
            }
        }
    });
    Box::pin(batches.flatten())
}

/// A part of a log that is purged as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogPart {
    /// The last index in the part; without entries, the last index before it.
    pub(crate) last: u64,
    pub(crate) bytes: u64,
}
