//! The components shared by the steps of the append path.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_frontend_base::bucket_check::BucketCheck;
use carnax_frontend_base::config::AppendSettings;
use carnax_frontend_base::deliberate_bugs::DeliberateBugs;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_frontend_base::metrics::Metrics;
use carnax_frontend_base::quota::QuotaLimiter;
use carnax_frontend_base::quota::usage::Usage;
use carnax_object_store::ObjectStore;
use carnax_platform::clock::Clock;
use carnax_platform::entropy::Entropy;
use carnax_rpc::SessionOpened;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::log_clock::LogClock;
use super::schedule::upload_load::UploadLoad;
use super::slow_writers::SlowWriters;
use crate::read_cache::ReadCache;

#[derive(Debug)]
pub struct AppendContext {
    pub settings: AppendSettings,
    pub try_timeout: std::time::Duration,
    pub bugs: DeliberateBugs,
    pub name: String,
    pub clock: Arc<dyn Clock>,
    pub log_clock: LogClock,
    /// A session that was opened for its log time, until the next commit takes it.
    pub unused_session: Mutex<Option<SessionOpened>>,
    pub bucket: Arc<BucketCheck>,
    pub entropy: Arc<dyn Entropy>,
    pub object_store: Arc<dyn ObjectStore>,
    pub client: Arc<MetadataClient>,
    pub cache: Arc<ReadCache>,
    pub metrics: Arc<Metrics>,
    pub usage: Arc<Usage>,
    pub quotas: Arc<QuotaLimiter>,
    pub slow_writers: SlowWriters,
    pub tasks: TaskTracker,
    pub upload_load: Arc<UploadLoad>,
    /// Accepted appends without a response.
    pub in_progress: TaskTracker,
    pub draining: CancellationToken,
}

impl AppendContext {
    /// The current log time; `None` before the first reply of a metadata node.
    pub fn log_time(&self) -> Option<Timestamp> {
        self.log_clock.log_time(self.clock.as_ref())
    }
}

pub fn draining() -> Problem {
    Problem::new(ErrorCode::Draining, "frontend is shutting down")
        .with(|facts| facts.retry_after_seconds = Some(1))
}
