//! A site: three metadata nodes, a frontend and a bucket.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::ClusterId;
use carnax_frontend::Role;
use carnax_frontend::deliberate_bugs::DeliberateBugs;
use carnax_metadata_node::{BackupMode, BackupSettings, Disk, MemoryNodeDisk};
use carnax_object_store::ObjectStore;
use carnax_platform::entropy::Entropy;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::history::Recorder;
use super::store::Bucket;
use crate::hosts::{HostResult, Step, plaintext};
use crate::scenario::BACKUP_INTERVAL_MS;
use crate::scenario::failover::Failover;
use crate::sqs::host::RemoteQueues;
use crate::world::resets::ServerNetwork;
use crate::world::{SeededEntropy, SimulatedClock, now};

/// A service manager restarts a node that has failed.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// The time in which the last responses of stopped nodes reach the writers.
const STOP_DURATION: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub(crate) struct Site {
    pub(super) name: &'static str,
    pub(crate) nodes: [&'static str; 3],
    pub(crate) frontend: &'static str,
    /// The steps that wait for the end of the current tick.
    pub(crate) steps: RefCell<Vec<Step>>,
    /// The cluster whose nodes were started last.
    pub(super) cluster: Cell<Option<ClusterId>>,
    pub(super) nodes_run: Cell<bool>,
    pub(super) frontend_runs: Cell<bool>,
    pub(super) writes: Cell<Writes>,
    folders: RefCell<[MemoryNodeDisk; 3]>,
    bucket: RefCell<Arc<Bucket>>,
    /// The last error with which each node has exited, and its time.
    exits: RefCell<BTreeMap<usize, (Duration, String)>>,
    plan: Failover,
    entropy: Arc<SeededEntropy>,
    recorder: Recorder,
}

/// What the writers of a site send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Writes {
    Small,
    /// Records that exceed a packet.
    Large,
    Paused,
}

impl Site {
    /// The two sites. No server runs yet.
    pub(crate) fn both(plan: &Failover, recorder: &Recorder) -> [Rc<Self>; 2] {
        let names = [
            ("east", ["east-1", "east-2", "east-3"], "east-frontend"),
            ("west", ["west-1", "west-2", "west-3"], "west-frontend"),
        ];
        names.map(|(name, nodes, frontend)| {
            Rc::new(Self {
                name,
                nodes,
                frontend,
                steps: RefCell::default(),
                cluster: Cell::new(None),
                nodes_run: Cell::new(false),
                frontend_runs: Cell::new(false),
                writes: Cell::new(Writes::Small),
                folders: RefCell::default(),
                bucket: RefCell::new(Bucket::new(name, recorder.clone())),
                exits: RefCell::default(),
                plan: plan.clone(),
                entropy: Arc::new(SeededEntropy::new(plan.seed ^ u64::from(crc32c::crc32c(name.as_bytes())))),
                recorder: recorder.clone(),
            })
        })
    }

    /// Runs a node until its host crashes.
    pub(crate) async fn run_node(self: Rc<Self>, index: usize) -> HostResult {
        let name = self.nodes[index];
        let backup = BackupSettings {
            backup: BackupMode::On,
            backup_interval_ms: BACKUP_INTERVAL_MS,
            backup_snapshot_bytes: self.plan.log.snapshot_bytes,
            ..BackupSettings::off()
        };
        let settings = carnax_metadata_node::Settings {
            node_listen: self.address(index),
            http_listen: format!("{name}:7101"),
            bootstrap: self.addresses(),
            backup,
            tls: plaintext(),
            log: self.plan.log,
            ..carnax_metadata_node::Settings::local("unused".into(), self.bucket().url.clone())
        };
        let components = carnax_metadata_node::Components {
            clock: Arc::new(SimulatedClock::default()),
            entropy: Arc::clone(&self.entropy) as Arc<dyn Entropy>,
            network: Arc::new(ServerNetwork(name)),
            object_store: self.store(),
            queues: Arc::new(RemoteQueues),
            disk: Disk::Memory(Box::new(self.folders.borrow()[index].clone())),
        };

        let never_cancelled = CancellationToken::new();
        while let Err(error) =
            carnax_metadata_node::run(settings.clone(), components.clone(), never_cancelled.clone(), |_| ())
                .await
        {
            let error = format!("{:#}", anyhow::Error::from(error));
            tracing::info!(node = name, error, now = ?now(), "node failed, restarting");
            self.exits.borrow_mut().insert(index, (now(), error));
            sleep(RESTART_DELAY).await;
        }
        Ok(())
    }

