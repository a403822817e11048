//! Goal: a frontend is notified only of the partitions that it subscribes to, and only by a node that is current.
//! Method: compares the feeds of a topic and of one of its partitions; stops the other nodes of a cluster.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_rpc::{
    AlterTopic, FeedNotice, FrontendHealth, ReportFrontend, TopicRef, WatchPartitions, WatchedSubject,
};
use carnax_test_support::{finish, simulate};
use futures::{FutureExt as _, Stream, StreamExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::cluster::{TIMEOUT, TestCluster};
use crate::writer::Writer;

/// The number of segments that 30 frontends commit per second.
const SEGMENTS: u32 = 120;
const PARTITIONS: u32 = 2_000;
/// The number of partitions in each segment.
const GROWING: u32 = 20;

async fn next<T>(feed: &mut (impl Stream<Item = T> + Unpin)) -> T {
    finish("the next notice", feed.next()).await.unwrap()
}

/// The confirmed feed of a whole topic at a node.
pub(crate) async fn watch_topic(
    cluster: &TestCluster,
    node: usize,
    topic: TopicId,
) -> impl Stream<Item = FeedNotice> + Unpin + use<> {
    let add = vec![WatchedSubject { topic, partition: None }];
    let request = WatchPartitions { add, ..WatchPartitions::default() };
    let requests = futures::stream::iter([request]).chain(futures::stream::pending());
    let feed = cluster.channel(node).bidirectional::<WatchPartitions>(requests, TIMEOUT).await.unwrap();

    let mut feed = feed.map(Result::unwrap);
    assert!(next(&mut feed).await.is_answer(), "the subscription is confirmed");
    feed
}

#[test]
fn a_feed_reports_only_the_watched_partition() {
    simulate(async {
        let cluster = TestCluster::start(1).await;
        let mut writer = Writer::open(&cluster, "t").await;
        let topic = TopicRef { name: "t".parse().unwrap(), id: None };
        cluster
            .call(AlterTopic { topic, partitions: Some(PARTITIONS), config: Default::default() })
            .await
            .unwrap();

        let mut everything = watch_topic(&cluster, 0, writer.topic).await;
        let (changes, requests) = mpsc::channel(1);
        let requests = ReceiverStream::new(requests);
        let watched = cluster.channel(0).bidirectional::<WatchPartitions>(requests, TIMEOUT).await.unwrap();
        let mut watched = watched.map(Result::unwrap);
        let subject = WatchedSubject { topic: writer.topic, partition: Some(PartitionIndex(7)) };
        changes.send(WatchPartitions { add: vec![subject], ..WatchPartitions::default() }).await.unwrap();
        assert!(next(&mut watched).await.partitions.is_empty(), "the subscription is confirmed");

        for segment in 0..SEGMENTS {
            let partitions = (0..GROWING).map(|next| PartitionIndex((segment * GROWING + next) % PARTITIONS));
            writer.commit_to(&cluster, partitions).await;
        }
        let mut bytes_of_all = 0;
        let mut bytes_of_watched = 0;
        for _ in 0..SEGMENTS {
            let notice = next(&mut everything).await;
            assert_eq!(notice.partitions.len(), GROWING as usize);
            bytes_of_all += rmp_serde::to_vec_named(&notice).unwrap().len() + 5;
        }
        for high_watermark in [10, 20] {
            let notice = next(&mut watched).await;
            bytes_of_watched += rmp_serde::to_vec_named(&notice).unwrap().len() + 5;
            let [grown] = notice.partitions.as_slice() else { panic!("{notice:?}") };
            assert_eq!((grown.partition, grown.high_watermark), (PartitionIndex(7), Offset(high_watermark)));
        }

        assert!(bytes_of_watched * 500 < bytes_of_all, "{bytes_of_watched} of {bytes_of_all} bytes");

        changes.send(WatchPartitions { remove: vec![subject], ..WatchPartitions::default() }).await.unwrap();
        assert!(next(&mut watched).await.partitions.is_empty(), "no other partition was reported");
        drop(changes);
        assert_eq!(
            finish("the next notice", watched.next()).await,
            None,
            "the feed ends with the subscriptions"
        );
    });
}

#[test]
fn the_feed_of_a_follower_reports_a_commit_without_later_entries_or_heartbeats() {
    simulate(async {
        let cluster = TestCluster::start(3).await;
        let mut writer = Writer::open(&cluster, "t").await;
        let follower = (cluster.leader().await + 1) % 3;
        let mut feed = watch_topic(&cluster, follower, writer.topic).await;

        for _ in 0..10 {
            writer.commit(&cluster).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
            assert_eq!(feed.next().now_or_never().flatten().unwrap().partitions.len(), 1);
        }
    });
}

#[test]
fn a_follower_sends_tails_and_confirms_them_only_with_a_quorum() {
    simulate(async {
        let mut cluster = TestCluster::start(3).await;
        let mut writer = Writer::open(&cluster, "t").await;
        let follower = (cluster.leader().await + 1) % 3;
        let (sender, requests) = mpsc::channel(1);
        let requests = ReceiverStream::new(requests);
        let mut feed =
            cluster.channel(follower).bidirectional::<WatchPartitions>(requests, TIMEOUT).await.unwrap();

        let subject = WatchedSubject { topic: writer.topic, partition: Some(PartitionIndex(0)) };
        let confirmation = WatchPartitions { confirm: true, tails: true, ..WatchPartitions::default() };
        sender.send(WatchPartitions { add: vec![subject], ..confirmation.clone() }).await.unwrap();
        assert_eq!(next(&mut feed).await.unwrap().tails.updated[0].end_offset, Offset::ZERO);

        for _ in 0..20 {
            let base_offset = writer.commit(&cluster).await;
            sender.send(confirmation.clone()).await.unwrap();
            let mut received = Vec::new();
            loop {
                let notice = next(&mut feed).await.unwrap();
                let slices = notice.tails.updated.iter().flat_map(|update| &update.slices);
                received.extend(slices.map(|sent| sent.slice.base_offset));
                if notice.is_answer() {
                    break;
                }
            }
            assert_eq!(received, [base_offset], "each slice is sent once, at the latest with the answer");
        }

        (0..3).filter(|other| *other != follower).for_each(|other| cluster.kill_node(other));
        sender.send(confirmation).await.unwrap();
        while let Some(Ok(notice)) = finish("the end of the feed", feed.next()).await {
            assert!(!notice.is_answer(), "{notice:?}");
        }
    });
}

#[test]
fn an_isolated_node_ends_its_feeds_and_accepts_no_reports_of_frontends() {
    simulate(async {
        let mut cluster = TestCluster::start(3).await;
        let topic = Writer::open(&cluster, "t").await.topic;
        let report = |process| {
            let health = Some(FrontendHealth { works: true, serves_kafka: true });
            ReportFrontend { process, health, broker: None, outcomes: None }
        };
        cluster.call(report(1)).await.unwrap();
        assert_eq!(cluster.call(report(2)).await.unwrap().others_work, Some(true));

        let leader = cluster.leader().await;
        let node = cluster.channel(leader);
        let mut feed = watch_topic(&cluster, leader, topic).await;
        (0..3).filter(|other| *other != leader).for_each(|other| cluster.kill_node(other));
        assert_eq!(finish("the next notice", feed.next()).await, None);
        let refused = node.bidirectional::<WatchPartitions>(futures::stream::pending(), TIMEOUT).await;
        assert_eq!(refused.err().map(|error| error.code()), Some(ErrorCode::NoQuorum));
        assert_eq!(node.call(report(1), TIMEOUT).await.unwrap_err().code(), ErrorCode::NoQuorum);
    });
}
