//! Keys on a real server.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime};

use carnax::admin::{AlterTopic, EraseKeys};
use carnax::error::{ErrorCode, SideEffects};
use carnax::record::{Offset, PartitionIndex};
use carnax::topic::Key;
use carnax::{Record, RequestError, Topic};
use carnax_core::partitioner::partition_of;
use carnax_test_support::{finish, wait_for_records};
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt};
use http::Method;

use crate::dev::{Dev, forward};
use crate::server::{Received, Reply, Server, client, in_time};

const FIRST: PartitionIndex = PartitionIndex(0);
const SECOND: PartitionIndex = PartitionIndex(1);

async fn topic(dev: &Dev) -> Topic {
    let topic = dev.client().topic("t");
    in_time(topic.declare(1, &[])).await.unwrap();
    topic
}

async fn put(key: &Key, number: u32, since: Option<Offset>) -> Result<Offset, RequestError> {
    let append = Box::pin(key.append_if_unchanged([Record::json(&number).unwrap()], since));
    finish("a conditional append", append).await
}

async fn numbers(key: &Key) -> Vec<u32> {
    in_time(key.records().map_ok(|record| record.json::<u32>().unwrap()).try_collect()).await.unwrap()
}

async fn latest(key: &Key) -> Option<Offset> {
    in_time(key.latest()).await.unwrap().map(|record| record.offset)
}

