//! Jobs that compete for a few once keys. Each dies, and is then sent back, cancelled or discarded. It must keep its id, and hold
//! its key exactly as long as the manual says.

mod check;

use std::cell::RefCell;

use carnax::Client;
use serde_json::{Value as Json, json};

use self::check::{Delivery, Ending, KeyUse, Observations};
use super::user::User;
use crate::clients::{KEEP_ALL, create_topic};
use crate::history::Recorder;
use crate::hosts::HostResult;
use crate::http::{Call, Failure};
use crate::scenario::RECOVERY_TIMEOUT;
use crate::world::{SplitMix, faults_end, now};

/// The queue and its topic.
const JOBS: &str = "keyed";
const LETTERS: &str = "keyed-dead";
const RESULTS: &str = "keyed-results";
const KEYS: u64 = 4;
/// Appends and lookups of each of two clients.
const REQUESTS: usize = 30;

type Seen = RefCell<Observations>;

pub(super) async fn run(client: Client, seed: u64, recorder: Recorder) -> HostResult {
    let mut seeds = SplitMix(seed);
    let [mut first, mut second, mut worker, mut operator] =
        [(); 4].map(|()| User::administrator(seeds.next()));
    set_up(&client, &mut operator).await;

    let seen = Seen::default();
    let working = async {
        loop {
            let _ = work(&mut worker, &seen).await;
            worker.idle(100).await;
        }
    };
    let operating = async {
        loop {
            let _ = operate(&mut operator, &seen, &recorder).await;
            operator.idle(600).await;
        }
    };
    let enqueuing = async {
        tokio::join!(use_keys(&mut first, "a", &seen), use_keys(&mut second, "b", &seen));
        wait_for_the_end(&mut first).await
    };
    tokio::select! {
        biased;
        ended = enqueuing => ended?,
        never = working => never,
        never = operating => never,
    }

    let results = operator.fetch_to_end(RESULTS, "text").await;
    let results: Vec<_> = results.iter().map(|result| text(&result["value"])).collect();
    for _ in 0..seen.into_inner().check(&results)? {
        recorder.count("once keys taken again");
    }
    Ok(())
}

async fn set_up(client: &Client, user: &mut User) {
    tokio::join!(
        create_topic(client, JOBS, 1, &[("retention.ms", "100")]),
        create_topic(client, LETTERS, 1, &KEEP_ALL),
        create_topic(client, RESULTS, 1, &KEEP_ALL)
    );
    let letters = if user.random.chance(700) { LETTERS } else { "" };
    let config =
        json!({"lease.ms": 1_000, "deliveries.max": 2, "backoff.ms": 100, "dead.letter.topic": letters});
    while user.put_queue(JOBS, &[JOBS], config.clone()).await.is_err() {
        user.idle(300).await;
    }
}

async fn use_keys(user: &mut User, name: &str, seen: &Seen) {
    for number in 0..REQUESTS {
        let (key, sent) = (user.random.below(KEYS), now());
        let result = match user.random.chance(700) {
            true => enqueue(user, key, format!("{name}{number}")).await,
            false => find(user, key).await.map(|holder| (holder, None)),
        };
        if let Ok((holder, stored)) = result {
            seen.borrow_mut().uses.push(KeyUse { key, request: sent..now(), holder, stored });
        }
        user.idle(400).await;
    }
}

/// Returns the job that holds the key, and the value if it was stored.
async fn enqueue(
    user: &mut User,
    key: u64,
    value: String,
) -> Result<(Option<String>, Option<String>), Failure> {
    let lifetime = if check::outlasts_its_job(key) { "" } else { "&once_ms=0" };
    let body = json!({"records": [{"topic": JOBS, "value": value}]});
    let call =
        Call::post(format!("/v1/append?once={key}{lifetime}"), &body).expect("JSON values can be encoded");
    let response = user.send(call.header("carnax-queue", JOBS)).await?;
    let result = &response["results"][0];
    let id = format!("{}-0-{}", text(&result["topic_id"]), result["base_offset"]);
    Ok((Some(id), (response["duplicate"] == false).then_some(value)))
}

async fn find(user: &mut User, key: u64) -> Result<Option<String>, Failure> {
    let found = user.send(Call::get(path(&format!("/messages?once={key}")))).await?;
    Ok(found["messages"].get(0).map(|message| text(&message["id"])))
}

/// Rejects each job at its first delivery, and some again.
async fn work(user: &mut User, seen: &Seen) -> Result<(), Failure> {
    let received = user.post(path("/receive"), &json!({"max": 2, "wait_ms": 500})).await?;
    for message in received["messages"].as_array().into_iter().flatten() {
        let (id, value, receipt) = (text(&message["id"]), text(&message["value"]), &message["receipt"]);
        let is_first = seen.borrow().deliveries.iter().all(|delivery| delivery.value != value);
        seen.borrow_mut().deliveries.push(Delivery { id: id.clone(), value });
        if is_first || user.random.chance(300) {
            user.post(path("/settle"), &json!({"reject": [receipt]})).await?;
            continue;
        }
        let (sent, result) = (now(), json!({"records": [{"topic": RESULTS, "value": id}], "ack": [receipt]}));
        let index = seen.borrow_mut().add_ending(Ending { id, is_success: true, sent, confirmed: None });
        user.post("/v1/append".to_owned(), &result).await?;
        seen.borrow_mut().endings[index].confirmed = Some(now());
    }
    Ok(())
}

/// Sends the dead jobs back. Some are discarded instead, or cancelled afterwards.
async fn operate(user: &mut User, seen: &Seen, recorder: &Recorder) -> Result<(), Failure> {
    let dead = user.send(Call::get(path("/messages?state=dead"))).await?;
    for message in dead["messages"].as_array().into_iter().flatten() {
        let (id, choice) = (text(&message["id"]), user.random.index(6));
        let body = json!({"ids": [id]});
        if choice > 0 && user.post(path("/redrive"), &body).await?["redriven"] != 0 {
            recorder.count("redrives with once keys");
        }
        if let Some(action) = ["/discard", "/cancel"].get(choice) {
            let index =
                seen.borrow_mut().add_ending(Ending { id, is_success: false, sent: now(), confirmed: None });
            if user.post(path(action), &body).await?["results"][0]["changed"] == true {
                seen.borrow_mut().endings[index].confirmed = Some(now());
            }
        }
    }
    Ok(())
}

async fn wait_for_the_end(user: &mut User) -> Result<(), &'static str> {
    let empty = json!({"waiting": 0, "scheduled": 0, "leased": 0, "dead": 0});
    while now() < faults_end() + RECOVERY_TIMEOUT {
        if user.send(Call::get(path(""))).await.is_ok_and(|queue| queue["counts"] == empty) {
            return Ok(());
        }
        user.idle(500).await;
    }
    Err("the jobs with once keys are not finished")
}

fn text(value: &Json) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn path(action: &str) -> String {
    format!("/v1/queues/{JOBS}{action}")
}
