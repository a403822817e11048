//! Goal: a poller deletes a message only after the segment commit of its record, extends its visibility until then, and
//! otherwise only receives.
//! Method: an in-memory queue that counts calls and loses deletions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use carnax_frontend::ingest::PollSettings;
use carnax_object_store::{FaultStore, MemoryStore};
use carnax_sqs::{
    Call, Failure, MemoryQueue, MessageQueue, OutgoingMessage, QueueError, QueueFuture, Queues, Receipt,
    Receive, ReceivedMessage, Sent,
};
use carnax_test_support::TestClock;
use futures::FutureExt;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::frontend::fake_metadata::FakeMetadata;
use crate::frontend::ingest::{FIFO, Ingester, create_topic_for_queues, start_with_topics};
use crate::frontend::support::{Frontend, start_with_queues, wait_until};

const GROUPS: [&str; 3] = ["AA", "UA", "DL"];
const TIMES: PollSettings = PollSettings {
    wait: Duration::from_secs(1),
    visibility: Duration::from_secs(1),
    extensions_max: 10,
    redelivery_delay: Duration::ZERO,
};

/// A queue that counts calls.
#[derive(Debug)]
struct CountingQueue {
    queue: MemoryQueue,
    /// The number of deletions that will still fail.
    lost_deletes: AtomicUsize,
    receives: AtomicUsize,
    deletes: AtomicUsize,
    extends: AtomicUsize,
}

impl MessageQueue for CountingQueue {
    fn name(&self) -> &str {
        self.queue.name()
    }

    fn send<'a>(&'a self, messages: &'a [OutgoingMessage]) -> QueueFuture<'a, Vec<Result<Sent, QueueError>>> {
        self.queue.send(messages)
    }

    fn receive(&self, request: Receive) -> QueueFuture<'_, Vec<ReceivedMessage>> {
        self.receives.fetch_add(1, Ordering::SeqCst);
        self.queue.receive(request)
    }

    fn delete<'a>(&'a self, receipts: &'a [Receipt]) -> QueueFuture<'a, Vec<Result<(), QueueError>>> {
        self.deletes.fetch_add(1, Ordering::SeqCst);
        let decrement = |left: usize| left.checked_sub(1);
        if self.lost_deletes.try_update(Ordering::SeqCst, Ordering::SeqCst, decrement).is_ok() {
            let failure = Failure::OutcomeUnknown { said: "lost".to_owned() };
            let lost = QueueError { queue: self.name().to_owned(), call: Call::Delete, failure };
            return std::future::ready(Err(lost)).boxed();
        }
        self.queue.delete(receipts)
    }

    fn extend<'a>(
        &'a self,
        extensions: &'a [(Receipt, Duration)],
    ) -> QueueFuture<'a, Vec<Result<(), QueueError>>> {
        self.extends.fetch_add(1, Ordering::SeqCst);
        self.queue.extend(extensions)
    }
}

fn counting_queue(lost_deletes: usize) -> Arc<CountingQueue> {
    let queue = MemoryQueue::new("flights.fifo", Arc::new(TestClock::new())).unwrap();
    let [receives, deletes, extends] = [(); 3].map(|()| AtomicUsize::new(0));
    Arc::new(CountingQueue {
        queue,
        lost_deletes: AtomicUsize::new(lost_deletes),
        receives,
        deletes,
        extends,
    })
}

async fn send(queue: &CountingQueue, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let message = OutgoingMessage {
            id: "m".to_owned(),
            body: number.to_string(),
            group: Some(GROUPS[number % 3].to_owned()),
            deduplication: Some(number.to_string()),
            ..OutgoingMessage::default()
        };
        carnax_sqs::send_one(queue, &message).await.unwrap();
    }
}

fn poll(ingester: &Ingester, queue: &Arc<CountingQueue>) -> (JoinHandle<()>, CancellationToken) {
    let ingest = ingester.ingest.clone();
    let queue = Arc::clone(queue);
    let stop = CancellationToken::new();
    let stopped = stop.clone();
    (tokio::spawn(async move { ingest.poll(FIFO, &*queue, TIMES, &stopped).await }), stop)
}

fn is_empty(queue: &CountingQueue) -> bool {
    let depth = queue.queue.depth();
    depth.visible + depth.in_flight == 0
}

async fn values(frontend: &Frontend) -> BTreeMap<String, Vec<usize>> {
    let mut values: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for partition in 0..2 {
        let path = format!("/v1/topics/t/partitions/{partition}/records?offset=0&max_records=10000");
        for record in frontend.get(&path).await.json()["records"].as_array().unwrap() {
            let text = |field: &str| record[field].as_str().unwrap().to_owned();
            values.entry(text("key")).or_default().push(text("value").parse().unwrap());
        }
    }
    values
}

