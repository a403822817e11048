//! Goal: a lifecycle rule that deletes objects stops a new cluster and makes a running one unhealthy, until it is removed.
//! Method: clusters in simulated time, on a store that describes such a rule.

use std::time::Duration;

use carnax_metadata_node::{BackupSettings, BootstrapError, RunError};
use carnax_rpc::concern::{Concern, ListConcerns};
use carnax_test_support::{simulate, wait_until};

use crate::backup::{frequent_backup, keys, start};
use crate::cluster::TestCluster;
use crate::writer::Writer;

const RULE: &str = "rule \"tidy\" deletes objects";
/// Longer than the time between two checks.
const QUIET_PERIOD: Duration = Duration::from_mins(11);

async fn concern(cluster: &TestCluster) -> Option<Concern> {
    let concerns = cluster.call(ListConcerns {}).await.unwrap().concerns;
    concerns.into_iter().find(|concern| concern.kind == "lifecycle_rule")
}

#[test]
fn a_new_cluster_starts_only_after_the_rule_is_removed() {
    simulate(async {
        let mut cluster = TestCluster::new(1);
        cluster.store.set_harmful_rules(vec![RULE.to_owned()]);
        cluster.start_node(0);

        let error = cluster.ended(0).await;
        assert!(matches!(error, RunError::Bootstrap(BootstrapError::HarmfulRules(_))), "{error}");
        assert!(error.to_string().contains(&format!("{RULE}; remove the rule")), "{error}");
        assert_eq!(keys(&cluster, "").await, [""; 0]);

        cluster.store.set_harmful_rules(Vec::new());
        cluster.start_node(0);
        Writer::open(&cluster, "t").await.commit(&cluster).await;
    });
}

#[test]
fn a_later_rule_is_a_concern_from_the_next_append_until_it_is_removed() {
    for backup in [frequent_backup(), BackupSettings::off()] {
        simulate(async {
            let mut cluster = start(1, backup).await;
            cluster.store.set_harmful_rules(Vec::new());
            Writer::open(&cluster, "before").await;
            tokio::time::sleep(Duration::from_mins(1)).await;

            cluster.store.set_harmful_rules(vec![RULE.to_owned()]);
            tokio::time::sleep(QUIET_PERIOD).await;
            assert_eq!(concern(&cluster).await, None, "an idle cluster does not check");

            Writer::open(&cluster, "t").await.commit(&cluster).await;
            wait_until("the concern", async || concern(&cluster).await.is_some()).await;
            let sentence = concern(&cluster).await.unwrap().sentence(false, false);
            assert!(sentence.contains(&format!("{RULE}; remove the rule")), "{sentence}");

            // An existing cluster must start, because its records may need to be saved.
            cluster.stop_node(0).await;
            cluster.start_node(0);
            wait_until("the concern of the next leader", async || concern(&cluster).await.is_some()).await;

            cluster.store.set_harmful_rules(Vec::new());
            tokio::time::sleep(Duration::from_mins(2)).await;
            assert_eq!(concern(&cluster).await, None);
        });
    }
}
