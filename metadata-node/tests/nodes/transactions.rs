//! Goal: an open transaction outlasts its leader, readers are woken by its commit, and frontends that know no transactions
//! prevent the feature level that has them.

use carnax_core::error_code::ErrorCode;
use carnax_core::name::TransactionalId;
use carnax_core::offset::Offset;
use carnax_rpc::released::{DescribeTopicEnds, ReportLoad};
use carnax_rpc::{
    AnnounceFrontend, BatchStamp, CommitExtendedSegments, EndTransaction, ListTransactions,
    OpenTransactionalProducer, TopicRef, UnitExtension, UnitTransaction, UpgradeCluster, WatchCommits,
};
use carnax_test_support::{finish, simulate};
use futures::StreamExt;

use crate::cluster::{TIMEOUT, TestCluster};
use crate::writer::{Writer, base_offset};

/// The stable offset and the end.
async fn bounds(cluster: &TestCluster) -> (u64, u64) {
    let topic = TopicRef { name: "t".parse().unwrap(), id: None };
    let described = cluster.call(DescribeTopicEnds { topic }).await.unwrap();
    (described.topic.offsets[0].high_watermark.0, described.ends[0].0)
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
        let node = cluster.channel(cluster.leader().await);
        let mut feed = node.stream(WatchCommits {}, TIMEOUT).await.unwrap().map(Result::unwrap);
        assert!(feed.next().await.unwrap().partitions.is_empty(), "the first notice has no partitions");
        cluster
            .call(EndTransaction { id, pair, commit: true, raises_epoch: true, transaction: None })
            .await
            .unwrap();
        let notice = finish("the next notice", feed.next()).await.unwrap();
        assert_eq!(notice.partitions[0].high_watermark, Offset(10));
        assert_eq!(bounds(&cluster).await, (10, 10));
    });
}

#[test]
fn an_older_kafka_frontend_prevents_level_12_and_is_not_listed_at_it() {
    simulate(async {
        let mut cluster = TestCluster::new(1);
        cluster.feature_level_max = Some(11);
        cluster.start_node(0);
        cluster.wait_for_voters(1).await;
        Writer::open(&cluster, "t").await;
        cluster.feature_level_max = None;
        cluster.stop_node(0).await;
        cluster.start_node(0);

        let frontend = |process, address: &str| AnnounceFrontend {
            process,
            address: address.to_owned(),
            zone: None,
            leaving: false,
        };
        let (old, new) =
            (frontend(1, "old:9092"), ReportLoad { frontend: frontend(2, "new:9092"), load: 0, ranks: None });
        let upgrade = UpgradeCluster { to: Some(12), dry_run: false };
        cluster.call(new.clone()).await.unwrap();
        assert_eq!(cluster.call(old.clone()).await.unwrap().frontends.len(), 2);
        let refused = cluster.call(upgrade.clone()).await.unwrap_err();
        assert_eq!(refused.code, ErrorCode::Conflict);
        assert!(refused.detail.contains("old:9092") && !refused.detail.contains("new:9092"), "{refused}");
        assert!(refused.detail.ends_with("retry in 6s if it has just stopped"), "{refused}");

        cluster.call(AnnounceFrontend { leaving: true, ..old.clone() }).await.unwrap();
        cluster.call(upgrade).await.unwrap();
        cluster.call(old).await.unwrap();
        let listed = cluster.call(new).await.unwrap().live.frontends;
        assert_eq!(listed.iter().map(|frontend| frontend.address.as_str()).collect::<Vec<_>>(), ["new:9092"]);
    });
}
