//! Exactly-once processing: the outputs of a batch are stored by the same command that commits its offsets.
//!
//! Each offset commit has an expected and a new value, and is accepted only if the committed offset has the expected
//! value. At most one attempt for a record can therefore succeed, however late it arrives. A batch with an
//! unknown outcome is sent again unchanged. If it is rejected, either an earlier attempt was accepted or another member
//! has the partition. In both cases, the committed offsets show which records are processed, and reading continues
//! there. The rejection itself shows nothing: a committed offset that equals the new value of this batch may come from
//! a batch with other partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::{CommitOffsetsResponse, OffsetEntry, OffsetMove};
use carnax_core::id::TopicPartition;
use carnax_core::limits;
use tokio::time::Instant;

use super::consumer::GroupConsumer;
use super::error::GroupError;
use super::membership::Assignment;
use super::rebalance::id;
use crate::append::AtomicAppend;
use crate::consumer::ConsumedRecord;
use crate::error::RequestError;
use crate::record::Record;

const POLL_WAIT: Duration = Duration::from_secs(30);

/// The reason why [`GroupConsumer::process`] ended before `stop` was ready. Records whose offsets are not committed are
/// read again.
#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    /// The handler returned an error.
    #[error("handler failed")]
    Handler(#[source] Box<dyn Error + Send + Sync>),
    /// Records cannot be read, or the member cannot join the group.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The outputs cannot be stored: a topic is missing, a record is too large, or access is denied.
    #[error("cannot store outputs")]
    Append(#[source] Arc<RequestError>),
}

impl ProcessError {
    /// Returns whether another call of [`GroupConsumer::process`] may help. Always false for errors of the handler.
    pub fn retryable(&self) -> bool {
        match self {
            Self::Handler(_) => false,
            Self::Group(error) => error.retryable(),
            Self::Append(error) => error.retryable(),
        }
    }
}

/// The offset commits of the records that one call of the handler gets.
struct Batch {
    epoch: u32,
    offsets: BTreeMap<TopicPartition, OffsetMove>,
}

struct Outputs {
    append: AtomicAppend,
    topics: BTreeSet<String>,
}

enum StoreResult {
    Stored,
    /// The committed offsets show which records are processed.
    Outdated,
    /// The outputs do not fit into one append.
    TooLarge(Arc<RequestError>),
    Failed(Arc<RequestError>),
    /// The outcome is unknown, and the caller wants to stop.
    Stopped,
}

impl GroupConsumer {
    /// Reads records, calls `handler`, and stores its outputs together with the offsets of the records. The outputs of
    /// each record are stored exactly once, even if processes fail. Returns when `stop` is ready, after completing the
    /// current batch if possible. Does not leave the group.
    ///
    /// `handler` gets at most `max` records, in order within each partition. It returns records with their topics;
    /// without any, only the offsets are committed. It can be called again for the same records if their outputs were
    /// not stored, so it must not have side effects, and any state that it keeps must depend on offsets. Each batch
    /// needs one append, so larger batches increase both throughput and latency. If the outputs do not fit into one
    /// append, the records are read again in smaller batches.
    ///
    /// Starts at the committed offsets, regardless of earlier polls, and disables automatic commits. Appends with a
    /// temporary failure or an unknown outcome are repeated until the member loses the partitions. The future can be
    /// dropped at any time.
    ///
    /// # Errors
    /// [`ProcessError`]. The next call continues at the committed offsets.
    ///
    /// ```no_run
    /// # async fn example(client: carnax::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use carnax::consumer::OffsetReset;
    /// use carnax::Record;
    ///
    /// let mut group = client.group("uppercase").topics(["words"]).offset_reset(OffsetReset::Earliest).build().await?;
    /// let stop = async { drop(tokio::signal::ctrl_c().await) };
    /// group
    ///     .process(500, stop, async |records| {
    ///         let outputs = records.into_iter().filter_map(|record| {
    ///             let word = String::from_utf8(record.value?.to_vec()).ok()?;
    ///             Some(("uppercase-words", Record::new(word.to_uppercase())))
    ///         });
    ///         Ok::<_, std::convert::Infallible>(outputs.collect::<Vec<_>>())
    ///     })
    ///     .await?;
    /// group.close().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn process<T, O, E>(
        &mut self,
        max: usize,
        stop: impl Future<Output = ()>,
        mut handler: impl AsyncFnMut(Vec<ConsumedRecord>) -> Result<O, E>,
    ) -> Result<(), ProcessError>
    where
        T: AsRef<str>,
        O: IntoIterator<Item = (T, Record)>,
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        let max = max.max(1);
        let mut size = max;
        let mut stop = pin!(stop);
        self.settings.auto_commit = None;
        self.rewind();
        loop {
            let records = tokio::select! {
                biased;
                () = &mut stop => return Ok(()),
                records = self.poll(size, POLL_WAIT) => records?,
            };
            if records.is_empty() && self.advanced().next().is_none() {
                continue;
            }
            let Some(batch) = self.batch(&records).await? else {
                self.rewind();
                continue;
            };
            if batch.offsets.len() > limits::GROUP_COMMIT_OFFSETS_MAX {
                size = limits::GROUP_COMMIT_OFFSETS_MAX;
                self.rewind();
                continue;
            }
            let count = records.len();
            let handled = if count == 0 { None } else { Some(handler(records).await) };
            let outputs = match handled.transpose() {
                Ok(outputs) => self.outputs(&batch, outputs.into_iter().flatten()),
                Err(error) => {
                    self.rewind();
                    return Err(ProcessError::Handler(error.into()));
                }
            };
            match Box::pin(self.store(&batch, &outputs, &mut stop)).await {
                StoreResult::Stored => {
                    for (id, offset) in &batch.offsets {
                        self.commits.set_committed(*id, Some(offset.to));
                    }
                    size = (size * 2).min(max);
                    continue;
                }
                StoreResult::Outdated => {}
                StoreResult::TooLarge(_) if count > 1 => size = count.div_ceil(2),
                StoreResult::TooLarge(error) | StoreResult::Failed(error) => {
                    self.rewind();
                    return Err(ProcessError::Append(error));
                }
                StoreResult::Stopped => {
                    self.rewind();
                    return Ok(());
                }
            }
            self.rewind();
        }
    }

    /// Continues at the committed offsets of all partitions, which are requested again.
    fn rewind(&mut self) {
        let held = self.member.lock().held(Instant::now());
        let ids: Vec<_> = self.reader.positions().map(|(id, _)| id).collect();
        for id in ids {
            self.reader.remove(id);
            if let Some(topic) = held.get(&id) {
                self.starting.insert(id, topic.clone());
            }
        }
        self.retry_start_at = Instant::now();
    }

    /// The partitions whose positions are after their committed offsets.
    fn advanced(&self) -> impl Iterator<Item = TopicPartition> + '_ {
        self.reader.positions().filter_map(|(id, position)| {
            let committed = self.commits.committed(id).flatten()?;
            (position > committed).then_some(id)
        })
    }

    /// Returns none if the member has lost a partition of the batch.
    async fn batch(&self, records: &[ConsumedRecord]) -> Result<Option<Batch>, GroupError> {
        let (epoch, held) = {
            let mut membership = self.member.lock();
            let now = Instant::now();
            (membership.epoch(now), membership.held(now))
        };
        let Some(epoch) = epoch else { return Ok(None) };
        let ids: BTreeMap<_, _> = held.iter().map(|(id, topic)| ((topic, id.partition), *id)).collect();
        let mut partitions = Assignment::new();
        for record in records {
            let Some(id) = ids.get(&(&record.topic, record.partition)) else { return Ok(None) };
            if !partitions.contains_key(id) {
                partitions.insert(*id, record.topic.clone());
            }
        }
        // A hole at the end of a partition would otherwise count as lag until the next record arrives there.
        for id in self.advanced() {
            let Some(topic) = held.get(&id) else { return Ok(None) };
            if partitions.len() < limits::GROUP_COMMIT_OFFSETS_MAX {
                partitions.entry(id).or_insert_with(|| topic.clone());
            }
        }
        self.load_committed(&partitions).await?;
        let mut offsets = BTreeMap::new();
        for (id, topic) in partitions {
            let Some(from) = self.commits.committed(id) else { return Ok(None) };
            let Some(to) = self.reader.position(id) else { return Ok(None) };
            let offset = OffsetMove { topic, topic_id: Some(id.topic), partition: id.partition, from, to };
            offsets.insert(id, offset);
        }
        Ok(Some(Batch { epoch, offsets }))
    }

    /// Requests the committed offsets of partitions that were sought before their offsets were known.
    async fn load_committed(&self, partitions: &Assignment) -> Result<(), GroupError> {
        if partitions.keys().all(|id| self.commits.committed(*id).is_some()) {
            return Ok(());
        }
        for entry in self.request_offsets(partitions).await.map_err(GroupError::request)? {
            let id = id(&entry);
            if partitions.contains_key(&id) {
                self.commits.set_committed(id, entry.offset);
            }
        }
        Ok(())
    }

    fn outputs<T: AsRef<str>>(
        &self,
        batch: &Batch,
        records: impl IntoIterator<Item = (T, Record)>,
    ) -> Outputs {
        let member = Some((self.member.id.clone(), batch.epoch));
        let mut append = self.member.client.append().idempotent_by_group_offsets().commit_offsets(
            self.member.group.as_str(),
            member,
            batch.offsets.values().cloned(),
        );
        let mut topics = BTreeSet::new();
        for (topic, record) in records {
            let topic = topic.as_ref();
            if !topics.contains(topic) {
                topics.insert(topic.to_owned());
            }
            append = append.to(topic, record);
        }
        Outputs { append, topics }
    }

    /// Stores the outputs and the offsets, and repeats the request after temporary failures.
    async fn store(
        &self,
        batch: &Batch,
        outputs: &Outputs,
        mut stop: impl Future<Output = ()> + Unpin,
    ) -> StoreResult {
        let mut attempt = 0;
        loop {
            attempt += 1;
            if self.member.lock().epoch(Instant::now()) != Some(batch.epoch) {
                return StoreResult::Outdated;
            }
            let result = if outputs.topics.is_empty() {
                match Box::pin(self.commit_batch(batch)).await {
                    // An earlier attempt has arrived, but its result is unknown. The next attempt shows it.
                    Ok(response) if response.ignored => continue,
                    result => result.map(drop),
                }
            } else {
                Box::pin(outputs.append.clone().send()).await.map(drop)
            };
            let Err(error) = result else { return StoreResult::Stored };
            if let Some(result) = self.permanent_failure(batch, outputs, &error) {
                return result;
            }
            tracing::warn!(group = %self.member.group, attempt, %error, "cannot store outputs, retrying");
            let delay = self.member.client.backoff(attempt).max(error.retry_after().unwrap_or_default());
            tokio::select! {
                () = &mut stop => return StoreResult::Stopped,
                () = tokio::time::sleep(delay) => {}
            }
        }
    }

    /// Commits the offsets of a batch without outputs.
    async fn commit_batch(&self, batch: &Batch) -> Result<CommitOffsetsResponse, RequestError> {
        let entry = |offset: &OffsetMove| OffsetEntry {
            topic: offset.topic.clone(),
            topic_id: offset.topic_id,
            partition: offset.partition,
            offset: Some(offset.to),
            from: Some(offset.from),
            metadata: String::new(),
        };
        self.commits.send(batch.epoch, batch.offsets.values().map(entry).collect()).await
    }

    /// Returns none if the same request can succeed later.
    fn permanent_failure(
        &self,
        batch: &Batch,
        outputs: &Outputs,
        error: &RequestError,
    ) -> Option<StoreResult> {
        let is_outdated = error.is(ErrorCode::ConditionFailed) || error.is(ErrorCode::NotOwner);
        if self.member.handle_removal(batch.epoch, error) || is_outdated {
            tracing::info!(group = %self.member.group, %error, "outputs rejected, continuing at the committed offsets");
            return Some(StoreResult::Outdated);
        }
        let is_topic_missing = error.is(ErrorCode::TopicNotFound) || error.is(ErrorCode::TopicRecreated);
        // A missing input topic is removed from the next assignment.
        if is_topic_missing && !outputs.includes_topic_of(error) {
            return Some(StoreResult::Outdated);
        }
        if error.is(ErrorCode::TooLarge) || matches!(error, RequestError::Invalid { .. }) {
            return Some(StoreResult::TooLarge(Arc::new(error.clone())));
        }
        if error.retryable() { None } else { Some(StoreResult::Failed(Arc::new(error.clone()))) }
    }
}

impl Outputs {
    /// Whether the error is about an output topic. If it does not name a topic, this is assumed.
    fn includes_topic_of(&self, error: &RequestError) -> bool {
        let Some(document) = error.problem() else { return false };
        document.facts.topic.as_ref().is_none_or(|topic| self.topics.contains(topic))
    }
}
