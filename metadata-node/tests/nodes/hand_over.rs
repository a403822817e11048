//! Goal: an unfit leader hands over to the fittest voter and no further, and each unfit node is a concern.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::object_key::BOOTSTRAP;
use carnax_object_store::{FaultStore, ObjectStore, Verb};
use carnax_rpc::AlterSettings;
use carnax_rpc::bucket::MarkBucket;
use carnax_rpc::concern::Kind;
use carnax_test_support::{simulate, wait_for_ok, wait_until};

use crate::backup::frequent_backup;
use crate::cluster::{TIMEOUT, TestCluster};
use crate::writer::Writer;

const WRITES: [Verb; 2] = [Verb::PutIfAbsent, Verb::CompareAndSwap];

type NodeStore = Arc<FaultStore<Arc<dyn ObjectStore>>>;

async fn start() -> (TestCluster, Vec<NodeStore>) {
    let mut cluster = TestCluster::new(3);
    cluster.backup = frequent_backup();
    let own_store = |_| Arc::new(FaultStore::new(Arc::clone(&cluster.store) as Arc<dyn ObjectStore>));
    let stores: Vec<NodeStore> = (0..3).map(own_store).collect();
    for (node, store) in cluster.nodes.iter_mut().zip(&stores) {
        node.store = Some(Arc::clone(store) as _);
    }
    cluster.start_all().await;
    (cluster, stores)
}

#[test]
fn a_frontend_gets_its_mark_from_the_only_node_that_has_the_store() {
    for denied in [&WRITES[..], &[Verb::Get]] {
        simulate(async move {
            let (cluster, stores) = start().await;
            let fit = (cluster.leader().await + 1) % 3;
            stores
                .iter()
                .enumerate()
                .filter(|(node, _)| *node != fit)
                .for_each(|(_, store)| store.deny(denied));

            wait_for_ok("a mark", async || cluster.call(MarkBucket { unless_at: None }).await).await;
            assert_eq!(cluster.leader().await, fit);
        });
    }
}

#[test]
fn leadership_stays_while_no_node_has_the_store() {
    simulate(async {
        let (cluster, stores) = start().await;
        let term = cluster.wait_for_voters(3).await.term;
        stores.iter().for_each(|store| store.deny(&WRITES));

        let mut attempts = tokio::time::interval(Duration::from_secs(1));
        for _ in 0..30 {
            attempts.tick().await;
            let leader = cluster.channel(cluster.leader().await);
            leader.call(MarkBucket { unless_at: None }, TIMEOUT).await.unwrap_err();
        }
        assert_eq!(cluster.wait_for_voters(3).await.term, term);
    });
}

/// From no fault to the worst one. A certificate needs real connections.
const FAULTS: [Option<Kind>; 4] = [None, Some(Kind::Clock), Some(Kind::ObjectStore), Some(Kind::DiskFull)];

#[test]
fn leadership_moves_only_to_a_lesser_fault() {
    for (own, of_others) in (1..FAULTS.len()).flat_map(|own| (0..FAULTS.len()).map(move |other| (own, other)))
    {
        simulate(async move {
            let (cluster, stores) = start().await;
            Writer::open(&cluster, "t").await.commit(&cluster).await;
            let leader = cluster.leader().await;
            let followers = [(leader + 1) % 3, (leader + 2) % 3];
            let faults = [(followers[0], of_others), (followers[1], FAULTS.len() - 1), (leader, own)];
            for (node, fault) in faults {
                match FAULTS[fault] {
                    Some(Kind::Clock) => {
                        cluster.set_clock_error(node, if node == leader { 60_000 } else { -60_000 })
                    }
                    Some(Kind::ObjectStore) => stores[node].deny(&WRITES),
                    Some(_) => cluster.set_free(node, 0),
                    None => {}
                }
                tokio::time::sleep(Duration::from_secs(2)).await;
            }

            let term = cluster.wait_for_voters(3).await.term;
            drop(cluster.channel(leader).call(MarkBucket { unless_at: None }, TIMEOUT).await);
            tokio::time::sleep(Duration::from_secs(20)).await;

            let expected = if of_others < own { followers[0] } else { leader };
            assert_eq!(cluster.leader().await, expected, "{:?} {:?}", FAULTS[own], FAULTS[of_others]);
            assert!(cluster.wait_for_voters(3).await.term <= term + 1);
            assert!(!cluster.concerns(FAULTS[own].unwrap()).await.is_empty());
        });
    }
}

#[test]
fn a_follower_without_the_store_is_a_concern_of_a_busy_cluster_until_it_has_it_again() {
    simulate(async {
        let (cluster, stores) = start().await;
        let mut writer = Writer::open(&cluster, "t").await;
        let follower = (cluster.leader().await + 1) % 3;
        stores[follower].deny(&WRITES);
        let entries = [("health.overdue.ms".to_owned(), Some("10000".to_owned()))].into();
        cluster.call(AlterSettings { entries }).await.unwrap();
        for _ in 0..15 {
            writer.commit(&cluster).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(cluster.concerns(Kind::ObjectStore).await.len(), 1);

        stores[follower].deny(&[]);
        wait_until("health", async || cluster.concerns(Kind::ObjectStore).await.is_empty()).await;
        tokio::time::sleep(Duration::from_secs(6)).await;
        let requests = stores[follower].calls_total();
        tokio::time::sleep(Duration::from_secs(15)).await;
        assert_eq!(stores[follower].calls_total(), requests, "an idle follower sends no request");
    });
}

#[test]
fn a_bootstrap_document_that_cannot_be_read_stops_no_mark() {
    simulate(async {
        let (cluster, _) = start().await;
        cluster.store.deny_in(BOOTSTRAP, &Verb::ALL);
        cluster.call(MarkBucket { unless_at: None }).await.unwrap();
    });
}
