//! Sixteen workers share the flights of one partition through a queue, while workers, frontends and the leader are killed.
//!
//! The workers are the example `work` of the SDK, which acknowledges each message in the append of its result. Every
//! hundredth message fails once, and five always fail. Each message must have one result or one dead letter.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use carnax::admin::{PutQueue, QueueResponse};
use carnax::queue::dead_letter_header;
use carnax::{Client, ConsumedRecord, Record, Start};
use serde::Deserialize;

use crate::binaries;
use crate::cluster::{Plan, ProcessCluster};
use crate::flights::{Flight, TOPIC};
use crate::random::Random;
use crate::report::Report;
use crate::setup::Settings;
use crate::traffic;
use crate::wait::{self, PATIENCE};

const QUEUE: &str = "work";
const RESULTS: &str = "results";
const DEAD: &str = "dead";
const WORKERS: usize = 16;
const FAIL_EVERY: usize = 100;
const POISON_MESSAGES: usize = 5;
const POISON: &str = "not a flight";
const DELIVERIES_MAX: &str = "3";
const LEASE_MS: &str = "3000";
/// Each part of the flights has the kill of a worker, and that of a frontend or of the leader.
const PART_FLIGHTS: usize = 2_500;

#[derive(Debug, Deserialize)]
struct WorkResult {
    offset: usize,
    carrier: String,
    deliveries: u32,
}

pub(super) async fn run(settings: &Settings) -> Result<Report> {
    let mut report = Report::new("queue");
    let messages = messages(settings);
    let mut cluster = ProcessCluster::start(&Plan::new(&settings.binaries)).await?;
    let client = cluster.client(&[0, 1])?;
    for topic in [TOPIC, RESULTS, DEAD] {
        client.admin().create_topic(topic, 1, &[]).await.context("failed to create a topic")?;
    }
    let queue = PutQueue::new([TOPIC])
        .set("deliveries.max", DELIVERIES_MAX)
        .set("lease.ms", LEASE_MS)
        .set("backoff.ms", "500")
        .set("dead.letter.topic", DEAD);
    client.admin().put_queue(QUEUE, &queue).await.context("failed to create the queue")?;
    start_workers(&mut cluster)?;

    let started = Instant::now();
    let mut random = Random::new(settings.seed);
    let parts = messages.chunks(PART_FLIGHTS.min(messages.len().div_ceil(2)));
    let kills = parts.len();
    for (number, part) in parts.enumerate() {
        let leader = cluster.leader().await?;
        let record = |flight: &Flight| Record::new(flight.value.clone()).with_key(flight.key.clone());
        let append = part.iter().fold(client.append(), |append, flight| append.to(TOPIC, record(flight)));
        append.send().await.context("failed to append flights")?;
        wait_for(&client, "half of the part is delivered", |queue| queue.backlog <= part.len() as u64 / 2)
            .await?;
        cluster.others[random.below(WORKERS)].kill()?;
        match number % 2 {
            0 => cluster.frontends[random.below(2)].process.kill()?,
            _ => cluster.nodes[leader].process.kill()?,
        }
        tokio::time::sleep(random.millis(50..1_500)).await;
        cluster.start_all().await.context("a killed process does not recover")?;
    }
    let unfinished = |queue: &QueueResponse| queue.backlog + queue.leased + queue.waiting + queue.dead;
    wait_for(&client, "all messages are finished", |queue| unfinished(queue) == 0).await?;
    report.add(format!(
        "{} messages in {:.0} s; killed while {WORKERS} workers were running: workers {kills}, frontends {}, leaders {}",
        messages.len(),
        started.elapsed().as_secs_f64(),
        kills.div_ceil(2),
        kills / 2,
    ));

    let results: Vec<WorkResult> = traffic::read_json(&client, RESULTS).await?;
    let letters = read_dead_letters(&client).await?;
    check(&messages, &results, &letters)?;
    let totals = client.admin().queue_details(QUEUE).await?.queue.totals;
    let stored = (results.len() as u64, letters.len() as u64);
    ensure!((totals.acknowledged, totals.dead_lettered) == stored, "{totals:?}, but stored {stored:?}");
    let repeated = results.iter().filter(|result| result.deliveries > 1).count();
    report.add(format!(
        "each message has one result or one dead letter: {} results, {repeated} of them after more than one delivery, and {} \
         dead letters",
        results.len(),
        letters.len(),
    ));
    cluster.end()?;
    Ok(report)
}

