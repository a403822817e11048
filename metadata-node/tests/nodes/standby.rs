//! A standby follows the backup of a cluster into a second bucket, and replaces that cluster.

mod batches;
mod damage;
mod dry_runs;
mod fences;
mod following;
mod levels;
mod promoting;

use std::sync::Arc;
use std::time::Duration;

use carnax_metadata_node::Restored;
use carnax_metadata_node::standby::{
    self, Bucket, FollowPlan, FollowSettings, PromoteSettings, Standby, StandbyError, Status,
};
use carnax_object_store::{GetRange, ObjectStore};
use carnax_platform::browser::AllowedHosts;
use carnax_platform::entropy::SystemEntropy;
use carnax_rpc::AlterSettings;
use carnax_test_support::{TestClock, finish, wait_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::backup::{frequent_backup, keys, start};
use crate::cluster::{TIMEOUT, TestCluster, network};

const INTERVAL: Duration = Duration::from_millis(20);

/// Dropping it is like a kill.
type Follower = AbortOnDropHandle<Result<(), StandbyError>>;

/// The two buckets of a standby.
#[derive(Clone)]
struct Link {
    primary: Bucket,
    standby: Standby,
}

async fn start_primary(nodes: usize) -> TestCluster {
    let cluster = start(nodes, frequent_backup()).await;
    set(&cluster, "backup.heartbeat.ms", 100).await;
    cluster
}

/// Nodes that are not started, with an empty bucket.
fn region(nodes: usize) -> TestCluster {
    let mut cluster = TestCluster::new(nodes);
    cluster.backup = frequent_backup();
    cluster
}

async fn set(cluster: &TestCluster, name: &str, value: u64) {
    let entries = [(name.to_owned(), Some(value.to_string()))].into();
    cluster.call(AlterSettings { entries }).await.unwrap();
}

async fn ended(follower: Follower) -> Result<(), StandbyError> {
    finish("the follower must stop", follower).await.unwrap()
}

async fn has(cluster: &TestCluster, key: impl ToString) -> bool {
    cluster.store.inner().head(&key.to_string()).await.is_ok()
}

/// Whether any object has these bytes.
async fn contains(cluster: &TestCluster, value: &str) -> bool {
    for key in keys(cluster, "").await {
        let found = cluster.store.inner().get(&key, GetRange::WholeUpTo(u64::MAX)).await;
        if found.is_ok_and(|(bytes, _)| bytes.windows(value.len()).any(|bytes| bytes == value.as_bytes())) {
            return true;
        }
    }
    false
}

fn bucket(cluster: &TestCluster) -> Bucket {
    let url = format!("memory://{}", cluster.addresses()[0]).parse().unwrap();
    Bucket { store: Arc::clone(&cluster.store) as _, url }
}

impl Link {
    fn new(primary: &TestCluster, standby: &TestCluster) -> Self {
        let (clock, entropy) = (Arc::new(TestClock::new()), Arc::new(SystemEntropy));
        Self { primary: bucket(primary), standby: Standby { bucket: bucket(standby), clock, entropy } }
    }

    fn follow(&self) -> Follower {
        self.follow_with(false)
    }

    fn follow_with(&self, discard_tail: bool) -> Follower {
        self.follow_and_report(discard_tail, false)
    }

    fn follow_and_report(&self, discard_tail: bool, report: bool) -> Follower {
        let Self { primary, standby } = self.clone();
        AbortOnDropHandle::new(tokio::spawn(async move {
            let listener = network().listen("127.0.0.1:0").await.unwrap();
            let settings =
                FollowSettings { interval: INTERVAL, discard_tail, report, hosts: AllowedHosts::default() };
            Box::pin(standby::follow(&settings, &standby, &primary, listener, CancellationToken::new())).await
        }))
    }

    async fn wait(&self, what: &str, holds: impl Fn(&Status) -> bool) {
        wait_until(what, async || standby::status(&self.standby).await.is_ok_and(|status| holds(&status)))
            .await;
    }

    /// Waits until the standby has everything that was acknowledged before the call.
    async fn current(&self) {
        let now = TestClock::now().saturating_add(INTERVAL);
        self.wait("a current standby", |status| status.current_at > Some(now)).await;
    }

    /// Runs a follower only until then.
    async fn synchronize(&self) {
        let mut follower = self.follow();
        self.current().await;
        follower.abort();
        assert!((&mut follower).await.is_err(), "the follower has stopped by itself");
    }

    /// Writes the folder of the first node of `into`.
    async fn promote(
        &self,
        into: &TestCluster,
        adjust: impl FnOnce(&mut PromoteSettings),
    ) -> Result<Restored, StandbyError> {
        let mut settings = promote_settings(into);
        adjust(&mut settings);
        let disk = into.nodes[0].disk();
        Box::pin(standby::promote(&settings, &self.standby, Some(&self.primary), disk)).await
    }

    async fn plan_following(&self, discard_tail: bool) -> Result<FollowPlan, StandbyError> {
        let settings = FollowSettings {
            interval: INTERVAL,
            discard_tail,
            report: false,
            hosts: AllowedHosts::default(),
        };
        Box::pin(standby::plan_following(&settings, &self.standby, &self.primary)).await
    }
}

fn promote_settings(into: &TestCluster) -> PromoteSettings {
    PromoteSettings {
        node_listen: into.nodes[0].address.clone(),
        node_advertise: None,
        voters: None,
        timeout: TIMEOUT,
        force: false,
        offset_margin: 1_000,
        discard_tail: false,
        skip_missing: false,
        drop_inconsistent: false,
    }
}
