//! What frontends report to the metadata leader, which keeps it in memory only.

use std::time::Duration;

use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::outcome::FrontendOutcomes;
use crate::{Callers, FrontendList, StreamCall};

/// The frontends that the leader has heard from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveFrontends {
    /// The frontends in order of their addresses, each address once.
    pub frontends: Vec<LiveFrontend>,
    /// Whether the list is complete. A new leader needs [`ANNOUNCE_EXPIRY`](carnax_core::limits::ANNOUNCE_EXPIRY) to hear all
    /// frontends; until then, use the last complete list.
    pub complete: bool,
}

/// The frontends, and how many of them lead partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RankedFrontends {
    /// All frontends.
    pub live: LiveFrontends,
    /// How many frontends of each zone lead partitions; `None` while a frontend reports no load.
    pub ranks: Option<u32>,
}

/// Lists the frontends that serve Kafka clients, for operators. Served by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListFrontends {}

/// A frontend that serves Kafka clients.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LiveFrontend {
    /// The address that clients connect to.
    pub address: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// Returns the notices for the operator. Served by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExchangeNotices {
    /// It is ignored, but a leader of release 0.7 requires it.
    pub notices: Vec<String>,
}

/// The reply to [`ExchangeNotices`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrontendNotices {
    /// Each has the form `finding: advice`.
    pub notices: Vec<String>,
}

/// Reports the state of a frontend to a leader that hears most voters. Each part counts for
/// [`ANNOUNCE_EXPIRY`](carnax_core::limits::ANNOUNCE_EXPIRY); an absent part changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportFrontend {
    /// A random number that stays the same in all reports of a part.
    pub process: u64,
    pub health: Option<FrontendHealth>,
    pub broker: Option<BrokerState>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcomes: Option<FrontendOutcomes>,
}

/// Whether a frontend can take over the clients of another one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrontendHealth {
    pub works: bool,
    /// A frontend with Kafka clients can only be replaced by one that also serves them.
    pub serves_kafka: bool,
}

/// A frontend as a broker for Kafka clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerState {
    /// `HOST:PORT`. Frontends behind one load balancer have the same.
    pub address: String,
    pub zone: Option<String>,
    /// Whether the frontend is removed from the list.
    pub leaving: bool,
    pub load: Option<u64>,
    /// The ranks that the frontend uses. A new leader continues with them.
    pub ranks: Option<u32>,
}

impl BrokerState {
    /// The load beyond which a zone needs a further frontend.
    pub const FULL_LOAD: u64 = 1_000;
}

/// The reply to [`ReportFrontend`], for the parts that it has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrontendReported {
    /// Whether another frontend can take over the clients; `None` while a new leader may not have heard all frontends.
    pub others_work: Option<bool>,
    pub brokers: Option<RankedFrontends>,
    /// The time by the majority of the voters, if it is known; never after log time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Timestamp>,
    /// Whether the requests of this frontend are a concern.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requests_fail: bool,
    /// The feature level of the cluster; `None` from a node of release 0.7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<u32>,
    /// The addresses of all metadata nodes; empty from a node of release 0.7.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
}

/// Reports each change of the list of brokers, for as long as the node leads. If the caller closes the stream or its
/// connection ends, its process is removed from the list at once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchBrokers {
    /// As in the reports of the broker.
    pub process: u64,
}

/// The next [`ReportFrontend`] returns another list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokersChanged {}

impl StreamCall for WatchBrokers {
    const NAME: &'static str = "WatchBrokers";
    const CALLERS: Callers = Callers::Frontends;
    type Item = BrokersChanged;
}

/// Asks a node whether a command is worth waiting for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeProgress {}

/// The reply to [`DescribeProgress`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProgress {
    /// Whether the node leads, and a majority has just answered it.
    pub leads: bool,
    /// Whether its entries wait long for their Raft commit all the same, as with slow disks.
    pub is_slow: bool,
}

impl NodeProgress {
    /// How much longer than its timeout a command waits for a slow leader: three times the longest fsync that a node survives.
    pub const SLOW_WAIT_MAX: Duration = Duration::from_secs(30);
}

calls! {
    made by Frontends:
    ListFrontends => FrontendList;
    ExchangeNotices => FrontendNotices;
    ReportFrontend => FrontendReported;
    DescribeProgress => NodeProgress;
}