/// The flights with the poison messages between them, by offset.
fn messages(settings: &Settings) -> Vec<Flight> {
    let mut messages: Vec<Flight> =
        settings.flights.0.iter().cycle().take(settings.rounds).cloned().collect();
    for number in 0..POISON_MESSAGES {
        let poison = Flight { key: "poison".into(), value: POISON.into() };
        messages.insert(messages.len() * (2 * number + 1) / (2 * POISON_MESSAGES), poison);
    }
    messages
}

fn start_workers(cluster: &mut ProcessCluster) -> Result<()> {
    let program = binaries::example("work")?;
    for worker in 0..WORKERS {
        let mut endpoints: Vec<String> =
            cluster.frontends.iter().map(|frontend| format!("http://{}", frontend.address)).collect();
        endpoints.rotate_left(worker % 2);
        let flags = [
            ("--endpoint", endpoints.join(",")),
            ("--queue", QUEUE.to_owned()),
            ("--to", RESULTS.to_owned()),
            ("--fail-every", FAIL_EVERY.to_string()),
        ];
        cluster.start_other(&format!("worker-{worker}"), &program, &flags)?;
    }
    Ok(())
}

async fn wait_for(client: &Client, condition: &str, holds: impl Fn(&QueueResponse) -> bool) -> Result<()> {
    wait::for_records(condition, async || {
        Ok(holds(&client.admin().queue_details(QUEUE).await?.queue).then_some(()))
    })
    .await
}

async fn read_dead_letters(client: &Client) -> Result<Vec<ConsumedRecord>> {
    let partitions = client.admin().topic_details(DEAD).await?.partition_offsets;
    let expected: u64 = partitions.iter().map(|details| details.bounds.high_watermark.0).sum();
    let mut consumer = client.consumer(DEAD).start(Start::Earliest).build().await?;
    let mut letters = Vec::new();
    while (letters.len() as u64) < expected {
        let records = consumer.poll(1_000, PATIENCE).await?;
        ensure!(!records.is_empty(), "read {} of {expected} dead letters", letters.len());
        letters.extend(records);
    }
    Ok(letters)
}

/// A flight can be a dead letter, too, if kills have used up its deliveries.
fn check(messages: &[Flight], results: &[WorkResult], letters: &[ConsumedRecord]) -> Result<()> {
    let message = |offset: usize| messages.get(offset).with_context(|| format!("unknown message {offset}"));
    let mut outcomes: BTreeMap<usize, Vec<&str>> =
        (0..messages.len()).map(|offset| (offset, Vec::new())).collect();
    for result in results {
        let flight = message(result.offset)?;
        ensure!(flight.value != POISON && flight.key == result.carrier, "wrong {result:?} for {flight:?}");
        ensure!(
            result.deliveries > 1 || !result.offset.is_multiple_of(FAIL_EVERY),
            "no failure before {result:?}"
        );
        outcomes.entry(result.offset).or_default().push("result");
    }
    for letter in letters {
        let offset: usize = header(letter, dead_letter_header::OFFSET)?.parse()?;
        let Flight { key, value } = message(offset)?;
        let is_copy = letter.key.as_ref() == Some(key) && letter.value.as_ref() == Some(value);
        ensure!(is_copy, "dead letter differs from message {offset}: {letter:?}");
        let deliveries = header(letter, dead_letter_header::DELIVERIES)?;
        ensure!(deliveries == DELIVERIES_MAX, "message {offset} is dead after {deliveries} deliveries");
        outcomes.entry(offset).or_default().push("dead letter");
    }
    outcomes.retain(|_, outcomes| outcomes.len() != 1);
    let first: Vec<_> = outcomes.iter().take(10).collect();
    ensure!(first.is_empty(), "{} messages without exactly one outcome, such as {first:?}", outcomes.len());
    Ok(())
}

fn header<'a>(letter: &'a ConsumedRecord, name: &str) -> Result<&'a str> {
    let value =
        letter.headers.iter().find(|header| header.key == name).and_then(|header| header.value.as_deref());
    Ok(std::str::from_utf8(value.with_context(|| format!("dead letter without {name}"))?)?)
}
