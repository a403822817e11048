//! Appends to a key if it is unchanged.
//!
//! The server has conditions only for a whole partition. Each attempt therefore requires the end of the partition up to which
//! the key was seen unchanged. If that fails, the records after this end show whether the conflict concerns the key.
//!
//! Each attempt has its own idempotency key, which the server checks before the condition. So `condition_failed` proves that no
//! copy of the attempt was stored, and none can be stored later, because the end never decreases.
//!
//! Design: `docs/dev/design/key-reads.md`.

use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_core::offset::Offset;
use tokio::time::Instant;

use super::key::{Checkpoint, Key};
use super::scan::Scanner;
use crate::append::AtomicAppend;
use crate::error::RequestError;
use crate::record::Record;

/// Limits the delay between two reads behind an open transaction, to 0.8 s by default.
const BACKOFF_STEPS_MAX: u32 = 5;

impl Key {
    /// Appends records with this key, all or none, if its newest record is still the one at `since`. `None` requires a key
    /// without records. Returns the offset of the last new record, which is `since` for the next call.
    ///
    /// A tombstone is a record like any other. If the record at `since` was removed by retention, compaction or erasure, the
    /// key has changed. A removal during the call can go unnoticed.
    ///
    /// The call repeats the append if other keys have written to the partition, and waits for open transactions in it, up
    /// to the operation timeout of the client. A partition accepts one such append at a time, so many writers need many
    /// partitions. A lost response neither stores the records twice nor causes a conflict. If the future is dropped, the
    /// records may still be stored. As for all appends, the operation timeout must be below half of the cluster's
    /// `idempotency.window.ms` (by default one hour).
    ///
    /// # Errors
    /// `condition_failed` if the key has changed: [`actual`](RequestError::actual) is the offset of its newest record, and is
    /// absent if it has none. `unavailable` if the partition stays busy. `Invalid` without records, or if one has another key
    /// or partition. Those of [`latest`](Self::latest) and of an [append](AtomicAppend::send). Nothing is stored, unless
    /// [side effects](RequestError::side_effects) are possible, as with the `stale_routing` for a record that the key got in
    /// another partition during the append.
    pub async fn append_if_unchanged(
        &self,
        records: impl IntoIterator<Item = Record>,
        since: Option<Offset>,
    ) -> Result<Offset, RequestError> {
        let records: Vec<Record> = records.into_iter().collect();
        Box::pin(self.append_all_if_unchanged(&records, since)).await
    }

    async fn append_all_if_unchanged(
        &self,
        records: &[Record],
        since: Option<Offset>,
    ) -> Result<Offset, RequestError> {
        let mut scanner = self.scanner().await.map_err(not_stored)?;
        let append = self.prepare(&scanner, records)?;
        let found = self.find_latest(&scanner, since).await.map_err(not_stored)?;
        let mut seen = Checkpoint::from(&found);
        // The first read can be long, and has its own timeouts.
        let deadline = scanner.client.operation(true).deadline;
        while seen.last == since {
            // This follows the read of the own partition, so that no record there can hide a value elsewhere.
            let known = self.check_elsewhere(&scanner, since).await.map_err(not_stored)?;
            let attempt =
                append.clone().expect_next_offset(scanner.topic.as_str(), scanner.partition, seen.end);
            let error = match attempt.send_with_route(&scanner.topic, scanner.route).await {
                Ok(()) => {
                    let end = Offset(seen.end.0 + records.len() as u64);
                    let last = Offset(end.0 - 1);
                    self.remember(Checkpoint { last: Some(last), end });
                    if let Some(known) = &known {
                        Box::pin(scanner.search_added(known)).await.map_err(stored)?;
                    }
                    return Ok(last);
                }
                Err(error) => error,
            };
            if error.is(ErrorCode::StaleRouting) && error.side_effects() == SideEffects::None {
                scanner = self.scanner().await.map_err(not_stored)?;
            } else if !error.is(ErrorCode::ConditionFailed) {
                return Err(error);
            }
            let actual = error.actual().filter(|_| error.is(ErrorCode::ConditionFailed));
            let end = actual.and_then(|text| text.parse().ok()).map_or(seen.end, Offset);
            seen = catch_up(&scanner, seen, end, deadline).await.map_err(not_stored)?;
            self.remember(seen);
        }
        if seen.last.is_none() {
            self.check_elsewhere(&scanner, None).await.map_err(not_stored)?;
        }
        Err(conflict(&scanner, since, seen.last))
    }

    fn prepare(&self, scanner: &Scanner, records: &[Record]) -> Result<AtomicAppend, RequestError> {
        if records.is_empty() {
            return Err(RequestError::invalid("append without records"));
        }
        let mut append = scanner.client.append();
        for record in records {
            if record.key.as_ref().is_some_and(|key| *key != scanner.key)
                || record.partition.is_some_and(|partition| partition != scanner.partition)
            {
                return Err(RequestError::invalid("record with another key or partition than the handle"));
            }
            let record = Record { partition: self.named_partition, ..record.clone() };
            append = append.to(scanner.topic.as_str(), record.with_key(scanner.key.clone()));
        }
        Ok(append)
    }
}

/// Reads on until the key has changed or `end` is readable, which an open transaction delays.
async fn catch_up(
    scanner: &Scanner,
    mut seen: Checkpoint,
    end: Offset,
    deadline: Instant,
) -> Result<Checkpoint, RequestError> {
    let mut reads = 0;
    loop {
        reads += 1;
        // Each call starts with the shortest delay. A growing one would let new writers starve those that have lost.
        tokio::time::sleep(scanner.client.backoff(reads.min(BACKOFF_STEPS_MAX))).await;
        let scanned = scanner.scan(Some(seen.end)).await?;
        let earlier = seen.last.filter(|_| !scanned.is_complete);
        let last = scanned.last.map(|record| record.offset).or(earlier);
        let has_changed = last != seen.last;
        seen = Checkpoint { last, end: scanned.end };
        if !has_changed && Instant::now() >= deadline {
            let cause =
                if seen.end < end { "has an open transaction" } else { "receives too many other appends" };
            let detail = format!("partition {} of topic {} {cause}", scanner.partition, scanner.topic);
            return Err(scanner.client.refusal(ErrorCode::Unavailable, &detail, |_| ()));
        }
        if has_changed || seen.end >= end {
            return Ok(seen);
        }
    }
}

fn conflict(scanner: &Scanner, expected: Option<Offset>, actual: Option<Offset>) -> RequestError {
    let text = |offset: Option<Offset>| offset.map_or_else(|| "none".to_owned(), |offset| offset.to_string());
    let detail =
        format!("last offset mismatch on the key: expected {}, actual {}", text(expected), text(actual));
    scanner.client.refusal(ErrorCode::ConditionFailed, &detail, |document| {
        document.facts.topic = Some(scanner.topic.to_string());
        document.facts.partition = Some(scanner.partition);
        document.facts.expected = expected.map(|offset| offset.to_string());
        document.facts.actual = actual.map(|offset| offset.to_string());
    })
}

fn stored(error: RequestError) -> RequestError {
    error.with_side_effects(SideEffects::Possible)
}

/// A read without a response has stored nothing.
fn not_stored(error: RequestError) -> RequestError {
    error.with_side_effects(SideEffects::None)
}
