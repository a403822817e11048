//! One fetch for all event streams that wait at the same position of a partition.
//!
//! Most streams are at the end of their partition. If each of them fetched for itself, every commit would cost as many
//! metadata queries as there are streams. Streams that get the same records continue at the same position, so they
//! stay together. Streams of keys also share the decoding of the records.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_rpc::FetchFrom;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, WeakShared};
use tokio_util::task::AbortOnDropHandle;

use crate::fetch::key_records::RecordsByKey;
use crate::fetch::{Fetch, FetchRequest, Fetched};

type Fetching = BoxFuture<'static, Result<Arc<SharedFetch>, Problem>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    topic_id: TopicId,
    partition: PartitionIndex,
    start: Offset,
    /// Streams of keys read objects in another way than those of partitions.
    has_key: bool,
}

struct SharedFetch {
    fetched: Fetched,
    topic: Arc<Topic>,
    /// For streams of keys.
    decoded: Option<RecordsByKey>,
}

/// The fetches in progress, by the position at which they start.
#[derive(Debug, Default)]
pub struct SharedFetches(Mutex<BTreeMap<Position, WeakShared<Fetching>>>);

impl SharedFetches {
    /// Returns the fetch at a position, or starts it. It is cancelled when no stream waits for it any more.
    fn join(&self, position: Position, start: impl FnOnce() -> Fetching) -> Shared<Fetching> {
        let mut fetches = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(fetch) = fetches.get(&position).and_then(WeakShared::upgrade) {
            return fetch;
        }
        let fetch = start().shared();
        fetches.extend(fetch.downgrade().map(|fetch| (position, fetch)));
        fetch
    }

    fn remove(&self, position: &Position) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(position);
    }
}

/// Removes a fetch when it ends or is cancelled. Later streams at its position need a new plan.
struct Entry(Arc<Fetch>, Position);

impl Drop for Entry {
    fn drop(&mut self) {
        self.0.shared.remove(&self.1);
    }
}

impl Fetch {
    /// Fetches records together with other streams. Returns nothing if there are none within the wait time.
    ///
    /// The fetch then continues in `background` until the next call joins it, so that streams also advance if reads take
    /// longer than their heartbeat interval. It is a task because a stream does nothing while its client does not read:
    /// a read that stops in the middle would delay those of other streams.
    ///
    /// # Errors
    /// As [`fetch`](Self::fetch).
    pub(super) async fn fetch_together(
        self: &Arc<Self>,
        request: &FetchRequest,
        background: &mut Option<AbortOnDropHandle<()>>,
    ) -> Result<Option<Fetched>, Problem> {
        let (Some(topic_id), FetchFrom::Offset(start)) = (request.topic_id, request.from) else {
            let fetching = if request.key.is_some() { Self::fetch_key } else { Self::fetch };
            return self.client.health.requests.count_read(fetching(self, request.clone())).await.map(Some);
        };
        let topic = self.topics.get(&request.topic).await?;
        self.quotas.fetch_bytes_max(request.token.as_ref(), &topic)?;
        let position =
            Position { topic_id, partition: request.partition, start, has_key: request.key.is_some() };
        let mut fetching = self.shared.join(position, || {
            let entry = Entry(Arc::clone(self), position);
            // A fetch without records queries two plans: one for each heartbeat.
            let wait = self.settings.stream_heartbeat.saturating_mul(2);
            let request = FetchRequest { token: None, wait, ..request.clone() };
            async move {
                let requests = &entry.0.client.health.requests;
                let (fetched, topic) = requests.count_read(entry.0.fetch_uncounted(request.clone())).await?;
                let decoded =
                    position.has_key.then(|| RecordsByKey::of_all_keys(&fetched, &request)).transpose()?;
                Ok(Arc::new(SharedFetch { fetched, topic, decoded }))
            }
            .boxed()
        });
        *background = None;
        let waited = tokio::time::timeout(request.wait, &mut fetching).await;
        let Ok(shared) = waited else {
            *background = Some(AbortOnDropHandle::new(tokio::spawn(fetching.map(drop))));
            return Ok(None);
        };
        let SharedFetch { fetched, topic, decoded } = &*shared?;
        if let Some(decoded) = decoded {
            let of_key = fetched.of_key(decoded, request, Arc::clone(topic));
            // At the end of the partition, all streams share one read.
            if !of_key.caught_up(of_key.next_offset) {
                self.charge_search(&of_key);
            }
            return Ok(Some(of_key));
        }
        self.count(fetched, request.token.as_ref(), topic);
        Ok(Some(Fetched { batches: fetched.batches.clone(), filter: None, memory: None, ..*fetched }))
    }
}
