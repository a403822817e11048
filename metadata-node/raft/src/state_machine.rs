//! Applies committed entries to the state and publishes it to readers.
//!
//! `apply` never waits for a disk, a contended lock or a task. A snapshot is a clone of the state, which is cheap
//! because its maps are persistent. A blocking thread writes it while further entries are applied.
//!
//! Design: `docs/dev/design/state-machine.md`.

use std::io;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::LogIndex;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::archive::ArchivedEntry;
use carnax_metadata_state::{Command, Entry, EntryError, FeatureLevel, Outcome, State, answer};
use carnax_rpc::PartitionNotice;
use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use tokio::sync::{broadcast, watch};

use crate::applied_log::{AppliedLog, is_worth_archiving};
use crate::checkpoint::Checkpoints;
use crate::log_bytes::LogBytes;
use crate::panics::{self, Skips};
use crate::read_back::ReadBacks;
use crate::settings::RaftSettings;
use crate::snapshot_store::{Snapshot, SnapshotData, SnapshotStore};
use crate::types::{LogId, Outcomes, RaftPayload, SnapshotMeta, StoredMembership, Types, invalid_data};

pub(crate) type Raft = openraft::Raft<Types, StateMachine>;

/// The number of [`AppliedEntry`]s by which a subscriber may be behind before it misses some.
const FEED_ENTRIES_MAX: usize = 1_024;
/// The cost of applying an entry again after a restart, in addition to its size: many small entries are as slow as a
/// few large ones.
const ENTRY_OVERHEAD_BYTES: u64 = 256;
/// The same for an append unit, which takes few bytes in columns.
const UNIT_OVERHEAD_BYTES: u64 = 32;

/// The state at one log entry.
#[derive(Debug, Clone)]
pub struct StateView {
    /// A [view](State::view), which lacks the Kafka producers.
    pub state: State,
    /// The last entry that it includes; 0 for an empty state.
    pub applied: LogIndex,
}

#[derive(Debug, Clone)]
pub struct AppliedEntry {
    pub index: LogIndex,
    /// The log time of the entry.
    pub log_time: Timestamp,
    /// The outcomes of its commands, in order.
    pub outcomes: Arc<Vec<Outcome>>,
    /// Whether it represents an installed snapshot, which replaces all entries since the previous one.
    pub installed_snapshot: bool,
    grown: Arc<OnceLock<Vec<PartitionNotice>>>,
}

impl AppliedEntry {
    pub fn new(index: LogIndex, log_time: Timestamp, outcomes: Arc<Vec<Outcome>>) -> Self {
        Self { index, log_time, outcomes, installed_snapshot: false, grown: Arc::default() }
    }

    /// The first subscriber that asks computes them for all, so that `apply` does not wait for it.
    pub fn grown_partitions(&self) -> &[PartitionNotice] {
        self.grown.get_or_init(|| answer::grown_partitions(&self.outcomes))
    }
}

/// The outputs of the state machine for the rest of the node. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Watches {
    pub(crate) view: watch::Receiver<Arc<StateView>>,
    pub(crate) feed: broadcast::Sender<AppliedEntry>,
    /// Whether enough log was applied since the last snapshot began.
    pub(crate) snapshot_due: watch::Receiver<bool>,
    pub(crate) applied_log: AppliedLog,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) read_backs: ReadBacks,
    pub(crate) skips: Skips,
}

#[derive(Debug)]
pub(crate) struct StateMachine {
    state: State,
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshot: NewestSnapshot,
    store: SnapshotStore,
    view: watch::Sender<Arc<StateView>>,
    feed: broadcast::Sender<AppliedEntry>,
    log_bytes: LogBytes,
    applied_log: AppliedLog,
    checkpoints: Checkpoints,
    /// The highest feature level that this node supports.
    level_max: FeatureLevel,
    read_backs: ReadBacks,
    skips: Skips,
}

