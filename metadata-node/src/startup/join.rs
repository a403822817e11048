//! How a node with an empty disk gets an identity: it creates the cluster, or joins it.
//!
//! Design: `docs/dev/design/membership.md`.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{ClusterId, NodeId};
use carnax_metadata_state::FeatureLevel;
use carnax_platform::log_repeated;
use carnax_platform::rpc::{CallError, Channel, ChannelSettings};
use carnax_rpc::{AddNode, MembershipChanged};

use crate::local::known_key::KnownKey;
use crate::startup::bootstrap::{self, BootstrapDocument, BootstrapError, Claim};
use crate::startup::components::Components;
use crate::startup::identity::Identity;
use crate::tasks::key_keeper;

/// The timeout for a call to another node.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// A node without an identity.
pub(crate) struct NewNode<'a> {
    pub(crate) components: &'a Components,
    /// The addresses of `--bootstrap`.
    pub(crate) bootstrap: &'a [String],
    /// The address at which other nodes reach this one.
    pub(crate) advertised: &'a str,
    pub(crate) disk: u128,
    pub(crate) level_max: FeatureLevel,
    /// `None` if the network needs no key.
    pub(crate) server_key: Option<&'a KnownKey>,
}

impl NewNode<'_> {
    /// Tries to create or join the cluster until this disk has an identity. May be dropped and repeated.
    pub(crate) async fn identity(&self) -> Result<Identity, BootstrapError> {
        let wanted = self.bootstrap.iter().any(|address| address == self.advertised).then(|| {
            let now = self.components.clock.wall();
            let cluster = ClusterId::from_parts(now, self.components.entropy.next_u128());
            bootstrap::new_document(cluster, self.disk, self.advertised, self.bootstrap, now)
        });
        let mut last_reason = String::new();
        loop {
            let store = &*self.components.object_store;
            let entropy = &*self.components.entropy;
            let reason = match bootstrap::claim(store, entropy, wanted.clone(), self.disk).await {
                Ok(Claim::Won(document)) => return self.create_cluster(document).await,
                Ok(Claim::Taken(document)) if document.disk == bootstrap::STANDBY_DISK => {
                    "this object store belongs to a standby that is not promoted".to_owned()
                }
                Ok(Claim::Taken(document)) => match self.join(&document).await {
                    Ok(identity) => return Ok(identity),
                    Err(reason) => reason,
                },
                Ok(Claim::Absent) => {
                    "no cluster exists in this object store, and the bootstrap list of this node does not \
                     contain its own address (--bootstrap)"
                        .to_owned()
                }
                Err(BootstrapError::ObjectStore(error)) if error.is_transient() => error.to_string(),
                Err(error) => return Err(error),
            };
            if reason != last_reason {
                tracing::info!(%reason, "node waits to join");
                last_reason = reason;
            }
            tokio::time::sleep(bootstrap::RETRY).await;
        }
    }

    async fn create_cluster(&self, document: BootstrapDocument) -> Result<Identity, BootstrapError> {
        loop {
            match bootstrap::write_incarnation(&*self.components.object_store, &document).await {
                Ok(()) => break,
                Err(BootstrapError::ObjectStore(error)) if error.is_transient() => {
                    log_repeated!(info, %error, "failed to write incarnation, retrying");
                    tokio::time::sleep(bootstrap::RETRY).await;
                }
                Err(error) => return Err(error),
            }
        }
        if let Some(known) = self.server_key {
            let is_required = self.level_max >= FeatureLevel::SERVER_KEY;
            known.set(key_keeper::generate(document.cluster, &*self.components.entropy, is_required));
        }
        Ok(Identity {
            cluster: document.cluster,
            incarnation: document.incarnation,
            node: NodeId(1),
            bootstrap: Some(document),
        })
    }

    /// Asks every known node to add this one, and follows references to the leader. Returns the last failure if none
    /// does.
    async fn join(&self, document: &BootstrapDocument) -> Result<Identity, String> {
        if let Some(known) = self.server_key {
            let stored = key_keeper::read(&*self.components.object_store, document.cluster).await;
            if let (Some(key), _) = stored.map_err(|error| error.to_string())? {
                known.set(key);
            }
        }

        let mut addresses: Vec<String> = vec![document.address.clone()];
        addresses.extend(document.voters.iter().chain(self.bootstrap).cloned());
        let mut asked: Vec<String> = Vec::new();
        let mut reason = "no other node of the cluster is known".to_owned();
        while let Some(address) = addresses.pop() {
            if address.is_empty() || address == self.advertised || asked.contains(&address) {
                continue;
            }
            asked.push(address.clone());
            match self.ask(&address).await {
                // After a restore, nodes of the former cluster may still run at these addresses.
                Ok(joined) if joined.cluster != document.cluster => {
                    reason = format!("the node at {address} belongs to another cluster, {}", joined.cluster);
                }
                Ok(joined) => {
                    return Ok(Identity {
                        cluster: document.cluster,
                        incarnation: document.incarnation,
                        node: joined.node,
                        bootstrap: None,
                    });
                }
                Err(error) => {
                    reason = error.to_string();
                    if let CallError::Refused(problem) = error
                        && problem.code == ErrorCode::NotLeader
                    {
                        addresses.extend(problem.facts.leader_address);
                    }
                }
            }
        }
        Err(reason)
    }

    async fn ask(&self, address: &str) -> Result<MembershipChanged, CallError> {
        let network = Arc::clone(&self.components.network);
        let channel = Channel::new(network, address, &ChannelSettings::default())
            .map_err(|error| CallError::NotSent { address: address.to_owned(), reason: error.to_string() })?;
        let request = AddNode {
            address: self.advertised.to_owned(),
            disk: Some(self.disk),
            promote: false,
            level_max: Some(self.level_max.0),
        };
        channel.call(request, CALL_TIMEOUT).await
    }
}
