//! Mirrors: copies of the topics of another cluster, at the same offsets.

pub(crate) mod inspect;

use std::time::Duration;

use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Admin;
use crate::error::RequestError;
use crate::transport::{ApiRequest, percent_encoded};

/// What a mirror copies. Start with the default, and set at least `topics`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MirrorOptions {
    /// Names, or patterns with `*` and `?`.
    pub topics: Vec<String>,
    /// Patterns for topics that are left out.
    pub exclude: Vec<String>,
    /// Patterns for the groups and queues whose positions are copied.
    pub groups: Vec<String>,
    /// Whether the records of Kafka producers go to the source until the promotion.
    pub forward: bool,
    /// Whether ACLs are copied.
    pub acls: bool,
    /// Limits the reads from the source.
    pub bytes_per_second: Option<u64>,
    /// The number of frontends that may share the partitions; 1 by default.
    pub workers: Option<u8>,
}

/// How topics are promoted. The default is a planned promotion of the whole mirror.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct Promotion {
    /// The topics to promote. If empty, all are promoted, and the mirror adds no new topics.
    pub topics: Vec<String>,
    /// Whether to promote at once, without the source. Uncopied records are lost.
    pub force: bool,
    /// Whether no application writes to the source any more, so that no fence is needed.
    pub writers_stopped: bool,
    /// With `force`: the offsets that each partition skips beyond the known lag; 1,000,000 by default.
    pub offset_margin: Option<u32>,
    /// Whether to change nothing. What the topics would lose is an error among the [findings](Mirror::findings).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// A mirror and its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Mirror {
    /// The name of the mirror, and of its source in the frontends.
    pub name: String,
    /// [`Promoted`](MirrorState::Promoted) once all topics are.
    pub state: MirrorState,
    /// What it copies.
    pub options: MirrorOptions,
    /// The frontends that run the mirror.
    pub workers: Vec<String>,
    /// Human-readable descriptions of current failures. The failed steps are retried.
    pub problems: Vec<String>,
    /// The lag of the slowest topic.
    pub lag_seconds: u64,
    /// The total lag of all topics.
    pub lag_offsets: u64,
    /// The partitions that wait for an operator.
    pub stopped_partitions: u64,
    /// The number of topics.
    pub topic_count: u64,
    /// In order of their names; empty in a list of mirrors.
    pub topics: Vec<MirroredTopic>,
    /// In the result of a promotion: what the source has, and the promoted topics lack.
    #[serde(default)]
    pub findings: Vec<inspect::MirrorFinding>,
}

/// The state of a mirror or one of its topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MirrorState {
    /// Records are copied, and other appends are refused or forwarded.
    Following,
    /// The mirror copies nothing.
    Paused,
    /// The last records are copied before a planned promotion.
    Draining,
    /// Appends are accepted.
    Promoted,
    /// A state that is newer than this SDK.
    #[serde(other)]
    Unknown,
}

/// A topic of a mirror.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MirroredTopic {
    /// The same in both clusters.
    pub name: String,
    /// Never [`Paused`](MirrorState::Paused).
    pub phase: MirrorState,
    /// Whether it was promoted without the source.
    pub forced: bool,
    /// Whether it was promoted after the source was truncated or replaced, so that any record of the source may be missing.
    #[serde(default)]
    pub diverged: bool,
    /// Whether the mirror has yet to fence the source after a forced promotion, or to lift its fence after a failed one.
    pub fence_pending: bool,
    /// The time since `complete_at`, or since the start of the first copy.
    pub lag_seconds: u64,
    /// The offsets of the source that are not copied yet.
    pub lag_offsets: u64,
    /// After the promotion: the offsets of the source that are known to be missing here.
    pub surplus_offsets: u64,
    /// Every record that the source acknowledged before this time is copied; `None` during the first copy.
    pub complete_at: Option<Timestamp>,
    /// Whether the source has recently received records that were not forwarded.
    pub has_direct_writers: bool,
    /// Why the last promotion was abandoned.
    pub failure: Option<String>,
    /// In order.
    pub partitions: Vec<MirroredPartition>,
}

