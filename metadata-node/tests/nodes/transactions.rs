//! Goal: an open transaction outlasts its leader, and readers are woken by its commit.

use carnax_core::name::TransactionalId;
use carnax_core::offset::Offset;
use carnax_rpc::{
    BatchStamp, CommitExtendedSegments, DescribeTopic, EndTransaction, ListTransactions,
    OpenTransactionalProducer, TopicRef, UnitExtension, UnitTransaction,
};
use carnax_test_support::{finish, simulate};
use futures::StreamExt;

use crate::cluster::TestCluster;
use crate::feeds::watch_topic;
use crate::writer::{Writer, base_offset};

/// The stable offset and the end.
async fn bounds(cluster: &TestCluster) -> (u64, u64) {
    let topic = TopicRef { name: "t".parse().unwrap(), id: None };
    let described = cluster.call(DescribeTopic { topic, with_offsets: true }).await.unwrap();
    (described.offsets[0].high_watermark.0, described.ends[0].0)
}

#[test]
fn an_overdue_transaction_is_committed_at_the_next_leader() {
    simulate(async {
        let mut cluster = TestCluster::start(3).await;
        let mut writer = Writer::open(&cluster, "t").await;
        let id: TransactionalId = "sink".parse().unwrap();
        let open = OpenTransactionalProducer {
            id: id.clone(),
            timeout_millis: 1,
            pair: None,
            attempt: 1,
            token: None,
        };
        let pair = cluster.call(open).await.unwrap().status.pair;
        let mut commit = writer.next_commit();
        commit.segments[0].units[0].batch =
            Some(BatchStamp { producer: pair.producer, epoch: pair.epoch, sequence: 0 });
        let transaction = Some(UnitTransaction { id: id.clone(), adds: true });
        let extensions = vec![UnitExtension { transaction, ..UnitExtension::default() }];
        let committed = cluster.call(CommitExtendedSegments { commit, extensions }).await.unwrap();
        assert_eq!(base_offset(&committed), Offset(0));

        let first = cluster.leader().await;
        cluster.kill_node(first);
        assert_eq!(bounds(&cluster).await, (0, 10));
        let listed =
            cluster.call(ListTransactions { limit: 1, ..ListTransactions::default() }).await.unwrap();
        assert_eq!(listed.oldest.unwrap().id, id);
        let mut feed = watch_topic(&cluster, cluster.leader().await, writer.topic).await;
        cluster
            .call(EndTransaction { id, pair, commit: true, raises_epoch: true, transaction: None })
            .await
            .unwrap();
        let notice = finish("the next notice", feed.next()).await.unwrap();
        assert_eq!(notice.partitions[0].high_watermark, Offset(10));
        assert_eq!(bounds(&cluster).await, (10, 10));
    });
}
