//! Wake-ups of topics.

use serde::{Deserialize, Serialize};

use crate::metadata::WakeupDescription;
use crate::name::GroupName;

/// `PUT /v1/topics/{topic}/wakeups/{wakeup}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PutWakeupRequest {
    /// The URL of the SQS queue that receives events about commits.
    pub queue: String,
    /// Milliseconds over which commits are combined into one event, 0 to 60,000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window_ms: Option<u32>,
}

/// `GET /v1/topics/{topic}/wakeups`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WakeupsResponse {
    /// Wake-ups in order of their names.
    pub wakeups: Vec<WakeupDescription>,
}

/// `PUT /v1/topics/{topic}/wakeups/{wakeup}`, including `for_queue`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PutQueueWakeupRequest {
    /// The URL of the SQS queue that receives events about commits.
    pub queue: String,
    /// Milliseconds over which commits are combined into one event, 0 to 60,000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window_ms: Option<u32>,
    /// A Carnax queue with this topic. Events are then also sent for its messages that become due again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_queue: Option<GroupName>,
}

/// A wake-up, with the Carnax queue that it names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueueWakeupResponse {
    /// The properties of the wake-up.
    #[serde(flatten)]
    pub wakeup: WakeupDescription,
    /// The Carnax queue whose due messages also cause events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_queue: Option<GroupName>,
}

/// `GET /v1/topics/{topic}/wakeups`, including `for_queue`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QueueWakeupsResponse {
    /// Wake-ups in order of their names.
    pub wakeups: Vec<QueueWakeupResponse>,
}
