//! Writes an initial state to an empty disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use carnax_core::id::NodeId;
use carnax_metadata_state::State;
use openraft::Membership;

use crate::log_store::MemoryDisk;
use crate::runtime::blocking;
use crate::settings::Storage;
use crate::snapshot_store::SnapshotStore;
use crate::types::{LeaderId, LogId, Peer, SnapshotMeta, StoredMembership};

/// Writes a snapshot of `state` that makes `node` the only voter of a cluster. The snapshot is durable when this
/// returns.
///
/// A node that is [opened](crate::RaftNode::open) on this disk leads immediately, without being initialized. Its log
/// begins after the last entry of the state. That entry gets term 0, like the first entry of any cluster, so that all
/// later terms are higher.
///
/// # Errors
/// Errors of the disk, and `AlreadyExists` if the disk already has a snapshot.
pub async fn seed(storage: Storage, node: NodeId, address: &str, state: State) -> io::Result<()> {
    let last = LogId::new(LeaderId { term: 0, node_id: 0 }, state.applied().0);
    let voters = BTreeSet::from([node.0]);
    let peers = BTreeMap::from([(node.0, Peer { address: address.to_owned() })]);
    let membership = Membership::new(vec![voters], peers).map_err(crate::types::invalid_data)?;
    let last_membership = StoredMembership::new(Some(last), membership);
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
    let store = match storage {
        Storage::Directory(directory) => {
            blocking(move || SnapshotStore::open(directory.join("snapshots"))).await?
        }
        Storage::Memory(disk) => SnapshotStore::Memory(disk),
    };
    let existing = match store.clone() {
        store @ SnapshotStore::Memory(_) => store.load()?,
        store @ SnapshotStore::Directory(..) => blocking(move || store.load()).await?,
    };
    if existing.is_some() {
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, "the disk already has a snapshot"));
    }
    store.save(meta, state).await?.map(drop).map_err(crate::types::invalid_data)
}

/// Returns the state in the snapshot of a disk, for simulations.
///
/// # Errors
/// The snapshot cannot be read.
pub fn seeded_state(disk: MemoryDisk) -> io::Result<Option<State>> {
    Ok(SnapshotStore::Memory(disk).load()?.map(|(_, state, _)| state))
}
