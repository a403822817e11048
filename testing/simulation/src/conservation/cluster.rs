//! The servers, with default settings, and their bucket. They call it directly, which is cheaper than the network.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use carnax_frontend::deliberate_bugs::{DeliberateBug, DeliberateBugs};
use carnax_metadata_node::{BackupMode, BackupSettings, Disk, MemoryNodeDisk, RestoreComponents, Restored};
use carnax_metadata_state::FeatureLevel;
use carnax_object_store::{MemoryStore, ObjectStore};
use carnax_platform::entropy::Entropy;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::bucket::RecordingStore;
use crate::history::Recorder;
use crate::hosts::{HostResult, Step, node_addresses, plaintext, unused_url};
use crate::restore;
use crate::scenario::conservation::Conservation;
use crate::scenario::{FRONTENDS, NODES};
use crate::sqs::host::RemoteQueues;
use crate::world::{SeededEntropy, SimulatedClock, SimulatedNetwork};

/// Longer than a tick, after which the steps are applied.
const STEP_DURATION: Duration = Duration::from_millis(100);
/// Workers poll more often than by default, so that an idle period needs only seconds.
const JOB_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The default of `--offset-margin`.
const OFFSET_MARGIN: u32 = 10_000;

#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) nodes: &'static [&'static str],
    /// The steps that wait for the end of the current tick.
    pub(crate) steps: RefCell<Vec<Step>>,
    /// The objects of the bucket with their contents, and the counts of events.
    pub(crate) recorder: Recorder,
    bugs: DeliberateBugs,
    /// Whether the nodes stay at the feature level of the previous release.
    holds_level: bool,
    disks: RefCell<[MemoryNodeDisk; 3]>,
    bucket: Arc<dyn ObjectStore>,
    entropy: Arc<dyn Entropy>,
}

impl Cluster {
    pub(crate) fn new(plan: &Conservation, bug: Option<DeliberateBug>, holds_level: bool) -> Self {
        let recorder = Recorder::default();
        let bucket = RecordingStore {
            inner: Arc::new(MemoryStore::new()),
            recorder: recorder.clone(),
            merge_delay_max: Duration::ZERO,
            entropy: SeededEntropy::new(plan.seed),
            records_contents: plan.has_erasures,
        };
        Self {
            nodes: &NODES[..plan.nodes],
            steps: RefCell::default(),
            recorder,
            bugs: bug.map_or_else(DeliberateBugs::default, DeliberateBugs::only),
            holds_level,
            disks: RefCell::default(),
            bucket: Arc::new(bucket),
            entropy: Arc::new(SeededEntropy::new(!plan.seed)),
        }
    }

    /// Runs a node until its host crashes. No fault is injected, so its failure is a finding.
    pub(crate) async fn run_node(self: Rc<Self>, index: usize) -> HostResult {
        let name = self.nodes[index];
        let settings = carnax_metadata_node::Settings {
            node_listen: format!("{name}:7001"),
            http_listen: format!("{name}:7101"),
            bootstrap: node_addresses(self.nodes),
            backup: backup_settings(),
            feature_level_max: self.holds_level.then_some(FeatureLevel::FLOOR.0),
            tls: plaintext(),
            ..carnax_metadata_node::Settings::local("unused".into(), unused_url()?)
        };
        let components = carnax_metadata_node::Components {
            clock: Arc::new(SimulatedClock::default()),
            entropy: Arc::clone(&self.entropy),
            network: Arc::new(SimulatedNetwork),
            object_store: Arc::clone(&self.bucket),
            queues: Arc::new(RemoteQueues),
            disk: Disk::Memory(Box::new(self.disks.borrow()[index].clone())),
        };
        Ok(carnax_metadata_node::run(settings, components, CancellationToken::new(), |_| ()).await?)
    }

    /// Runs the frontend until its host crashes.
    pub(crate) async fn run_frontend(self: Rc<Self>) -> HostResult {
        let mut settings = carnax_frontend::Settings::new(node_addresses(self.nodes), unused_url()?);
        settings.listen = format!("{}:8080", FRONTENDS[0]);
        // The user has no token.
        settings.serves_only_itself = true;
        settings.tls = plaintext();
        // The default depends on the machine.
        settings.merge_workers = Some(1);
        settings.deliberate_bugs = self.bugs.with_job_pause_max(JOB_PAUSE_MAX);

        let components = carnax_frontend::Components {
            clock: Arc::new(SimulatedClock::default()),
            entropy: Arc::clone(&self.entropy),
            network: Arc::new(SimulatedNetwork),
            object_store: Arc::clone(&self.bucket),
            queues: Arc::new(RemoteQueues),
        };
        Ok(carnax_frontend::run(settings, components, |_| (), std::future::pending()).await?)
    }

    pub(super) async fn stop(&self) {
        self.change_servers(Step::Kill).await;
    }

    pub(super) async fn start(&self) {
        self.change_servers(Step::Restart).await;
    }

    /// Empties the disks of the stopped nodes, and restores the backup to the first one.
    pub(super) async fn restore(&self) -> anyhow::Result<Restored> {
        self.disks.take();
        let components = RestoreComponents {
            clock: Arc::new(SimulatedClock::default()),
            entropy: Arc::clone(&self.entropy),
            object_store: Arc::clone(&self.bucket),
            disk: Disk::Memory(Box::new(self.disks.borrow()[0].clone())),
        };
        let settings = restore::settings(OFFSET_MARGIN, restore::SETTLE_MS)?;
        Ok(Box::pin(carnax_metadata_node::restore(&settings, &components)).await?)
    }

    async fn change_servers(&self, step: fn(&'static str) -> Step) {
        self.steps.borrow_mut().extend(self.nodes.iter().chain(&FRONTENDS[..1]).copied().map(step));
        sleep(STEP_DURATION).await;
    }
}

/// The default backup.
pub(super) fn backup_settings() -> BackupSettings {
    BackupSettings { backup: BackupMode::On, ..BackupSettings::off() }
}
