//! Queues: how fast workers drain one partition, and how soon a waiting worker has a new message.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use carnax::admin::PutQueue;
use carnax::queue::SettleResult;
use carnax::{Client, Queue, Record};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::results::{Goal, Results};
use super::small_appends::{STORE_LATENCY, VALUE_BYTES, create_topic, percentiles};
use crate::cluster::ProcessCluster;

const BATCH_MESSAGES: u32 = 100;
const BATCH_WORKERS: usize = 16;
const SINGLE_WORKERS: usize = 64;
/// Messages per second.
const BATCH_RATE_MIN: f64 = 50_000.0;
const SINGLE_RATE_MIN: f64 = 2_000.0;
const DELIVERY_MS_MAX: f64 = 15.0;
/// Messages for each round of the benchmark.
const BATCH_MESSAGES_PER_ROUND: u32 = 3_000;
const SINGLE_MESSAGES_PER_ROUND: u32 = 100;
/// Long enough for a worker to wait again.
const APPEND_PAUSE: Duration = Duration::from_millis(30);

pub(super) async fn measure(cluster: &ProcessCluster, rounds: u32, results: &mut Results) -> Result<()> {
    cluster.store()?.set_latency(STORE_LATENCY);
    let clients = [cluster.client(&[0])?, cluster.client(&[1])?];

    let messages = rounds.saturating_mul(BATCH_MESSAGES_PER_ROUND);
    fill(&clients[0], "batches", messages).await?;
    let rate = drain(&clients, "batches", messages, BATCH_WORKERS, in_batches).await?;
    let name = format!("queue, {BATCH_WORKERS} workers, batches of {BATCH_MESSAGES}");
    results.add(&name, "messages/s", rate, Goal::AtLeast(BATCH_RATE_MIN));

    let messages = rounds.saturating_mul(SINGLE_MESSAGES_PER_ROUND);
    fill(&clients[0], "single", messages).await?;
    let rate = drain(&clients, "single", messages, SINGLE_WORKERS, one_by_one).await?;
    let name = format!("queue, {SINGLE_WORKERS} workers, single messages");
    results.add(&name, "messages/s", rate, Goal::AtLeast(SINGLE_RATE_MIN));

    create_topic(cluster, "quorum").await?;
    let [p50, p99] = percentiles(delivery_times(&clients, "quorum", rounds).await?);
    let name = "queue, quorum, from the start of an append to a waiting worker";
    results.add(name, "p50, ms", p50, Goal::AtMost(DELIVERY_MS_MAX));
    results.add(name, "p99, ms", p99, Goal::None);
    Ok(())
}

/// Creates a topic with one partition and a queue of the same name, and appends with the defaults of a producer.
async fn fill(client: &Client, name: &str, messages: u32) -> Result<()> {
    client.admin().create_topic(name, 1, &[]).await?;
    client.admin().put_queue(name, &PutQueue::new([name])).await?;
    let producer = client.producer(name).build().await?;
    let record = Record::new("x".repeat(VALUE_BYTES));
    for _ in 0..messages {
        // `drain` notices a record that is not stored.
        drop(producer.send(record.clone()).await?);
    }
    producer.try_close().await?;
    Ok(())
}

/// Runs workers on both frontends until the queue is empty. Each returns its number of messages. Returns the messages
/// per second.
async fn drain<F: Future<Output = Result<u32>> + Send + 'static>(
    clients: &[Client; 2],
    name: &str,
    messages: u32,
    workers: usize,
    work: impl Fn(Queue) -> F,
) -> Result<f64> {
    let started = Instant::now();
    let mut workers: JoinSet<_> =
        clients.iter().cycle().take(workers).map(|client| work(client.queue(name))).collect();
    let mut received = 0;
    while let Some(count) = workers.join_next().await {
        received += count??;
    }
    let rate = f64::from(messages) / started.elapsed().as_secs_f64();
    ensure!(received == messages, "received {received} of {messages} messages");
    let queue = clients[0].admin().queue_details(name).await?.queue;
    ensure!(queue.backlog + queue.leased + queue.waiting == 0, "unfinished messages: {queue:?}");
    Ok(rate)
}

/// Each receive acknowledges the messages of the previous one.
async fn in_batches(queue: Queue) -> Result<u32> {
    let (mut count, mut receipts) = (0, Vec::<String>::new());
    loop {
        let messages = queue.receive().max(BATCH_MESSAGES).ack(receipts).send().await?.messages;
        if messages.is_empty() {
            return Ok(count);
        }
        count += u32::try_from(messages.len())?;
        receipts = messages.into_iter().map(|message| message.receipt).collect();
    }
}

/// Two requests for each message.
async fn one_by_one(queue: Queue) -> Result<u32> {
    let mut count = 0;
    while let Some(message) = queue.receive().send().await?.messages.pop() {
        let results = queue.settle().ack(message.receipt).send().await?.results;
        ensure!(results.iter().all(|ack| ack.result == SettleResult::Done), "{results:?}");
        count += 1;
    }
    Ok(count)
}

/// Appends single messages through one frontend while a worker waits at the other one.
async fn delivery_times(clients: &[Client; 2], topic: &str, messages: u32) -> Result<Vec<Duration>> {
    let [writer, worker] = clients;
    writer.admin().put_queue(topic, &PutQueue::new([topic])).await?;
    let queue = worker.queue(topic);
    let (mut times, mut receipts) = (Vec::new(), Vec::<String>::new());
    for _ in 0..messages {
        let receive = queue.receive().ack(std::mem::take(&mut receipts)).wait(Duration::from_secs(30));
        let receiving = async { anyhow::Ok((receive.send().await?.messages.pop(), Instant::now())) };
        let appending = async {
            tokio::time::sleep(APPEND_PAUSE).await;
            let started = Instant::now();
            writer.append().to(topic, Record::new("x".repeat(VALUE_BYTES))).send().await?;
            anyhow::Ok(started)
        };
        let ((message, received), started) = tokio::try_join!(receiving, appending)?;
        receipts.push(message.context("the worker got no message")?.receipt);
        times.push(received - started);
    }
    Ok(times)
}
