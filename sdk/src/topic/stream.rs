//! The records of a key as a stream.

use std::time::Duration;

use carnax_core::offset::Offset;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use tokio::time::Instant;

use super::key::Key;
use super::scan::Scanner;
use crate::consumer::ConsumedRecord;
use crate::error::RequestError;

/// The wait of one request. A follower notices only after this time that its key has moved. Some proxies end a request
/// after 10 s.
const FOLLOW_WAIT: Duration = Duration::from_secs(8);

struct Cursor {
    key: Key,
    follows: bool,
    /// None if the partition must be checked.
    scanner: Option<Scanner>,
    /// None for the log start.
    next: Option<Offset>,
    /// The high watermark of the first response.
    end: Option<Offset>,
    is_done: bool,
    /// The offset after which it began.
    after: Option<Offset>,
    /// When the partitions were last checked.
    checked_at: Instant,
}

impl Key {
    /// Returns the records that the key has now, the oldest first.
    ///
    /// The stream ends after an error: one of [`latest`](Self::latest), or `offset_below_log_start` if retention has
    /// removed offsets that it has not read yet.
    ///
    /// ```no_run
    /// # async fn example(client: carnax::Client) -> anyhow::Result<()> {
    /// use futures::TryStreamExt;
    ///
    /// let mut balance = 0;
    /// let mut transfers = client.topic("accounts").key("ada").records();
    /// while let Some(transfer) = transfers.try_next().await? {
    ///     balance += transfer.json::<i64>()?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn records(&self) -> BoxStream<'static, Result<ConsumedRecord, RequestError>> {
        self.stream(None, false)
    }

    /// Like [`records`](Self::records), for those after an offset.
    pub fn records_after(&self, offset: Offset) -> BoxStream<'static, Result<ConsumedRecord, RequestError>> {
        self.stream(Some(offset), false)
    }

    /// Like [`records`](Self::records), and then waits for new ones, also during outages.
    pub fn follow(&self) -> BoxStream<'static, Result<ConsumedRecord, RequestError>> {
        self.stream(None, true)
    }

    /// Like [`follow`](Self::follow), for the records after an offset.
    pub fn follow_after(&self, offset: Offset) -> BoxStream<'static, Result<ConsumedRecord, RequestError>> {
        self.stream(Some(offset), true)
    }

    fn stream(
        &self,
        after: Option<Offset>,
        follows: bool,
    ) -> BoxStream<'static, Result<ConsumedRecord, RequestError>> {
        let next = after.map(|offset| Offset(offset.0.saturating_add(1)));
        let key = self.clone();
        let checked_at = Instant::now();
        let cursor =
            Cursor { key, follows, scanner: None, next, end: None, is_done: false, after, checked_at };
        let pages = stream::try_unfold(cursor, |mut cursor| async move {
            if cursor.is_done {
                return Ok::<_, RequestError>(None);
            }
            let records = match cursor.read().await {
                Err(error) if cursor.follows => {
                    cursor.key.client.outlast(error).await.map(|()| Vec::new())?
                }
                records => records?,
            };
            Ok(Some((stream::iter(records).map(Ok), cursor)))
        });
        pages.try_flatten().boxed()
    }
}

impl Cursor {
    async fn read(&mut self) -> Result<Vec<ConsumedRecord>, RequestError> {
        let scanner = match self.scanner.take() {
            Some(scanner) => scanner,
            None => self.check_partitions().await?,
        };
        let started = Instant::now();
        let page = scanner.page(self.next, if self.follows { FOLLOW_WAIT } else { Duration::ZERO }).await?;
        let end = page.high_watermark.min(*self.end.get_or_insert(page.high_watermark));
        self.next = Some(page.next_offset);
        if !self.follows {
            self.is_done = page.next_offset >= end;
        } else if page.records.is_empty() {
            // Prevents a busy loop if the server does not wait.
            if started.elapsed() < FOLLOW_WAIT / 2 {
                tokio::time::sleep(scanner.client.backoff(2)).await;
            }
            // A key that has moved is silent, so the next read checks its partition.
            return Ok(Vec::new());
        }
        self.scanner = (!self.follows || self.checked_at.elapsed() < FOLLOW_WAIT).then_some(scanner);
        Ok(page.records)
    }

    async fn check_partitions(&mut self) -> Result<Scanner, RequestError> {
        let scanner = self.key.scanner().await?;
        self.key.check_elsewhere(&scanner, self.after).await?;
        self.checked_at = Instant::now();
        Ok(scanner)
    }
}
