//! Rebalance listeners whose calls are interrupted, because the poll is dropped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use carnax::group::{GroupPartition, RebalanceListener};
use carnax::{GroupConsumer, Offset, Start};
use carnax_test_support::wait_until;
use futures::future::BoxFuture;

use crate::coordinator::Coordinator;
use crate::grouping::{SOON, member, offsets, partition, poll_until, serve};
use crate::server::in_time;

/// Counts its calls. The first one of each method never completes.
#[derive(Clone, Default)]
struct SlowListener {
    assigned: Arc<AtomicUsize>,
    lost: Arc<AtomicUsize>,
}

async fn count(calls: &AtomicUsize) {
    if calls.fetch_add(1, Ordering::SeqCst) == 0 {
        std::future::pending::<()>().await;
    }
}

impl RebalanceListener for SlowListener {
    /// Pauses the first partition, and sets the start of the second one.
    fn on_assigned<'a>(
        &'a mut self,
        consumer: &'a mut GroupConsumer,
        partitions: &'a [GroupPartition],
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            count(&self.assigned).await;
            consumer.pause(&partitions[..1]);
            consumer.seek(&partitions[1], Start::Offset(Offset(40))).await.unwrap();
        })
    }

    fn on_lost<'a>(
        &'a mut self,
        _: &'a mut GroupConsumer,
        partitions: &'a [GroupPartition],
    ) -> BoxFuture<'a, ()> {
        assert_eq!(partitions, [partition(0), partition(1)]);
        Box::pin(count(&self.lost))
    }
}

/// Drops a poll during the first call of a method.
async fn interrupt(consumer: &mut GroupConsumer, calls: &AtomicUsize) {
    tokio::select! {
        result = consumer.poll(7, Duration::from_secs(60)) => panic!("{result:?}"),
        () = wait_until("the listener is called", async || calls.load(Ordering::SeqCst) == 1) => {}
    }
}

#[tokio::test]
async fn the_next_poll_repeats_an_interrupted_call() {
    let coordinator = Coordinator::new(&[("flights", 2)]);
    (0..2).for_each(|partition| coordinator.fill("flights", partition, 50));
    let server = serve(&coordinator).await;
    let listener = SlowListener::default();
    let mut consumer = in_time(member(&server, "a").listener(listener.clone()).build()).await.unwrap();
    interrupt(&mut consumer, &listener.assigned).await;
    let read = poll_until(&mut consumer, |_, records| records.len() == 10).await;
    assert_eq!(offsets(&read), BTreeMap::from([(1, (40..50).collect())]));
    assert_eq!(consumer.paused(), [partition(0)]);
    assert!(in_time(consumer.poll(7, SOON)).await.unwrap().is_empty(), "the first partition is paused");
    assert_eq!(listener.assigned.load(Ordering::SeqCst), 2);

    coordinator.remove("a");
    interrupt(&mut consumer, &listener.lost).await;
    poll_until(&mut consumer, |_, records| records.len() == 10).await;
    assert_eq!(listener.lost.load(Ordering::SeqCst), 2);
}