impl StateMachine {
    /// Starts from the newest snapshot. Blocks.
    pub(crate) fn open(store: SnapshotStore, settings: &RaftSettings) -> io::Result<(Self, Watches)> {
        let RaftSettings { archive_bytes, level_max, .. } = *settings;
        let view = watch::Sender::new(Arc::new(StateView { state: State::default(), applied: LogIndex(0) }));
        let feed = broadcast::Sender::new(FEED_ENTRIES_MAX);
        let log_bytes = LogBytes::new(settings.snapshot_log_bytes);
        let (state, applied, membership, snapshot) = match store.load()? {
            Some((meta, state, data)) => {
                check_level(&state, level_max)?;
                (state, meta.last_log_id, meta.last_membership.clone(), Some((meta, data)))
            }
            None => Default::default(),
        };
        let applied_log = AppliedLog::new(index_of(applied), archive_bytes);
        let checkpoints = Checkpoints::default();
        let read_backs = ReadBacks::default();
        let skips = Skips::new(&settings.skip_entries);
        skips.begin_at(index_of(applied));
        let watches = Watches {
            view: view.subscribe(),
            feed: feed.clone(),
            snapshot_due: log_bytes.watch_due(),
            applied_log: applied_log.clone(),
            checkpoints: checkpoints.clone(),
            read_backs: read_backs.clone(),
            skips: skips.clone(),
        };
        let snapshot = NewestSnapshot(Arc::new(Mutex::new(snapshot)));
        let machine = Self {
            state,
            applied,
            membership,
            snapshot,
            store,
            view,
            feed,
            log_bytes,
            applied_log,
            checkpoints,
            level_max,
            read_backs,
            skips,
        };
        machine.publish();
        Ok((machine, watches))
    }

    /// The state with its Kafka producers, and its last entry.
    pub(crate) fn full_state(&self) -> (State, LogIndex) {
        (self.state.clone(), index_of(self.applied))
    }

    fn publish(&self) {
        let applied = index_of(self.applied);
        self.skips.set_applied(applied);
        self.view.send_replace(Arc::new(StateView { state: self.state.view(), applied }));
    }

    /// Applies one entry.
    ///
    /// # Errors
    /// If the entry is damaged, was written by a newer version, or panics. The node stops instead of skipping it.
    fn apply_one(
        &mut self,
        id: LogId,
        payload: RaftPayload,
        batch: &mut AppliedBatch,
    ) -> io::Result<Outcomes> {
        let mut outcomes = Outcomes::default();
        let index = LogIndex(id.index);
        let mut bytes = Bytes::new();
        match payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(id), membership);
            }
            EntryPayload::Normal(encoded) => {
                let entry = Entry::decode_up_to(&encoded.0, self.level_max)
                    .map_err(|error| invalid_data(format!("cannot apply entry {id}: {}", explain(&error))))?;
                let Some(decided) = self.decide(index, &entry)? else {
                    // The archive gets an empty entry, so that a restore skips it too.
                    self.apply_one(id, EntryPayload::Blank, batch)?;
                    return Ok(skipped(&entry, self.state.log_time()));
                };
                let decided = Arc::new(decided);
                if entry.commands.is_empty() {
                    self.checkpoints.offer(index, self.state.clone());
                }
                // Log time never decreases, so it may differ from the timestamp of the entry.
                let log_time = self.state.log_time();
                if self.feed.receiver_count() > 0 {
                    let entry = AppliedEntry::new(index, log_time, Arc::clone(&decided));
                    // Fails if the last receiver was just dropped.
                    let _ = self.feed.send(entry);
                }
                outcomes = Outcomes(Some((log_time, decided)));
                self.log_bytes.add(encoded.0.len() as u64 + overhead_bytes(&entry));
                if is_worth_archiving(&entry) {
                    batch.last_worth_archiving = Some(index);
                }
                bytes = encoded.0;
            }
        }
        batch.entries.push(ArchivedEntry { index, term: id.leader_id.term, bytes });
        self.applied = Some(id);
        Ok(outcomes)
    }

    /// The outcomes of the commands; none if the entry panics and the operator has named it.
    fn decide(&mut self, index: LogIndex, entry: &Entry) -> io::Result<Option<Vec<Outcome>>> {
        // A clone for every entry would make each one copy the parts of the state that it changes.
        let before = self.skips.is_named(index).then(|| self.state.clone());
        let message = match panics::apply_or_describe(&mut self.state, index, entry) {
            Ok(outcomes) => return Ok(Some(outcomes)),
            Err(message) => message,
        };
        if let Some(before) = before {
            self.state = before;
            self.skips.skip(index, entry);
            return Ok(None);
        }
        // The state is partly changed. A view cannot reach a snapshot while the node stops.
        self.state = self.view.borrow().state.clone();
        Err(invalid_data(message))
    }
}

