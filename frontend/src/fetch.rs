//! The fetch path: resolve → plan → read → respond.
//!
//! ```text
//! request ──▶ resolve   look up the topic, convert a timestamp to an offset
//!         ──▶ plan      query which bytes of which objects to read; a long poll waits here
//!         ──▶ read      read the bytes through the cache, split them into batches with offsets
//!         ──▶ respond   write JSON, NDJSON, record batches or server-sent events
//! ```
//!
//! Invariants: every response, including an empty one, comes from a plan that was queried after the request arrived. A
//! damaged batch is reported and never skipped silently. The object store is read only for fetches.

mod batch;
mod failure;
pub(crate) mod follow;
pub(crate) mod keyed;
pub(crate) mod memory;
pub(crate) mod pages;
pub(crate) mod partitions;
mod plan;
mod read;
pub(crate) mod read_ahead;
pub(crate) mod resolve;
pub(crate) mod respond;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::metadata::{FetchFrom, FetchPlan, PlannedSlice};
use carnax_core::name::TokenId;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use tokio_util::sync::CancellationToken;

use crate::config::FetchSettings;
use crate::deliberate_bugs::DeliberateBugs;
use crate::metadata_client::MetadataClient;
use crate::metadata_client::feed::CommitFeed;
use crate::metadata_client::topics::{Topic, Topics};
use crate::metrics::Metrics;
use crate::quota::QuotaLimiter;
use crate::read_cache::ReadCache;
use crate::usage::Usage;
use batch::StoredBatch;
use failure::ReadFailure;
use follow::SharedFetches;
use keyed::KeyFilter;
use memory::{FetchMemory, MemoryPermit};
use pages::PageCache;
use read::{SliceRead, needed_slices};
use read_ahead::ReadAhead;

#[derive(Debug)]
pub(crate) struct Fetch {
    pub(crate) settings: FetchSettings,
    pub(crate) bugs: DeliberateBugs,
    pub(crate) client: Arc<MetadataClient>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) feed: Arc<CommitFeed>,
    pub(crate) cache: Arc<ReadCache>,
    pub(crate) read_ahead: ReadAhead,
    pub(crate) pages: PageCache,
    pub(crate) memory: FetchMemory,
    /// Separate memory for event streams, because slow clients hold it for longer.
    pub(crate) stream_memory: FetchMemory,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) usage: Arc<Usage>,
    pub(crate) quotas: Arc<QuotaLimiter>,
    pub(crate) draining: CancellationToken,
    /// Fetches for event streams.
    pub(crate) shared: SharedFetches,
    /// The partition with which the next fetch from several partitions starts.
    pub(crate) next_first: AtomicUsize,
    /// The last plan of each partition, for [`DeliberateBug::AnswerFromOldPlan`](crate::deliberate_bugs::DeliberateBug)
    /// only.
    pub(crate) old_plans: Mutex<BTreeMap<TopicPartition, FetchPlan>>,
}

#[derive(Debug, Clone)]
pub(crate) struct FetchRequest {
    pub(crate) topic: TopicName,
    /// The topic id that the client expects.
    pub(crate) topic_id: Option<TopicId>,
    pub(crate) partition: PartitionIndex,
    /// Return only the records with this key.
    pub(crate) key: Option<Bytes>,
    pub(crate) from: FetchFrom,
    pub(crate) max_bytes: u64,
    pub(crate) max_records: u32,
    /// Maximum time to wait for the first record.
    pub(crate) wait: Duration,
    /// The access token of the request, for quotas and usage.
    pub(crate) token: Option<TokenId>,
}

/// The result of a fetch.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub(crate) topic_id: TopicId,
    /// The requested offset. The first batch may start before it.
    pub(crate) start: Offset,
    /// In order of offsets.
    pub(crate) batches: Vec<FetchedBatch>,
    pub(crate) next_offset: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) log_start: Offset,
    /// The key of the request. All other records are left out.
    pub(crate) filter: Option<KeyFilter>,
    /// The reserved memory. [`FetchMemory::hold`] attaches it to the response body.
    pub(crate) memory: Option<MemoryPermit>,
}

/// A batch with its offset.
#[derive(Debug, Clone)]
pub(crate) struct FetchedBatch {
    pub(crate) batch: StoredBatch,
    pub(crate) base_offset: Offset,
    /// The timestamp of all records, if the topic uses the append time.
    pub(crate) append_time: Option<Timestamp>,
}

