//! The leader moves inline segments to the object store: it writes their records to one object, sorted by partition, which
//! then replaces the slices.
//!
//! ```text
//!  plan ─▶ rewrite each partition ─▶ upload ─▶ replace
//! ```
//!
//! This only frees memory, since the archive of the log contains the records already. A replacement that comes too late
//! is refused, and a failure before it leaves an orphan, which is collected later. So it does not matter if a leader
//! stops at any point, or if two nodes do this at the same time.
//!
//! Design: `docs/dev/design/small-appends.md`.

mod object;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::{SegmentId, TopicPartition};
use carnax_core::object_key::SegmentKey;
use carnax_core::problem::Problem;
use carnax_metadata_state::answer::FlushPlan;
use carnax_metadata_state::{State, answer};
use carnax_object_store::{ObjectStore, ObjectStoreError, Payload};
use carnax_platform::entropy::Entropy;
use carnax_platform::log_repeated;
use carnax_rpc::{ReplaceSlices, SlicesReplaced};
use tokio_util::sync::CancellationToken;

use self::object::FlushedObject;
use crate::handle::Handle;

/// How often a leader checks whether a flush is due.
const PERIOD: Duration = Duration::from_secs(1);
/// The time after a failure, and after a small object, which limits the number of requests.
const PAUSE: Duration = Duration::from_secs(10);
/// No pause follows an object of this size: the requests then grow only with the bytes.
const LARGE_OBJECT_BYTES: u64 = 4 * 1024 * 1024;
/// Smaller plans are rewritten at once; larger ones on another thread, because that may take longer than a heartbeat
/// interval.
const QUICK_BYTES_MAX: u64 = 256 * 1024;

/// Flushes inline segments while this node leads.
pub(crate) struct Flush {
    pub(crate) handle: Handle,
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) entropy: Arc<dyn Entropy>,
}

/// Why a flush failed.
#[derive(Debug, thiserror::Error)]
enum FlushError {
    #[error("failed to upload segment")]
    Upload(#[from] ObjectStoreError),
    #[error("failed to replace slices")]
    Replace(#[from] Problem),
    #[error("{0}")]
    Plan(String),
}

impl Flush {
    /// Runs until `shutdown`.
    pub(crate) async fn run(self, shutdown: CancellationToken) {
        // Partitions with damaged batches stay inline until their records are deleted.
        let mut damaged = BTreeSet::new();
        loop {
            let mut pause = PERIOD;
            if !self.handle.raft().leadership().leads {
                damaged.clear();
            } else if answer::is_flush_due(&self.handle.raft().state().state, self.handle.log_time()) {
                let flushed = tokio::select! {
                    () = shutdown.cancelled() => return,
                    flushed = self.flush(&mut damaged) => flushed,
                };
                pause = flushed.as_ref().map_or(PAUSE, |pause| *pause);
                let result = if flushed.is_ok() { "done" } else { "failed" };
                self.handle.metrics().jobs.flushes.with_label_values(&[result]).inc();
                if let Err(error) = flushed {
                    self.handle.doubt_bucket();
                    let error = anyhow::Error::from(error);
                    log_repeated!(
                        warn,
                        error = format!("{error:#}"),
                        ?pause,
                        "failed to flush inline segments, retrying"
                    );
                }
            }
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Writes one object. Returns the time until the next one.
    ///
    /// Cancellation: may leave an orphan.
    async fn flush(&self, damaged: &mut BTreeSet<TopicPartition>) -> Result<Duration, FlushError> {
        let except = damaged.clone();
        let plan = self.handle.search(move |state: &State| answer::plan_flush(state, &except)).await?;
        let FlushPlan { incarnation, is_partial, .. } = plan;
        let written = rewrite(plan).await?;
        for (on, reason) in written.damaged {
            tracing::error!(topic = %on.topic, partition = %on.partition, reason, "failed to flush damaged slices");
            damaged.insert(on);
        }
        if written.parts.is_empty() {
            return Ok(PAUSE);
        }
        let segment = SegmentId::from_parts(self.handle.log_time(), self.entropy.next_u128());
        let key = SegmentKey::rewritten(incarnation, segment, written.parts.iter().map(|part| part.on));
        let size = written.object.size;
        let payload = Payload::with_checksum(written.object.chunks, written.object.crc32c);
        self.store.put_if_absent(&key.to_string(), payload).await?;
        let request = ReplaceSlices { incarnation, segment, size, parts: written.parts };
        let SlicesReplaced { replaced } = self.handle.propose_request(request).await?;
        let refused = replaced.iter().filter(|replaced| !**replaced).count();
        tracing::debug!(%key, bytes = size, refused, "inline segments flushed");
        // Without progress, the next plan could be the same.
        let continues = refused < replaced.len() && (is_partial || size >= LARGE_OBJECT_BYTES);
        Ok(if continues { Duration::ZERO } else { PAUSE })
    }
}

async fn rewrite(plan: FlushPlan) -> Result<FlushedObject, FlushError> {
    let sources = plan.parts.iter().flat_map(|part| &part.slices);
    let bytes: u64 = sources.map(|source| source.slice.bytes.length).sum();
    let written = if bytes <= QUICK_BYTES_MAX {
        FlushedObject::of(&plan)
    } else {
        let rewriting = tokio::task::spawn_blocking(move || FlushedObject::of(&plan));
        rewriting.await.map_err(|error| FlushError::Plan(error.to_string()))?
    };
    written.map_err(|full| FlushError::Plan(full.to_string()))
}