fn overhead_bytes(entry: &Entry) -> u64 {
    let units = entry.commands.iter().map(|command| match command {
        Command::CommitSegments(commit) => {
            commit.segments.iter().map(|segment| segment.units.len() as u64).sum()
        }
        _ => 0,
    });
    ENTRY_OVERHEAD_BYTES + units.sum::<u64>() * UNIT_OVERHEAD_BYTES
}

/// The outcomes of a skipped entry, in case its proposers still wait.
fn skipped(entry: &Entry, log_time: Timestamp) -> Outcomes {
    let problem = Problem::new(ErrorCode::Internal, "the log entry of this command panics and was skipped");
    Outcomes(Some((log_time, Arc::new(vec![Err(problem); entry.commands.len()]))))
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut answers = Vec::new();
        let mut batch = AppliedBatch::default();
        while let Some((entry, responder)) = entries.try_next().await? {
            let outcomes = self.apply_one(entry.log_id, entry.payload, &mut batch)?;
            answers.extend(responder.map(|responder| (responder, outcomes)));
        }
        // What a reader of the state sees can be archived. So a leader that archives everything after it has read the state
        // knows that the archive contains at least that state.
        self.applied_log.push(batch.entries, batch.last_worth_archiving);
        // The entries must be visible to readers before their proposers receive the outcomes.
        self.publish();
        for (responder, outcomes) in answers {
            responder.send(outcomes);
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        if self.read_backs.is_paused() && !force {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let meta = SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() };
        self.log_bytes.reset();
        SnapshotBuilder {
            store: self.store.clone(),
            newest: self.snapshot.clone(),
            meta,
            state: self.state.clone(),
            read_backs: self.read_backs.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: SnapshotData) -> io::Result<()> {
        // Readers must never see the state go back, whatever openraft does. The node stops, and has these entries in its log.
        if meta.last_log_id < self.applied {
            let (end, applied) = (index_of(meta.last_log_id), index_of(self.applied));
            return Err(invalid_data(format!(
                "snapshot out of order: it ends at entry {end}, applied {applied}"
            )));
        }
        let (state, data) = Box::pin(self.store.install(meta.clone(), data)).await?;
        check_level(&state, self.level_max)?;
        self.state = state;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.snapshot.offer(meta, data);
        self.log_bytes.reset();
        self.skips.begin_at(index_of(self.applied));
        self.applied_log.restart(index_of(self.applied));
        self.publish();
        // Fails if there are no receivers.
        let _ = self.feed.send(AppliedEntry {
            index: index_of(self.applied),
            log_time: self.state.log_time(),
            outcomes: Arc::default(),
            installed_snapshot: true,
            grown: Arc::default(),
        });
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshot.get())
    }
}

/// Entries that are applied together.
#[derive(Debug, Default)]
struct AppliedBatch {
    entries: Vec<ArchivedEntry>,
    last_worth_archiving: Option<LogIndex>,
}

