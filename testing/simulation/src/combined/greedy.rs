//! A greedy client, which takes what its quotas and the limits of the cluster allow, and a modest one beside it.

use std::error::Error;
use std::time::Duration;

use carnax::Client;
use carnax::admin::Quotas;
use carnax_core::error_code::ErrorCode;
use serde_json::json;
use tokio::time::timeout;

use super::user::{User, append};
use crate::clients::{KEEP_ALL, create_topic};
use crate::history::{Recorder, Wait};
use crate::hosts::HostResult;
use crate::http::{Call, Failure};
use crate::kafka::transaction::wide::WideProducers;
use crate::scenario::WAIT_MAX;
use crate::scenario::combined::{Combined, Limit};
use crate::scenario::pipeline::{COUNTED, ENTRIES};
use crate::world::{faults_end, now};

const TOPIC: &str = "greedy";
/// The topic and the queue of the modest client.
const MODEST: &str = "modest";
const GRANTS: [&str; 2] = ["read,write:topic/*", "group,alter:group/*"];
/// How long the greedy client may go on after the faults, before the modest one starts.
const FILL_MAX: Duration = Duration::from_secs(2);
const QUEUES: u64 = 3;
const PARTITIONS: u32 = 40;

pub(super) struct Greedy {
    user: User,
    modest: User,
    features: Combined,
    recorder: Recorder,
}

impl Greedy {
    /// Quotas are those of the token if there is one, and otherwise those of a topic.
    pub(super) async fn set_up(
        client: &Client,
        features: Combined,
        seed: u64,
        recorder: &Recorder,
    ) -> Result<Self, Box<dyn Error>> {
        let rate = features.has_quotas.then_some(2);
        let quotas = Quotas {
            produce_requests_per_second: rate,
            fetch_requests_per_second: rate,
            ..Quotas::default()
        };
        let bytes = if features.has_quotas && !features.has_tokens { "50" } else { "-1" };
        let config = [("quota.produce.bytes.per.second", bytes), ("quota.fetch.bytes.per.second", bytes)];
        let partitions = if matches!(features.limit, Some(Limit::Slices | Limit::KafkaProducers)) {
            PARTITIONS
        } else {
            1
        };
        let (user, modest, (), ()) = tokio::join!(
            User::create(client, &GRANTS, quotas, seed),
            User::create(client, &GRANTS, Quotas::default(), !seed),
            create_topic(client, TOPIC, partitions, &config),
            create_topic(client, MODEST, 1, &KEEP_ALL),
        );
        Ok(Self { user: user?, modest: modest?, features, recorder: recorder.clone() })
    }

    /// The greedy client runs until the modest one was served after the faults. It never returns what it has taken.
    pub(super) async fn run(self) -> HostResult {
        let Self { mut user, mut modest, features, recorder } = self;
        if let Some(limit) = features.limit {
            while now() < faults_end() {
                let filled = timeout(faults_end() + FILL_MAX - now(), fill(limit, &mut user)).await;
                if filled == Ok(true) {
                    recorder.count("limits reached");
                    break;
                }
                user.idle(500).await;
            }
        }
        tokio::select! {
            biased;
            () = serve(&mut modest, features.limit, &recorder) => {}
            () = exceed_quotas(&mut user, &recorder), if features.has_quotas => {}
        }
        Ok(())
    }
}

/// Asks for all of a limit. Returns whether it was reached.
async fn fill(limit: Limit, user: &mut User) -> bool {
    let (_, max) = limit.setting();
    let mut producers = WideProducers::new(TOPIC, PARTITIONS, user.token.clone(), user.random.next());
    let mut was_refused = false;
    match limit {
        // All records of the topic have one key. So a queue with `order=key` reads ahead as far as it may.
        Limit::UnfinishedMessages => {
            for number in 0..QUEUES {
                let queue = format!("greedy-{number}");
                let config =
                    json!({"order": if number == 1 { "none" } else { "key" }, "lease.ms": 3_600_000});
                if user.put_queue(&queue, &[COUNTED.topic], config).await.is_ok() {
                    for _ in 0..2 {
                        let _ = user.receive(&queue, max).await;
                    }
                    let described = user.send(Call::get(format!("/v1/queues/{queue}"))).await;
                    was_refused |= described.is_ok_and(|queue| queue["limited_by"] == "queue.unfinished.max");
                }
            }
        }
        Limit::IdempotencyKeys | Limit::HttpProducers => {
            for number in 0..=max {
                was_refused |= is_refused(&user.send(remembered_append(TOPIC, number, Some(limit))).await);
            }
        }
        // The slices of two transactions that write in turn cannot be merged.
        Limit::Slices => return producers.hold(2, 15).await,
        Limit::KafkaProducers => return producers.hold(max / u64::from(PARTITIONS) + 1, 1).await,
        Limit::TransactionalIds => return producers.hold(max + 1, 0).await,
    }
    was_refused
}

/// Never returns.
async fn exceed_quotas(user: &mut User, recorder: &Recorder) {
    let topic = if user.token.is_some() { ENTRIES[0].topic } else { TOPIC };
    for appends in [true, false].into_iter().cycle() {
        for _ in 0..6 {
            let result = if appends {
                user.append(TOPIC, 0).await.map(drop)
            } else {
                user.fetch(topic).await.map(drop)
            };
            if is_refused(&result) {
                recorder.count("requests over a quota");
            }
        }
        user.idle(1_500).await;
    }
}

/// An append of a new producer if the limit counts those, and otherwise one with a new idempotency key.
fn remembered_append(topic: &str, number: u64, limit: Option<Limit>) -> Call {
    let (call, name) = (append(topic, number), format!("{topic}-{number}"));
    if limit == Some(Limit::HttpProducers) {
        call.header("carnax-producer-id", name)
            .header("carnax-producer-epoch", 0)
            .header("carnax-sequence", 0)
    } else {
        call.header("idempotency-key", name)
    }
}

fn is_refused<T>(result: &Result<T, Failure>) -> bool {
    result.as_ref().is_err_and(|failure| failure.is(ErrorCode::TooManyRequests))
}

/// After the faults, appends a record, fetches it, receives it from a new queue, and commits a transaction.
async fn serve(user: &mut User, limit: Option<Limit>, recorder: &Recorder) {
    tokio::time::sleep(faults_end().saturating_sub(now())).await;
    let config = json!({"lease.ms": 1_000, "deliveries.max": 100});
    measure("append", user, recorder, async |user| {
        user.send(remembered_append(MODEST, 1, limit)).await.is_ok()
    })
    .await;
    measure("fetch", user, recorder, async |user| user.fetch(MODEST).await.is_ok_and(|it| it.contains(&1)))
        .await;
    measure("new queue", user, recorder, async |user| {
        user.put_queue(MODEST, &[MODEST], config.clone()).await.is_ok()
    })
    .await;
    measure("receive", user, recorder, async |user| user.receive(MODEST, 1).await.is_ok_and(|it| it == [1]))
        .await;
    let commit = async |user: &mut User| {
        WideProducers::new(MODEST, 1, user.token.clone(), user.random.next()).commit_one().await
    };
    measure("transaction", user, recorder, commit).await;
}

/// Repeats an operation until it succeeds or is overdue.
async fn measure(
    client: &'static str,
    user: &mut User,
    recorder: &Recorder,
    attempt: impl AsyncFn(&mut User) -> bool,
) {
    let from = now();
    while !attempt(user).await && now() <= from + WAIT_MAX {
        user.idle(500).await;
    }
    recorder.lock().combined.modest_waits.push(Wait { client, from, duration: now() - from });
}