    /// Runs the frontend until its host crashes.
    pub(crate) async fn run_frontend(self: Rc<Self>) -> HostResult {
        let mut settings = carnax_frontend::Settings::new(self.addresses(), self.bucket().url.clone());
        settings.listen = format!("{}:8080", self.frontend);
        // Its clients have no tokens, and the simulation creates none.
        settings.serves_only_itself = true;
        settings.tls = plaintext();
        settings.roles = vec![Role::Serve];
        settings.roles.extend(self.plan.has_maintenance.then_some(Role::Maintain));
        settings.merge_workers = Some(1);
        settings.deliberate_bugs = DeliberateBugs::default().with_job_pause_max(Duration::from_secs(1));

        let components = carnax_frontend::Components {
            clock: Arc::new(SimulatedClock::default()),
            entropy: Arc::clone(&self.entropy) as Arc<dyn Entropy>,
            network: Arc::new(ServerNetwork(self.frontend)),
            object_store: self.store(),
            queues: Arc::new(RemoteQueues),
        };
        Ok(carnax_frontend::run(settings, components, |_| (), std::future::pending()).await?)
    }

    pub(super) fn address(&self, index: usize) -> String {
        format!("{}:7001", self.nodes[index])
    }

    pub(super) fn bucket(&self) -> Arc<Bucket> {
        Arc::clone(&self.bucket.borrow())
    }

    /// Servers use the empty bucket from their next start on.
    pub(super) fn replace_bucket(&self) {
        let name = format!("{}-{}", self.name, now().as_millis());
        self.bucket.replace(Bucket::new(&name, self.recorder.clone()));
    }

    pub(super) fn copy_folders(&self) -> [MemoryNodeDisk; 3] {
        self.folders.borrow().each_ref().map(MemoryNodeDisk::copy)
    }

    /// The node uses the folder from its next start on.
    pub(super) fn set_folder(&self, index: usize, folder: MemoryNodeDisk) {
        self.folders.borrow_mut()[index] = folder;
    }

    /// The errors of the nodes that keep failing.
    pub(super) fn exits(&self) -> Vec<String> {
        let exits = self.exits.borrow();
        let recent = exits.values().filter(|(at, _)| now() < *at + 3 * RESTART_DELAY);
        recent.map(|(_, error)| error.clone()).collect()
    }

    pub(super) fn start_nodes(&self) {
        self.steps.borrow_mut().extend(self.nodes.map(Step::Restart));
        self.nodes_run.set(true);
    }

    pub(super) async fn stop_nodes(&self) {
        self.steps.borrow_mut().extend(self.nodes.map(Step::Kill));
        self.nodes_run.set(false);
        sleep(STOP_DURATION).await;
        self.exits.borrow_mut().clear();
    }

    pub(super) fn start_frontend(&self) {
        self.steps.borrow_mut().push(Step::Restart(self.frontend));
        self.frontend_runs.set(true);
    }

    pub(super) async fn stop_servers(&self) {
        self.steps.borrow_mut().push(Step::Kill(self.frontend));
        self.frontend_runs.set(false);
        self.stop_nodes().await;
    }

    fn addresses(&self) -> Vec<String> {
        (0..self.nodes.len()).map(|index| self.address(index)).collect()
    }

    fn store(&self) -> Arc<dyn ObjectStore> {
        self.bucket().client(self.entropy.next_u64(), self.plan.store_faults, Arc::default())
    }
}