/// Refuses a state with a feature level that this node does not support.
fn check_level(state: &State, level_max: FeatureLevel) -> io::Result<()> {
    match state.feature_level() {
        Some(level) if level > level_max => {
            let error = EntryError::UnknownLevel { level, max: level_max };
            Err(invalid_data(format!("cannot use snapshot: {}", explain(&error))))
        }
        _ => Ok(()),
    }
}

/// Names the option if it is the cause, and not the build.
fn explain(error: &EntryError) -> String {
    match *error {
        EntryError::UnknownLevel { level, max } if level <= FeatureLevel::CURRENT => format!(
            "the cluster needs feature level {level}, and --feature-level-max allows up to {max}: a level is never \
             lowered; remove the option"
        ),
        _ => error.to_string(),
    }
}

fn index_of(applied: Option<LogId>) -> LogIndex {
    LogIndex(applied.map_or(0, |id| id.index))
}

/// Writes one snapshot.
#[derive(Debug)]
pub(crate) struct SnapshotBuilder {
    store: SnapshotStore,
    newest: NewestSnapshot,
    meta: SnapshotMeta,
    state: State,
    read_backs: ReadBacks,
}

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let (meta, state) = (self.meta.clone(), std::mem::take(&mut self.state));
        match Box::pin(self.store.save(meta, state)).await? {
            Ok(data) => {
                self.read_backs.succeed("disk");
                self.newest.offer(&self.meta, data.clone());
                Ok(Snapshot { meta: self.meta.clone(), snapshot: data })
            }
            // An error would stop the node. openraft ignores a snapshot that is not newer than its last one, and so purges
            // nothing.
            Err(unreadable) => {
                self.read_backs.fail("disk", unreadable);
                Ok(Snapshot { meta: SnapshotMeta::default(), snapshot: SnapshotData::Memory(Bytes::new()) })
            }
        }
    }
}

/// The newest snapshot, because builders and installations may finish in any order. Clones share it.
#[derive(Debug, Clone)]
struct NewestSnapshot(Arc<Mutex<Option<(SnapshotMeta, SnapshotData)>>>);

impl NewestSnapshot {
    fn offer(&self, meta: &SnapshotMeta, data: SnapshotData) {
        let mut newest = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if newest.as_ref().is_none_or(|(before, _)| before.last_log_id <= meta.last_log_id) {
            *newest = Some((meta.clone(), data));
        }
    }

    fn get(&self) -> Option<Snapshot> {
        let newest = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        newest.clone().map(|(meta, snapshot)| Snapshot { meta, snapshot })
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::id::{ClusterId, NodeId};
    use openraft::entry::RaftEntry as _;

    use super::*;
    use crate::log_store::MemoryDisk;
    use crate::types::{LeaderId, RaftEntry};

    async fn machine_at(index: u64) -> StateMachine {
        let store = SnapshotStore::Memory(MemoryDisk::new());
        let settings = RaftSettings::new(ClusterId::from_parts(Timestamp::EPOCH, 1), NodeId(1));
        let (mut machine, _) = StateMachine::open(store, &settings).unwrap();
        let entry = |index| RaftEntry::new_blank(LogId::new(LeaderId { term: 1, node_id: 1 }, index));
        machine
            .apply(futures::stream::iter((1..=index).map(|index| Ok((entry(index), None)))))
            .await
            .unwrap();
        machine
    }

    #[tokio::test]
    async fn a_snapshot_never_replaces_a_newer_state() {
        let snapshot = machine_at(6).await.get_snapshot_builder().await.build_snapshot().await.unwrap();
        for (applied, is_installed) in [(4, true), (6, true), (8, false)] {
            let mut machine = machine_at(applied).await;
            let installed = machine.install_snapshot(&snapshot.meta, snapshot.snapshot.clone()).await;
            assert_eq!(installed.is_ok(), is_installed, "after entry {applied}: {installed:?}");
            assert_eq!(machine.view.borrow().applied, LogIndex(applied.max(6)));
        }
    }
}
