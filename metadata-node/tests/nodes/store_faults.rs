//! Goal: a store that changes after the first day becomes a concern with its cause, and the cluster does what is still possible.
//! Method: clusters in simulated time, on a store that refuses some operations.

use std::time::Duration;

use carnax_core::id::{Incarnation, PartitionIndex};
use carnax_core::offset::Offset;
use carnax_object_store::{CHECK_FOLDER, FailureCause, GetRange, ObjectStore, Verb};
use carnax_rpc::bucket::{MARKS, MarkBucket, Marks};
use carnax_rpc::concern::ListConcerns;
use carnax_rpc::{AlterSettings, FindDead, TopicRef, TrimPartition};
use carnax_test_support::{simulate, wait_until};
use tokio::time::sleep;

use crate::backup::{frequent_backup, keys, start, wait_archived};
use crate::cluster::TestCluster;
use crate::writer::Writer;

const MINUTE: Duration = Duration::from_mins(1);

async fn has_concern(cluster: &TestCluster, cause: FailureCause) -> bool {
    let concerns = cluster.call(ListConcerns {}).await.unwrap().concerns;
    concerns
        .iter()
        .any(|concern| concern.problem.ends_with(&cause.to_string()) && concern.remedy == cause.remedy())
}

#[test]
fn a_new_leader_checks_its_store_and_is_silent_once_that_passes() {
    simulate(async {
        let cause = FailureCause::BrokenConditions;
        let mut cluster = start(1, frequent_backup()).await;
        sleep(MINUTE).await;

        cluster.store.refuse(&[Verb::CompareAndSwap], cause);
        cluster.stop_node(0).await;
        cluster.start_node(0);
        wait_until("the concern", async || has_concern(&cluster, cause).await).await;

        cluster.store.refuse(&[], cause);
        wait_until("the end of the concern", async || !has_concern(&cluster, cause).await).await;
        assert_eq!(keys(&cluster, CHECK_FOLDER).await, [""; 0]);

        let requests = cluster.store.calls_total();
        sleep(2 * MINUTE).await;
        assert_eq!(cluster.store.calls_total(), requests);
    });
}

#[test]
fn a_mark_that_cannot_be_swapped_names_the_cause_and_keeps_the_earlier_ones() {
    simulate(async {
        let cause = FailureCause::BrokenConditions;
        let cluster = start(1, frequent_backup()).await;
        sleep(MINUTE).await;
        cluster.store.refuse(&[Verb::CompareAndSwap], cause);
        let node = cluster.channel(0);

        let first = node.call(MarkBucket { unless_at: None }, MINUTE).await.unwrap().mark.unwrap();
        let refusal = node.call(MarkBucket { unless_at: None }, MINUTE).await.unwrap_err();
        assert_eq!(FailureCause::find_in(&refusal.to_string()), Some(cause), "{refusal}");

        let (bytes, _) = cluster.store.get(MARKS, GetRange::WholeUpTo(u64::MAX)).await.unwrap();
        assert_eq!(serde_json::from_slice::<Marks>(&bytes).unwrap().marks, [first]);
        assert!(has_concern(&cluster, cause).await);
    });
}

#[test]
fn a_full_store_gives_up_trimmed_objects_except_those_that_the_backup_does_not_know() {
    simulate(async {
        let mut cluster = start(1, frequent_backup()).await;
        let entries = [("delete.grace.ms".to_owned(), Some("1000".to_owned()))].into();
        cluster.call(AlterSettings { entries }).await.unwrap();
        let mut writer = Writer::open(&cluster, "t").await;
        writer.commit(&cluster).await;
        let archived = writer.last_segment();
        wait_archived(&cluster, Incarnation(1)).await;

        // Any other failure of the backup frees nothing.
        cluster.store.deny(&[Verb::PutIfAbsent]);
        writer.commit(&cluster).await;
        let topic = TopicRef { name: "t".parse().unwrap(), id: None };
        cluster
            .call(TrimPartition { topic, partition: PartitionIndex(0), before: Offset(20) })
            .await
            .unwrap();
        sleep(MINUTE).await;
        assert_eq!(cluster.call(FindDead { limit: 10 }).await.unwrap().objects, []);

        cluster.store.deny(&[]);
        cluster.store.refuse(&[Verb::PutIfAbsent, Verb::CompareAndSwap], FailureCause::Full);
        for _ in 0..2 {
            sleep(MINUTE).await;
            let dead = cluster.call(FindDead { limit: 10 }).await.unwrap().objects;
            assert_eq!(Vec::from_iter(dead.iter().map(|object| object.key.segment)), [archived]);
            assert!(has_concern(&cluster, FailureCause::Full).await);

            cluster.stop_node(0).await;
            cluster.start_node(0);
        }

        cluster.store.refuse(&[], FailureCause::Full);
        sleep(MINUTE).await;
        assert_eq!(cluster.call(FindDead { limit: 10 }).await.unwrap().objects.len(), 2);
        assert!(!has_concern(&cluster, FailureCause::Full).await);
    });
}
