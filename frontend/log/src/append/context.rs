//! The components shared by the steps of the append path.

use std::net::IpAddr;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_frontend_base::bucket_check::BucketCheck;
use carnax_frontend_base::config::{AppendSettings, PutBudget};
use carnax_frontend_base::deliberate_bugs::DeliberateBugs;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_frontend_base::metrics::Metrics;
use carnax_frontend_base::quota::QuotaLimiter;
use carnax_frontend_base::quota::usage::Usage;
use carnax_object_store::ObjectStore;
use carnax_platform::clock::Clock;
use carnax_platform::entropy::Entropy;
use carnax_platform::log_rate::LogRate;
use carnax_rpc::SessionOpened;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::log_clock::LogClock;
use super::upload_load::UploadLoad;
use super::writer::HttpCallers;
use crate::read_cache::ReadCache;

/// The longest client name in a log line.
const CLIENT_CHARS_MAX: usize = 100;

#[derive(Debug)]
pub struct AppendContext {
    pub settings: AppendSettings,
    pub put_budget: Option<PutBudget>,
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
    pub http_callers: HttpCallers,
    /// Limits the log lines about blocked writers.
    pub blocked_log: LogRate<(TopicId, Option<IpAddr>)>,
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

    /// Names a blocked writer in the log, at most once a minute, if its uploads have a price.
    pub(super) fn log_blocked_writer(&self, topic: &Topic, client: &str, address: Option<IpAddr>) {
        let Some(budget) = self.put_budget.filter(|_| !topic.quorum) else { return };
        if self.blocked_log.admit((topic.id, address)).is_some() {
            tracing::info!(
                topic = %topic.name,
                client = client.chars().take(CLIENT_CHARS_MAX).collect::<String>(),
                address = address.map(tracing::field::display),
                puts_per_second_max = budget.ceiling_per_second,
                "writer is limited by the time of uploads, see docs/troubleshooting.md#appends-are-slow"
            );
        }
    }
}

pub fn draining() -> Problem {
    Problem::new(ErrorCode::Draining, "frontend is shutting down")
        .with(|facts| facts.retry_after_seconds = Some(1))
}