fn expected(count: usize) -> BTreeMap<String, Vec<usize>> {
    let of = |group: usize| (GROUPS[group].to_owned(), (group..count).step_by(3).collect());
    (0..3).map(of).collect()
}

#[tokio::test(start_paused = true)]
async fn messages_are_appended_once_despite_failed_deletions_and_aborted_pollers() {
    let (frontend, ingester) = start_with_topics(2).await;
    let queue = counting_queue(3);
    send(&queue, 0..45).await;
    let (first, _stop) = poll(&ingester, &queue);
    wait_until("a deletion has failed", async || queue.lost_deletes.load(Ordering::SeqCst) < 3).await;
    first.abort();
    assert!(first.await.unwrap_err().is_cancelled());
    assert!(!is_empty(&queue), "appended messages are still in the queue");
    send(&queue, 45..60).await;
    let (second, stop) = poll(&ingester, &queue);
    wait_until("the queue is empty", async || is_empty(&queue)).await;
    stop.cancel();
    second.await.unwrap();
    assert_eq!(queue.lost_deletes.load(Ordering::SeqCst), 0);
    assert_eq!(values(&frontend).await, expected(60));
}

#[tokio::test(start_paused = true)]
async fn messages_stay_in_the_queue_while_there_is_no_metadata_quorum() {
    let (frontend, ingester) = start_with_topics(2).await;
    let queue = counting_queue(0);
    frontend.metadata.set_quorum_lost(true);
    send(&queue, 0..9).await;
    let (task, stop) = poll(&ingester, &queue);
    wait_until("the visibility timeout is extended", async || queue.extends.load(Ordering::SeqCst) > 0).await;
    wait_until("the messages are received again", async || queue.receives.load(Ordering::SeqCst) > 2).await;
    assert_eq!(queue.deletes.load(Ordering::SeqCst), 0);
    frontend.metadata.set_quorum_lost(false);
    wait_until("the queue is empty", async || is_empty(&queue)).await;
    stop.cancel();
    task.await.unwrap();
    assert_eq!(values(&frontend).await, expected(9));
}

#[tokio::test(start_paused = true)]
async fn a_poller_only_receives_from_an_empty_queue_and_stops_while_it_waits() {
    let (_frontend, ingester) = start_with_topics(1).await;
    let queue = counting_queue(0);
    let (task, stop) = poll(&ingester, &queue);
    wait_until("the poller receives again", async || queue.receives.load(Ordering::SeqCst) > 2).await;
    stop.cancel();
    task.await.unwrap();
    let others = queue.deletes.load(Ordering::SeqCst) + queue.extends.load(Ordering::SeqCst);
    assert_eq!(others, 0);
}

/// Opens a single queue.
#[derive(Debug)]
struct OneQueue {
    queue: Arc<CountingQueue>,
    /// The number of attempts that will still fail.
    failures: AtomicUsize,
}

impl Queues for OneQueue {
    fn open<'a>(&'a self, url: &'a str) -> QueueFuture<'a, Arc<dyn MessageQueue>> {
        assert_eq!(url, "https://sqs.eu-west-1.amazonaws.com/1/flights.fifo");
        let decrement = |left: usize| left.checked_sub(1);
        if self.failures.try_update(Ordering::SeqCst, Ordering::SeqCst, decrement).is_ok() {
            let failure = Failure::Unavailable { said: "no credentials yet".to_owned() };
            let error = QueueError { queue: url.to_owned(), call: Call::Open, failure };
            return std::future::ready(Err(error)).boxed();
        }
        let queue = Arc::clone(&self.queue) as Arc<dyn MessageQueue>;
        std::future::ready(Ok(queue)).boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_frontend_with_ingest_rules_polls_its_queues_until_it_stops() {
    let queue = counting_queue(0);
    send(&queue, 0..30).await;
    let store = Arc::new(FaultStore::new(MemoryStore::new()));
    let queues = OneQueue { queue: Arc::clone(&queue), failures: AtomicUsize::new(2) };
    let frontend = start_with_queues(FakeMetadata::start().await, store, queues, |settings| {
        let rules = r#"[{"queue": "arn:aws:sqs:eu-west-1:1:flights.fifo", "topic": "t"}]"#;
        settings.ingest = Some(rules.parse().unwrap());
    })
    .await;
    create_topic_for_queues(&frontend, "t", 2).await;
    wait_until("the queue is empty", async || is_empty(&queue)).await;
    assert_eq!(values(&frontend).await, expected(30));
    frontend.stop().await;
    let receives = queue.receives.load(Ordering::SeqCst);
    send(&queue, 30..31).await;
    assert!(!is_empty(&queue));
    assert_eq!(queue.receives.load(Ordering::SeqCst), receives, "a stopped frontend still polls");
}
