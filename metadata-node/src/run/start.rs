//! Gets the identity of a node, opens Raft, and creates the background tasks.

use std::sync::Arc;

use carnax_core::id::LogIndex;
use carnax_metadata_raft::{RaftNode, RaftSettings};
use carnax_object_store::ObjectStore;
use carnax_platform::network::Network;
use carnax_platform::tls::{ClusterTls, KeyNetwork};
use carnax_sqs::Queues;
use futures::future::OptionFuture;

use super::RunError;
use crate::config::Settings;
use crate::handle::{Handle, HandleParts};
use crate::local::frontends::Frontends;
use crate::local::group_sessions::GroupSessions;
use crate::local::known_key::KnownKey;
use crate::stamper::Stamper;
use crate::startup::components::Components;
use crate::startup::identity::Identity;
use crate::startup::join::NewNode;
use crate::startup::waiting::Waiting;
use crate::tasks::address_reporter::AddressReporter;
use crate::tasks::backup::{self, Backup, BackupOff, Vault};
use crate::tasks::disk_monitor::DiskMonitor;
use crate::tasks::duties::{Duties, voters_wanted};
use crate::tasks::flush::Flush;
use crate::tasks::incarnation_check::IncarnationCheck;
use crate::tasks::key_keeper::KeyKeeper;
use crate::tasks::start_check::{self, Attempt, Evidence, StartCheck};

/// A member of a cluster, with its background tasks.
pub(super) struct Node {
    pub(super) handle: Handle,
    pub(super) start_check: StartCheck,
    pub(super) first_attempt: Attempt,
    pub(super) duties: Duties,
    pub(super) address_reporter: AddressReporter,
    pub(super) disk_monitor: DiskMonitor,
    pub(super) network: Arc<dyn Network>,
    pub(super) queues: Arc<dyn Queues>,
    pub(super) maintenance_queue: Option<String>,
    pub(super) backup: Result<Backup, BackupOff>,
    pub(super) incarnation_check: IncarnationCheck,
    pub(super) flush: Flush,
    /// `None` if the network needs no key.
    pub(super) key_keeper: Option<KeyKeeper>,
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) vault: Vault,
}

/// Gets an identity, tries to read the bucket, and opens Raft.
pub(super) async fn start(
    settings: &Settings,
    components: &Components,
    advertised: &str,
    tls: Option<ClusterTls>,
    server_key: Arc<KnownKey>,
    waiting: &Waiting,
) -> Result<Node, RunError> {
    if components.disk.is_half_restored()? {
        return Err(RunError::HalfRestored);
    }
    let needs_key = !components.network.admits_only_members();
    let network = KeyNetwork::wrap(Arc::clone(&components.network), Arc::<KnownKey>::clone(&server_key));
    let components = &Components { network, ..components.clone() };

    let disk = components.disk.id(&*components.entropy)?;
    let new_node = NewNode {
        components,
        bootstrap: &settings.bootstrap,
        advertised,
        disk,
        level_max: settings.level_max(),
        server_key: needs_key.then_some(&server_key),
        waiting,
    };
    let identity = identity(&new_node).await?;
    let cluster = identity.cluster;
    let incarnation = identity.incarnation;
    let store = &components.object_store;
    let vault = Vault { store: Arc::clone(store), cluster, incarnation };
    let evidence = Evidence::new(vault.clone());
    let first_attempt = Box::pin(start_check::read_briefly(&evidence)).await?;
    let first_attempt = start_check::check_mark::<RunError>(&components.disk, first_attempt)?;

    let stamper = Stamper::new(Arc::clone(&components.clock));
    let raft = open(settings, components, &identity, &stamper).await?;
    components.disk.seal(&identity)?;
    tracing::info!(node = %identity.node, %cluster, address = advertised, "node started");

    let parts = HandleParts {
        raft,
        entropy: Arc::clone(&components.entropy),
        sessions: GroupSessions::new(Arc::clone(&components.clock)),
        frontends: Frontends::new(Arc::clone(&components.clock)),
        stamper,
        server_key,
        tls,
        overrides_bucket: settings.override_bucket,
        bootstrap_voters: identity.bootstrap.as_ref().map(voters_wanted),
        cluster,
        incarnation,
        location: carnax_object_store::location(&settings.object_store),
        is_archived: settings.backup.is_on(),
        upgrade_wait: settings.upgrade_wait,
        has_admin_token: settings.admin_token.is_some(),
    };
    let handle = Handle::new(parts, Arc::clone(store));

    let keep_key =
        || KeyKeeper::start(handle.clone(), components.disk.clone(), Arc::clone(&components.entropy));
    let key_keeper = OptionFuture::from(needs_key.then(keep_key)).await;
    let start_check = StartCheck {
        handle: handle.clone(),
        evidence,
        creator_address: identity.bootstrap.as_ref().map(|_| advertised.to_owned()),
        expects_others: settings.bootstrap.len() > 1,
    };
    let backup = if settings.backup.is_on() {
        let entropy = Arc::clone(&components.entropy);
        Ok(Backup::new(handle.clone(), vault.clone(), settings.backup.clone(), entropy))
    } else {
        Err(BackupOff { handle: handle.clone(), vault: vault.clone() })
    };

    Ok(Node {
        start_check,
        first_attempt,
        duties: Duties::new(handle.clone(), settings, identity.bootstrap, disk, advertised),
        address_reporter: AddressReporter {
            handle: handle.clone(),
            network: Arc::clone(&components.network),
            disk,
            advertised: advertised.to_owned(),
            bootstrap: settings.bootstrap.clone(),
        },
        disk_monitor: DiskMonitor {
            handle: handle.clone(),
            disk: components.disk.clone(),
            free_min: settings.disk_free_min,
        },
        network: Arc::clone(&components.network),
        queues: Arc::clone(&components.queues),
        maintenance_queue: settings.maintenance_queue.clone(),
        backup,
        incarnation_check: IncarnationCheck { handle: handle.clone(), interval: settings.backup.interval() },
        flush: Flush {
            handle: handle.clone(),
            store: Arc::clone(store),
            entropy: Arc::clone(&components.entropy),
        },
        key_keeper,
        store: Arc::clone(store),
        vault,
        handle,
    })
}

/// The identity of this disk. A node without one creates or joins the cluster.
async fn identity(node: &NewNode<'_>) -> Result<Identity, RunError> {
    let disk = &node.components.disk;
    if let Some(identity) = disk.identity()? {
        return Ok(identity);
    }
    let identity = node.identity().await?;
    disk.assign(&identity)?;
    Ok(identity)
}

async fn open(
    settings: &Settings,
    components: &Components,
    identity: &Identity,
    stamper: &Stamper,
) -> Result<RaftNode, RunError> {
    let stamper = stamper.clone();
    let raft = RaftSettings {
        heartbeat: settings.heartbeat,
        election_min: settings.election,
        election_max: settings.election * 2,
        snapshot_log_bytes: settings.log.snapshot_bytes,
        log_entries_kept: settings.log.entries_kept,
        level_max: settings.level_max(),
        archive_bytes: if settings.backup.is_on() { backup::ENTRIES_BYTES_KEPT } else { 0 },
        skip_entries: settings.skip_entry.iter().copied().map(LogIndex).collect(),
        required_entry: None,
        ..RaftSettings::new(identity.cluster, identity.node)
    };
    let components = carnax_metadata_raft::Components {
        clock: Arc::clone(&components.clock),
        network: Arc::clone(&components.network),
        storage: components.disk.raft(),
        stamp: Arc::new(move || stamper.stamp()),
    };
    Ok(RaftNode::open(raft, components).await?)
}
