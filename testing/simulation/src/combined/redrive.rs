//! Jobs that fail, die and are sent back, on a topic with a short retention. Each must get exactly one result.

use carnax::Client;
use carnax_core::error_code::ErrorCode;
use serde_json::{Value as Json, json};

use super::user::User;
use crate::clients::{KEEP_ALL, create_topic};
use crate::history::Recorder;
use crate::hosts::HostResult;
use crate::http::{Call, Failure};
use crate::scenario::RECOVERY_TIMEOUT;
use crate::world::{faults_end, now};

/// The queue and its topic.
const JOBS: &str = "failing";
const LETTERS: &str = "failing-dead";
const RESULTS: &str = "failing-results";
const COUNT: u64 = 8;

pub(super) async fn run(client: Client, seed: u64, recorder: Recorder) -> HostResult {
    let (mut worker, mut operator) = (User::administrator(seed), User::administrator(!seed));
    set_up(&client, &mut operator).await;
    let working = async {
        // Some jobs die even if the faults have ended during the setup.
        let mut rounds = 0;
        loop {
            rounds += 1;
            let _ = work(&mut worker, rounds < 4 || now() < faults_end()).await;
            worker.idle(100).await;
        }
    };
    let operating = async {
        while now() < faults_end() + RECOVERY_TIMEOUT {
            if let Ok(Some(results)) = operate(&mut operator, &recorder).await {
                return Ok(results);
            }
            operator.idle(300).await;
        }
        Err("the failing jobs are not finished")
    };
    let mut results = tokio::select! {
        biased;
        results = operating => results?,
        never = working => never,
    };
    results.sort_unstable();
    if results.iter().copied().eq(0..COUNT) {
        Ok(())
    } else {
        Err(format!("{COUNT} failing jobs have the results {results:?}").into())
    }
}

async fn set_up(client: &Client, user: &mut User) {
    tokio::join!(
        create_topic(client, JOBS, 1, &[("retention.ms", "100")]),
        create_topic(client, LETTERS, 1, &KEEP_ALL),
        create_topic(client, RESULTS, 1, &KEEP_ALL)
    );
    let (letters, order) =
        (["", LETTERS][user.random.index(2)], ["none", "partition", "key"][user.random.index(3)]);
    let config = json!({"lease.ms": 1_000, "deliveries.max": 2, "backoff.ms": 100, "dead.letter.topic": letters, "order": order});
    while user.put_queue(JOBS, &[JOBS], config.clone()).await.is_err() {
        user.idle(300).await;
    }
    let records: Json = (0..COUNT)
        .map(|job| json!({"topic": JOBS, "key": (job % 4).to_string(), "value": job.to_string()}))
        .collect();
    let append = json!({"records": records, "conditions": [{"topic": JOBS, "partition": 0, "expected_next_offset": 0}]});
    while user
        .post("/v1/append".to_owned(), &append)
        .await
        .is_err_and(|failure| !failure.is(ErrorCode::ConditionFailed))
    {
        user.idle(300).await;
    }
}

async fn work(user: &mut User, fails: bool) -> Result<(), Failure> {
    let received = user.post(path("/receive"), &json!({"max": 3, "wait_ms": 500})).await?;
    for message in items(&received["messages"]) {
        let receipt = &message["receipt"];
        let (path, body) = match user.random.below(5) {
            0 if fails => (path("/settle"), json!({"postpone": [{"receipt": receipt, "delay_ms": 200}]})),
            1 if fails => (path("/settle"), json!({"release": [{"receipt": receipt, "error": "failed"}]})),
            2 | 3 if fails => (path("/settle"), json!({"reject": [{"receipt": receipt, "error": "wrong"}]})),
            _ => (
                "/v1/append".to_owned(),
                json!({"records": [{"topic": RESULTS, "value": message["value"]}], "ack": [receipt]}),
            ),
        };
        user.post(path, &body).await?;
    }
    Ok(())
}

/// Pauses or resumes the queue, and sends dead jobs back. Returns the results once no job is left.
async fn operate(user: &mut User, recorder: &Recorder) -> Result<Option<Vec<u64>>, Failure> {
    let action = if now() < faults_end() && user.random.chance(200) { "/pause" } else { "/resume" };
    let before = user.post(path(action), &json!({})).await?;
    let dead = user.send(Call::get(path("/messages?state=dead"))).await?;
    if let Some(last) = items(&dead["messages"]).last() {
        let body = if user.random.chance(500) { json!({"messages": [last]}) } else { json!({"all": true}) };
        if user.post(path("/redrive"), &body).await?["redriven"] != 0 {
            recorder.count("redrives");
        }
        return Ok(None);
    }
    // A redrive without a response can take effect between these requests.
    let is_empty = ["backlog", "leased", "waiting", "dead", "kept"].iter().all(|count| before[count] == 0);
    if !is_empty || user.send(Call::get(path(""))).await? != before {
        return Ok(None);
    }
    let (mut results, mut offset) = (Vec::new(), json!(0));
    loop {
        let path = format!("/v1/topics/{RESULTS}/partitions/0/records?offset={offset}");
        let page = user.send(Call::get(path)).await?;
        results.extend(
            items(&page["records"]).filter_map(|record| record["value"].as_str()?.parse::<u64>().ok()),
        );
        if page["caught_up"] == true {
            return Ok(Some(results));
        }
        offset = page["next_offset"].clone();
    }
}

fn items(array: &Json) -> impl Iterator<Item = &Json> {
    array.as_array().into_iter().flatten()
}

fn path(action: &str) -> String {
    format!("/v1/queues/{JOBS}{action}")
}
