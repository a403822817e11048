//! The frontends that serve Kafka clients, and those that can work. The metadata leader keeps both in memory only.

use serde::{Deserialize, Serialize};

/// Reports a frontend that serves Kafka clients, and returns all of them. Served by the leader; repeated every
/// [`ANNOUNCE_INTERVAL`](crate::limits::ANNOUNCE_INTERVAL).
///
/// Nodes of earlier versions answer `route_not_found`. Needs no feature level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnnounceFrontend {
    /// A random number for the process, to tell apart frontends with the same address.
    pub process: u64,
    /// The address that clients connect to, `HOST:PORT`. Frontends behind one load balancer have the same.
    pub address: String,
    /// The zone of the frontend, for clients that prefer their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Whether the frontend is about to stop: it is removed from the list.
    #[serde(default)]
    pub leaving: bool,
}

/// The reply to [`AnnounceFrontend`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveFrontends {
    /// The frontends in order of their addresses, each address once.
    pub frontends: Vec<LiveFrontend>,
    /// Whether the list is complete. A new leader needs [`ANNOUNCE_EXPIRY`](crate::limits::ANNOUNCE_EXPIRY) to hear all
    /// frontends; until then, use the last complete list.
    pub complete: bool,
}

/// An [`AnnounceFrontend`] with the load of the frontend.
///
/// Nodes of earlier versions answer `route_not_found`. Needs no feature level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[deprecated(note = "a message between servers of version 0.3")]
pub struct ReportLoad {
    /// The announcement.
    pub frontend: AnnounceFrontend,
    /// The load, of which one frontend should carry at most [`FULL`](Self::FULL).
    pub load: u64,
    /// The ranks that the frontend uses. A new leader continues with them.
    pub ranks: Option<u32>,
}

impl ReportLoad {
    /// The load beyond which a zone needs a further frontend.
    pub const FULL: u64 = 1_000;
}

/// The reply to [`ReportLoad`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RankedFrontends {
    /// All frontends.
    pub live: LiveFrontends,
    /// How many frontends of each zone lead partitions; `None` while a frontend reports no load.
    pub ranks: Option<u32>,
}

/// Lists the frontends that serve Kafka clients, for operators. Served by the leader.
///
/// Nodes of earlier versions answer `route_not_found`. Needs no feature level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListFrontends {}

/// The reply to [`ListFrontends`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FrontendList {
    /// One entry per process, in order of their addresses.
    pub frontends: Vec<ListedFrontend>,
}

/// A process that serves Kafka clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ListedFrontend {
    /// The address that Kafka clients connect to.
    pub address: String,
    pub zone: Option<String>,
    /// The load. At 100, the zone needs another frontend. Absent if the frontend does not report it.
    pub load_percent: Option<u64>,
}

/// A frontend that serves Kafka clients.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LiveFrontend {
    /// The address that clients connect to.
    pub address: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// Reports whether a frontend can serve clients, and asks whether another one can. Served by a leader that hears most
/// voters; a report counts for [`ANNOUNCE_EXPIRY`](crate::limits::ANNOUNCE_EXPIRY).
///
/// Nodes of earlier versions answer `route_not_found`. Needs no feature level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportHealth {
    /// A random number for the process.
    pub process: u64,
    /// Whether the frontend can take over the clients of another one.
    pub works: bool,
    /// Whether it serves Kafka clients. If so, its replacement must serve them too.
    pub serves_kafka: bool,
}

/// The reply to [`ReportHealth`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReported {
    /// Whether another frontend can take over the clients; `None` while a new leader may not have heard all frontends.
    pub others_work: Option<bool>,
}