/// A partition of a mirror.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MirroredPartition {
    /// Its index.
    pub partition: u32,
    /// The next offset in this cluster.
    pub end: Offset,
    /// The next offset at the source, as last seen.
    pub source_end: Offset,
    /// Why the copy waits for an operator, with the next step.
    pub stopped: Option<String>,
    /// The end of the copy at the promotion.
    pub copied_end: Option<Offset>,
    /// The offset of the first record after the promotion.
    pub first_new_offset: Option<Offset>,
    /// The first offset that the source deleted during the copy, before it was copied.
    #[serde(default)]
    pub skipped_from: Option<Offset>,
    /// One past the last such offset.
    #[serde(default)]
    pub skipped_to: Option<Offset>,
}

impl Mirror {
    /// Returns the lag of the slowest topic.
    pub fn lag(&self) -> Duration {
        Duration::from_secs(self.lag_seconds)
    }
}

impl MirroredTopic {
    /// Returns the time since `complete_at`, or since the start of the first copy.
    pub fn lag(&self) -> Duration {
        Duration::from_secs(self.lag_seconds)
    }
}

/// Mirrors. An unknown name is `route_not_found`.
impl Admin {
    /// Creates a mirror of the source with this name, or replaces its options.
    ///
    /// # Errors
    /// `conflict` if the frontend has no such source; any other [`RequestError`].
    pub async fn put_mirror(&self, name: &str, options: &MirrorOptions) -> Result<Mirror, RequestError> {
        self.send(&mirror_request(Method::PUT, name, "").json(options)?, true).await?.json()
    }

    /// Lists the mirrors, without their topics.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn list_mirrors(&self) -> Result<Vec<Mirror>, RequestError> {
        #[derive(Deserialize)]
        struct List {
            mirrors: Vec<Mirror>,
        }
        let list: List = self.send(&ApiRequest::new(Method::GET, "/v1/mirrors"), true).await?.json()?;
        Ok(list.mirrors)
    }

    /// Returns a mirror with its topics.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn describe_mirror(&self, name: &str) -> Result<Mirror, RequestError> {
        self.send(&mirror_request(Method::GET, name, ""), true).await?.json()
    }

    /// Pauses copying. The topics stay readable, and writes are still forwarded.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn pause_mirror(&self, name: &str) -> Result<Mirror, RequestError> {
        self.send(&mirror_request(Method::POST, name, "/pause"), true).await?.json()
    }

    /// Continues the copy, also in stopped partitions. `skip_deleted` gives up the records that the source has deleted.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn resume_mirror(&self, name: &str, skip_deleted: bool) -> Result<Mirror, RequestError> {
        let request =
            mirror_request(Method::POST, name, "/resume").json(&json!({ "skip_deleted": skip_deleted }))?;
        self.send(&request, true).await?.json()
    }

    /// Makes topics writable. A planned promotion returns while they are [draining](MirrorState::Draining).
    ///
    /// # Errors
    /// `conflict` if a planned promotion cannot start; any other [`RequestError`].
    pub async fn promote_mirror(&self, name: &str, promotion: &Promotion) -> Result<Mirror, RequestError> {
        self.send(&mirror_request(Method::POST, name, "/promote").json(promotion)?, true).await?.json()
    }

    /// Moves a stopped group or queue here. With `force`, the source is not asked, and positions stay as they are.
    ///
    /// # Errors
    /// `conflict` if it has members; any other [`RequestError`].
    pub async fn take_mirrored_group(
        &self,
        name: &str,
        group: &str,
        force: bool,
    ) -> Result<(), RequestError> {
        let body = json!({ "group": group, "force": force });
        self.send(&mirror_request(Method::POST, name, "/take").json(&body)?, true).await.map(drop)
    }

    /// Moves a stopped group back. With `force`, the source is not asked, and positions stay as they are.
    ///
    /// # Errors
    /// `conflict` if it has members; any other [`RequestError`].
    pub async fn return_mirrored_group(
        &self,
        name: &str,
        group: &str,
        force: bool,
    ) -> Result<(), RequestError> {
        let body = json!({ "group": group, "force": force });
        self.send(&mirror_request(Method::POST, name, "/return").json(&body)?, true).await.map(drop)
    }

    /// Deletes a mirror. Its topics stay; those that are not promoted get `read.only=true`.
    ///
    /// # Errors
    /// `conflict` during a promotion; any other [`RequestError`].
    pub async fn delete_mirror(&self, name: &str) -> Result<(), RequestError> {
        self.send(&mirror_request(Method::DELETE, name, ""), false).await.map(drop)
    }
}

pub(super) fn mirror_request(method: Method, name: &str, subpath: &str) -> ApiRequest {
    ApiRequest::new(method, format!("/v1/mirrors/{}{subpath}", percent_encoded(name)))
}