/// Maximum number of different missing objects for which a fetch queries a new plan.
const MISSING_OBJECTS_MAX: usize = 4;

impl Fetch {
    /// Fetches records. If a damaged batch follows readable ones, returns the records before it.
    ///
    /// # Errors
    /// `damaged_batch` if the first batch is damaged, and the errors of each step.
    pub(crate) async fn fetch(&self, request: FetchRequest) -> Result<Fetched, Problem> {
        let token = request.token.clone();
        let (fetched, topic) = self.fetch_uncounted(request).await?;
        self.count(&fetched, token.as_ref(), &topic);
        Ok(fetched)
    }

    /// As [`fetch`](Self::fetch), but counts nothing for quotas and usage.
    async fn fetch_uncounted(&self, mut request: FetchRequest) -> Result<(Fetched, Arc<Topic>), Problem> {
        let mut topic = self.resolve(&mut request).await?;
        request.max_bytes =
            request.max_bytes.min(self.quotas.fetch_bytes_max(request.token.as_ref(), &topic)?);
        let mut missing = Vec::new();
        loop {
            let plan = self.plan_or_wait(&mut request, &mut topic).await?;
            let started = tokio::time::Instant::now();
            request.max_bytes = request.max_bytes.min(self.memory.response_bytes_max());
            let memory = self.reserve(&plan, &request).await?;
            let read = match self.read(&plan, &request, topic.log_append_time).await {
                Ok(read) => read,
                // The object was merged or deleted after the plan was made, so a new plan refers to another one. This
                // can happen to a slow reader several times. If the same object is missing again, it is lost.
                Err(ReadFailure::Missing(error))
                    if missing.len() < MISSING_OBJECTS_MAX && !missing.contains(&error.to_string()) =>
                {
                    tracing::debug!(%error, "planned object not found, planning again");
                    missing.push(error.to_string());
                    continue;
                }
                Err(failure) => return Err(failure.into_problem()),
            };
            self.metrics.fetch_seconds.observe(started.elapsed().as_secs_f64());
            return Ok((Fetched { memory, ..Fetched::new(&plan, read, &request) }, topic));
        }
    }

    /// Counts the bytes and records of a fetch for metrics, quotas and usage.
    fn count(&self, fetched: &Fetched, token: Option<&TokenId>, topic: &Topic) {
        let bytes = fetched.bytes();
        self.metrics.fetched_bytes.inc_by(bytes);
        let records = fetched.batches.iter().map(|fetched| u64::from(fetched.batch.record_count())).sum();
        self.quotas.charge_fetched_bytes(token, topic, bytes);
        self.usage.count_fetched(fetched.topic_id, token, records, bytes);
    }

    /// Reserves memory for the planned bytes.
    async fn reserve(
        &self,
        plan: &FetchPlan,
        request: &FetchRequest,
    ) -> Result<Option<MemoryPermit>, Problem> {
        let needed = planned_bytes(needed_slices(plan, request.max_bytes));
        match read_bytes_max(needed, request.max_bytes) {
            0 => Ok(None),
            bytes => self.memory.reserve(bytes).await.map(Some),
        }
    }
}

impl Fetched {
    /// A result without reserved memory.
    fn new(plan: &FetchPlan, read: SliceRead, request: &FetchRequest) -> Self {
        Self {
            topic_id: plan.topic_id,
            start: plan.start,
            batches: read.batches,
            next_offset: read.next_offset,
            high_watermark: plan.high_watermark,
            log_start: plan.log_start,
            filter: request.filter(),
            memory: None,
        }
    }

    /// The bytes that were read.
    fn bytes(&self) -> u64 {
        self.batches.iter().map(|fetched| fetched.batch.bytes().len() as u64).sum()
    }
}

impl FetchRequest {
    fn filter(&self) -> Option<KeyFilter> {
        self.key.clone().map(|key| KeyFilter { partition: self.partition, key })
    }
}

fn planned_bytes(slices: &[PlannedSlice]) -> u64 {
    slices.iter().map(|slice| slice.bytes.length).sum()
}

/// The most bytes that a fetch of `max_bytes` reads: the last slice may exceed `max_bytes` by as much again, and at least
/// one batch is read regardless of its size.
fn read_bytes_max(planned: u64, max_bytes: u64) -> u64 {
    planned.min(max_bytes.saturating_mul(2).max(limits::BATCH_BYTES_MAX as u64))
}
