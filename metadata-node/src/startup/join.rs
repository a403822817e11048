//! How a node with an empty disk gets an identity: it creates the cluster, or joins it.
//!
//! Design: `docs/dev/design/membership.md`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{ClusterId, NodeId};
use carnax_metadata_state::FeatureLevel;
use carnax_platform::log_repeated;
use carnax_platform::rpc::{CallError, Channel, ChannelSettings};
use carnax_rpc::{AddNode, MembershipChanged, is_empty_node};
use tokio::time::Instant;

use crate::local::known_key::KnownKey;
use crate::startup::bootstrap::{self, BootstrapDocument, BootstrapError, Claim};
use crate::startup::components::Components;
use crate::startup::identity::Identity;
use crate::startup::obstacle::{Answer, Obstacle};
use crate::startup::traces::Traces;
use crate::startup::waiting::Waiting;
use crate::tasks::key_keeper;

/// The timeout for a call to another node.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node tries to join before its port answers. Until then, voters may probe that port to replace a leader that has
/// lost its disk.
const ANSWER_AFTER: Duration = Duration::from_secs(3);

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
    pub(crate) waiting: &'a Waiting,
}

impl NewNode<'_> {
    /// Tries to create or join the cluster until this disk has an identity. May be dropped and repeated.
    pub(crate) async fn identity(&self) -> Result<Identity, BootstrapError> {
        let wanted = self.bootstrap.iter().any(|address| address == self.advertised).then(|| {
            let now = self.components.clock.wall();
            let cluster = ClusterId::from_parts(now, self.components.entropy.next_u128());
            bootstrap::new_document(cluster, self.disk, self.advertised, self.bootstrap, now)
        });
        let started = Instant::now();
        let mut has_backup = None;
        loop {
            let store = &*self.components.object_store;
            let entropy = &*self.components.entropy;
            let obstacle = match bootstrap::claim(store, entropy, wanted.clone(), self.disk).await {
                Ok(Claim::Won(document)) => {
                    self.waiting.end();
                    return self.create_cluster(document).await;
                }
                Ok(Claim::Taken(document)) if document.disk == bootstrap::STANDBY_DISK => {
                    Obstacle::Temporary(
                        "this object store belongs to a standby that is not promoted".to_owned(),
                    )
                }
                Ok(Claim::Taken(document)) => match self.join(&document).await {
                    Ok(identity) => {
                        self.waiting.end();
                        return Ok(identity);
                    }
                    Err(obstacle) => obstacle,
                },
                Ok(Claim::Absent) => Obstacle::Temporary(
                    "no cluster exists in this object store, and the bootstrap list of this node does not \
                     contain its own address (--bootstrap)"
                        .to_owned(),
                ),
                Err(BootstrapError::ObjectStore(error)) if error.is_transient() => {
                    Obstacle::Temporary(error.to_string())
                }
                Err(error) => return Err(error),
            };

            self.announce(&obstacle, &mut has_backup).await;
            if started.elapsed() >= ANSWER_AFTER {
                self.waiting.refuse_calls();
            }
            tokio::time::sleep(bootstrap::RETRY).await;
        }
    }

    /// Logs a new obstacle, and shows it on both ports. `has_backup` remembers the search for a backup while there is no log.
    async fn announce(&self, obstacle: &Obstacle, has_backup: &mut Option<bool>) {
        let lacks_log = matches!(obstacle, Obstacle::NoLog { .. });
        if !lacks_log {
            *has_backup = None;
        } else if has_backup.is_none() {
            let traces = Box::pin(Traces::find(&*self.components.object_store)).await;
            *has_backup = traces.ok().map(|traces| traces.backup.is_some());
        }

        let reason = obstacle.sentence(has_backup.unwrap_or(true));
        if !self.waiting.set_reason(&reason) {
            return;
        }
        if lacks_log {
            tracing::error!(%reason, "no node has the log of the cluster");
        } else {
            tracing::info!(%reason, "node waits to join");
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

    /// Asks every known node to add this one, and follows references to the leader.
    async fn join(&self, document: &BootstrapDocument) -> Result<Identity, Obstacle> {
        if let Some(known) = self.server_key {
            let stored = key_keeper::read(&*self.components.object_store, document.cluster).await;
            if let (Some(key), _) = stored.map_err(|error| Obstacle::Temporary(error.to_string()))? {
                known.set(key);
            }
        }

        let mut addresses: Vec<String> = vec![document.address.clone()];
        addresses.extend(document.voters.iter().chain(self.bootstrap).cloned());
        let mut answers = BTreeMap::new();
        while let Some(address) = addresses.pop() {
            if address.is_empty() || address == self.advertised || answers.contains_key(&address) {
                continue;
            }
            let answer = match self.ask(&address).await {
                // After a restore, nodes of the former cluster may still run at these addresses.
                Ok(joined) if joined.cluster != document.cluster => Answer::Refused(format!(
                    "the node at {address} belongs to another cluster, {}",
                    joined.cluster
                )),
                Ok(joined) => {
                    return Ok(Identity {
                        cluster: document.cluster,
                        incarnation: document.incarnation,
                        node: joined.node,
                        bootstrap: None,
                    });
                }
                Err(CallError::Refused(problem)) if is_empty_node(&problem) => Answer::Empty,
                Err(CallError::Refused(problem)) if problem.code == ErrorCode::NotLeader => {
                    addresses.extend(problem.facts.leader_address.clone());
                    Answer::Referred(format!("{address}: {problem}"))
                }
                Err(CallError::Refused(problem)) => Answer::Refused(format!("{address}: {problem}")),
                Err(error) => Answer::Silent(error.to_string()),
            };
            answers.insert(address, answer);
        }
        Err(Obstacle::new(&answers, document, self.bootstrap))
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
