//! Goal: a leader that alone has lost the object store hands over, and leadership stays while all nodes have lost it.

use std::sync::Arc;
use std::time::Duration;

use carnax_object_store::{FaultStore, ObjectStore, Verb};
use carnax_rpc::bucket::MarkBucket;
use carnax_test_support::{simulate, wait_for_ok};

use crate::cluster::{TIMEOUT, TestCluster};

const WRITES: [Verb; 2] = [Verb::PutIfAbsent, Verb::CompareAndSwap];

type NodeStore = Arc<FaultStore<Arc<dyn ObjectStore>>>;

async fn start() -> (TestCluster, Vec<NodeStore>) {
    let mut cluster = TestCluster::new(3);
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