#[track_caller]
fn assert_conflict(result: Result<Offset, RequestError>, actual: Option<Offset>) {
    let error = result.unwrap_err();
    assert!(error.is(ErrorCode::ConditionFailed) && error.side_effects() == SideEffects::None, "{error:?}");
    assert_eq!(error.actual(), actual.map(|offset| offset.to_string()).as_deref());
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn sixteen_writers_of_different_keys_in_one_partition_see_no_conflict() {
    let dev = Dev::start();
    let topic = topic(&dev).await;
    let write = async |writer: u8| {
        let key = topic.key([writer]);
        let first = put(&key, 1, None).await.unwrap();
        put(&key, 2, Some(first)).await.unwrap();
        assert_eq!(numbers(&key).await, [1, 2]);
    };
    join_all((0..16).map(write)).await;
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn racing_writers_of_one_key_lose_no_increment_although_responses_are_lost() {
    let dev = Dev::start();
    let topic = topic(&dev).await;
    let (url, appends) = (dev.url.clone(), AtomicU32::new(0));
    let proxy = Server::start(move |request: Received| {
        let is_lost =
            request.method == Method::POST && appends.fetch_add(1, Ordering::SeqCst).is_multiple_of(3);
        let forwarded = forward(url.clone(), request);
        async move {
            let reply = forwarded.await;
            if is_lost { Reply::Disconnect } else { reply }
        }
    })
    .await;
    let increment = async |_| {
        let key = carnax::Client::builder().endpoints([&proxy.url]).build().unwrap().topic("t").key("k");
        let mut done = 0;
        while done < 4 {
            let latest = in_time(key.latest()).await.unwrap();
            let count = latest.as_ref().map_or(0, |record| record.json().unwrap());
            match put(&key, count + 1, latest.map(|record| record.offset)).await {
                Ok(_) => done += 1,
                Err(error) => assert!(error.is(ErrorCode::ConditionFailed), "{error:?}"),
            }
        }
    };
    join_all((0..4).map(increment)).await;
    assert_eq!(numbers(&topic.key("k")).await, Vec::from_iter(1..=16));
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn after_unknown_outcomes_an_append_is_stored_once_and_reads_only_new_records() {
    let dev = Dev::start();
    let topic = topic(&dev).await;
    let first = put(&topic.key("k"), 1, None).await.unwrap();
    let (url, other, appends) = (dev.url.clone(), topic.clone(), Arc::new(AtomicU32::new(0)));
    // Another key overtakes the first attempt, and follows the second one. Both responses are lost once.
    let proxy = Server::start(move |request: Received| {
        let number = (request.method == Method::POST).then(|| appends.fetch_add(1, Ordering::SeqCst));
        let (forwarded, other) = (forward(url.clone(), request), other.clone());
        async move {
            match number {
                Some(0) => {}
                Some(2) => drop(forwarded.await),
                _ => return forwarded.await,
            }
            other.append([Record::new("x").with_key("other")]).await.unwrap();
            Reply::Disconnect
        }
    })
    .await;
    assert_eq!(put(&client(&proxy).topic("t").key("k"), 2, Some(first)).await.unwrap(), Offset(2));
    assert_eq!(numbers(&topic.key("k")).await, [1, 2]);
    let requests = proxy.received();
    let reads = requests.iter().filter(|request| request.path.ends_with("/records"));
    let reads: Vec<_> = reads.map(|read| (read.param("partition"), read.param("offset"))).collect();
    assert_eq!(reads, [(Some("0"), Some("0")), (Some("0"), Some("1"))]);
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn tombstones_count_as_records_and_removed_records_as_changes() {
    let dev = Dev::start();
    let (topic, admin) = (topic(&dev).await, dev.client().admin());
    let key = topic.key("k");
    let first = put(&key, 1, None).await.unwrap();
    let deleted =
        key.append_if_unchanged([Record::new("2"), Record::tombstone("k")], Some(first)).await.unwrap();
    assert_eq!((deleted, key.latest().await.unwrap().unwrap().value), (Offset(2), None));
    topic.append([Record::new("x").with_key("other")]).await.unwrap();
    for since in [None, Some(first), Some(Offset(3)), Some(Offset(99))] {
        assert_conflict(put(&key, 3, since).await, Some(deleted));
        assert_conflict(put(&topic.key("k"), 3, since).await, Some(deleted));
    }

    // The log start passes the record, and then also the position of the handle.
    admin.trim("t", FIRST, Offset(3)).await.unwrap();
    assert_conflict(put(&key, 3, Some(deleted)).await, None);
    topic.append([Record::new("x").with_key("other")]).await.unwrap();
    admin.trim("t", FIRST, Offset(5)).await.unwrap();
    let again = put(&key, 4, None).await.unwrap();

    // An erasure leaves a hole, as compaction does.
    admin.erase_keys("t", &EraseKeys::default().key("k")).await.unwrap();
    wait_for_records("the key is erased", async || latest(&key).await.is_none()).await;
    assert_conflict(put(&key, 5, Some(again)).await, None);
    assert_conflict(put(&topic.key("k"), 5, Some(again)).await, None);
    put(&key, 5, None).await.unwrap();
    assert_eq!(numbers(&key).await, [5]);
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn a_handle_fails_when_its_key_moves_or_its_topic_is_replaced() {
    let dev = Dev::start();
    let (topic, admin) = (topic(&dev).await, dev.client().admin());
    let key_in = |partition| [(0..=u8::MAX).find(|byte| partition_of(&[*byte], 2).0 == partition).unwrap()];
    let (stays, moves) = (key_in(0), key_in(1));
    let since = put(&topic.key(moves), 1, None).await.unwrap();

    // The partition is added between the read and the append of each key.
    let (url, altering) = (dev.url.clone(), admin.clone());
    let both = Arc::new((tokio::sync::Barrier::new(2), AtomicU32::new(0)));
    let proxy = Server::start(move |request: Received| {
        let (url, admin, both) = (url.clone(), altering.clone(), Arc::clone(&both));
        async move {
            if request.method == Method::POST && both.1.fetch_add(1, Ordering::SeqCst) < 2 {
                both.0.wait().await;
                admin.alter_topic("t", &AlterTopic::default().partitions(2)).await.unwrap();
            }
            forward(url, request).await
        }
    })
    .await;
    let proxied = client(&proxy).topic("t");
    let (staying, moving) = (proxied.key(stays), proxied.key(moves));
    let (stayed, moved) = tokio::join!(put(&staying, 1, None), put(&moving, 2, Some(since)));
    stayed.unwrap();
    for error in [moved.unwrap_err(), moving.latest().await.unwrap_err()] {
        assert!(error.is(ErrorCode::StaleRouting) && !error.retryable(), "{error:?}");
    }
    assert!(topic.key(moves).latest().await.unwrap_err().is(ErrorCode::StaleRouting));
    let old = moving.in_partition(FIRST);
    put(&old, 2, Some(since)).await.unwrap();
    assert_eq!(numbers(&old).await, [1, 2]);

    admin.delete_topic("t").await.unwrap();
    topic.declare(1, &[]).await.unwrap();
    assert!(put(&staying, 2, None).await.unwrap_err().is(ErrorCode::TopicRecreated));
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn an_append_fails_only_if_a_record_of_its_own_key_overtakes_it_elsewhere() {
    let dev = Dev::start();
    let topic = dev.client().topic("t");
    in_time(topic.declare(2, &[])).await.unwrap();
    let mut keys = (0..=u8::MAX).map(|byte| vec![byte]).filter(|key| partition_of(key, 2) == FIRST);
    let overtaken = keys.next().unwrap();
    let other = keys.next().unwrap();

    let url = dev.url.clone();
    let direct = topic.clone();
    let stray = Record::new("0").with_key(overtaken.clone()).to_partition(SECOND);
    let appends = Arc::new(AtomicU32::new(0));
    let proxy = Server::start(move |request: Received| {
        let url = url.clone();
        let direct = direct.clone();
        let stray = stray.clone();
        let appends = Arc::clone(&appends);
        async move {
            if request.method == Method::POST && appends.fetch_add(1, Ordering::SeqCst) < 2 {
                Box::pin(direct.append([stray])).await.unwrap();
            }
            forward(url, request).await
        }
    })
    .await;

    let proxied = client(&proxy).topic("t");
    let error = put(&proxied.key(&overtaken), 1, None).await.unwrap_err();
    assert!(error.is(ErrorCode::StaleRouting) && !error.retryable(), "{error:?}");
    assert_eq!(error.side_effects(), SideEffects::Possible);
    put(&proxied.key(&other), 1, None).await.unwrap();
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn a_tombstone_elsewhere_stops_a_key_whatever_its_timestamp_until_it_is_moved() {
    let dev = Dev::start();
    let topic = dev.client().topic("t");
    in_time(topic.declare(2, &[])).await.unwrap();
    let key = (0..=u8::MAX).map(|byte| vec![byte]).find(|key| partition_of(key, 2) == FIRST).unwrap();
    let tombstone = Record::tombstone(key.clone()).to_partition(SECOND);
    put(&topic.key(&key), 1, None).await.unwrap();

    let early = tombstone.clone().with_time(SystemTime::UNIX_EPOCH + Duration::from_secs(1_500_000_000));
    for record in [early, tombstone.with_header("carnax-moved-to", "0:1")] {
        topic.append([record]).await.unwrap();
        let error = in_time(topic.key(&key).latest()).await.unwrap_err();
        assert!(error.to_string().contains("carnax-moved-to=0:1;"), "{error}");
    }

    // A conditional append is not known to be newer, so only the header orders it.
    put(&topic.key(&key).in_partition(FIRST), 2, Some(Offset(0))).await.unwrap();
    assert_eq!(numbers(&topic.key(&key)).await, [1, 2]);
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn any_key_is_read_across_responses_and_followed_to_its_end() {
    let dev = Dev::start();
    let topic = topic(&dev).await;
    let bytes = vec![0xff; 4_096];
    let key = topic.key(&bytes);
    let first = put(&key, 1, None).await.unwrap();
    for _ in 0..6 {
        topic.append([Record::new(vec![0; 900_000]).with_key("other")]).await.unwrap();
    }
    assert_eq!(latest(&topic.key(&bytes)).await, Some(first));
    let second = put(&key, 2, Some(first)).await.unwrap();
    assert_eq!(numbers(&key).await, [1, 2]);
    assert_eq!(key.records_after(second).count().await, 0);
    put(&topic.key(""), 7, None).await.unwrap();
    assert_eq!(numbers(&topic.key("")).await, [7]);

    let mut followed = key.follow();
    for expected in [first, second] {
        assert_eq!(in_time(followed.try_next()).await.unwrap().unwrap().offset, expected);
    }
    let with_headers = Record::new("3").with_header(vec![0xfe], vec![0xfd]).with_header("end", "done");
    let appending = key.append_if_unchanged([with_headers, Record::new("4")], Some(second));
    let following = followed.take(2).try_collect::<Vec<_>>();
    let (rest, appended) = in_time(async { tokio::join!(following, appending) }).await;
    appended.unwrap();
    let rest = rest.unwrap();
    let mut consumer =
        dev.client().consumer("t").start(carnax::consumer::Start::Last(2)).build().await.unwrap();
    for record in &rest {
        assert_eq!(*record, in_time(consumer.try_next()).await.unwrap().unwrap());
    }
    assert_eq!(in_time(key.follow_after(second).take(2).try_collect::<Vec<_>>()).await.unwrap(), rest);
}
