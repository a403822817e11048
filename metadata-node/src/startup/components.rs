//! The environment of a node.

use std::sync::Arc;

use carnax_object_store::ObjectStore;
use carnax_platform::clock::Clock;
use carnax_platform::entropy::Entropy;
use carnax_platform::network::Network;
use carnax_sqs::Queues;

use crate::startup::identity::Disk;

/// The environment of a node; a simulation passes its own.
#[derive(Debug, Clone)]
pub struct Components {
    /// The wall clock and the monotonic clock.
    pub clock: Arc<dyn Clock>,
    /// The source of random numbers.
    pub entropy: Arc<dyn Entropy>,
    /// Connects to other nodes and accepts their connections.
    pub network: Arc<dyn Network>,
    /// The object store of the cluster.
    pub object_store: Arc<dyn ObjectStore>,
    /// The queues that are notified of segment commits.
    pub queues: Arc<dyn Queues>,
    /// Stores the log, the snapshots and the identity of the node.
    pub disk: Disk,
}
