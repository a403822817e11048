//! Goal: every kind of append can schedule records, and queues deliver, count and list them by their times.

use std::time::Duration;

use serde_json::{Value, json};

use super::{
    RECEIVE, counts, damage, delivered, describe, messages, put, receipts, receive, send, settle,
    start_with_queue,
};
use crate::frontend::fake_metadata::START;
use crate::frontend::support::{Frontend, Response};

const MINUTE: i64 = 60_000;

fn job(minutes: i64) -> Value {
    json!({"key": minutes.to_string(), "value": format!("job {minutes}."), "deliver_at": START + minutes * MINUTE})
}

async fn append(frontend: &Frontend, records: impl IntoIterator<Item = Value>) -> Response {
    frontend.post("/v1/topics/jobs/records", json!({"records": Vec::from_iter(records)})).await
}

fn wait(frontend: &Frontend, minutes: u64) {
    frontend.metadata.advance(Duration::from_secs(minutes * 60));
}

async fn list(frontend: &Frontend, state: &str) -> Vec<Value> {
    messages(&frontend.get(&format!("/v1/queues/work/messages?state={state}&max=1000")).await)
}

#[tokio::test(start_paused = true)]
async fn jobs_are_delivered_at_their_times_and_block_no_others() {
    for order in ["none", "key", "partition"] {
        let frontend = start_with_queue(json!({"order": order})).await;
        append(&frontend, (0..70).map(|index| job(1 + index * 37 % 70))).await.ok();
        send(&frontend, &["now"]).await;
        assert_eq!(
            (counts(&frontend).await, &describe(&frontend).await["scheduled"]),
            ([1, 0, 0, 0], &json!(70))
        );
        let mut received = receive(&frontend, 10).await;
        assert_eq!(delivered(&received), [("now", 1)]);
        for minute in 1..=70 {
            settle(&frontend, json!({"ack": receipts(&received)})).await;
            let requests = || (frontend.metadata.applied(), frontend.store.calls_total());
            let before = requests();
            assert!(receive(&frontend, 10).await.is_empty());
            assert_eq!(requests(), before);
            wait(&frontend, 1);
            received = receive(&frontend, 10).await;
            assert_eq!(delivered(&received), [(&*format!("job {minute}."), 1)], "{order}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn lists_are_exact_and_a_later_queue_has_its_own_schedule() {
    let frontend = start_with_queue(json!({})).await;
    append(&frontend, (1..=100).map(job)).await.ok();
    assert!(receive(&frontend, 1).await.is_empty());
    send(&frontend, &["now"]).await;
    append(&frontend, [job(200)]).await.ok();
    assert_eq!(list(&frontend, "waiting").await.len(), 1);
    wait(&frontend, 60);
    let scheduled = list(&frontend, "scheduled").await;
    assert_eq!((list(&frontend, "waiting").await.len(), scheduled.len()), (61, 41));
    assert_eq!(scheduled[0]["due_at"], START + 61 * MINUTE);

    put(&frontend, "later", json!({"topics": ["jobs"]})).await;
    for path in [RECEIVE, "/v1/queues/later/receive"] {
        let mut count = 0;
        for _ in 0..3 {
            count += messages(&frontend.post(path, json!({"max": 1000})).await).len();
        }
        assert_eq!(count, 61);
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_schedules_its_successor_with_its_acknowledgement() {
    let frontend = start_with_queue(json!({})).await;
    send(&frontend, &["first"]).await;
    let next = json!({"topic": "jobs", "value": "next", "deliver_at": "2023-11-14T22:14:20Z", "headers": {"carnax-deliver-at": "replaced"}});
    let body = json!({"records": [next], "ack": receipts(&receive(&frontend, 1).await)});
    frontend.post("/v1/append", body.clone()).await.ok();
    frontend.post("/v1/append", body).await.problem("lease_lost");
    assert!(receive(&frontend, 9).await.is_empty());
    wait(&frontend, 1);
    let received = receive(&frontend, 9).await;
    assert_eq!(delivered(&received), [("next", 1)]);
    assert_eq!(received[0]["headers"], json!([["carnax-deliver-at", (START + MINUTE).to_string()]]));
}

#[tokio::test(start_paused = true)]
async fn wrong_times_are_refused() {
    let frontend = start_with_queue(json!({})).await;
    send(&frontend, &["tells the frontend the log time"]).await;
    let too_late = (START + 367 * 24 * 60 * MINUTE).to_string();
    for time in
        [json!("soon"), json!("1.7e12"), json!(null), json!("5000"), json!("1700000000"), json!(too_late)]
    {
        append(&frontend, [job(1), json!({"value": "a", "headers": {"carnax-deliver-at": time}})])
            .await
            .problem("invalid_value");
    }
    append(&frontend, [job(365 * 24 * 60)]).await.ok();
    assert_eq!(describe(&frontend).await["scheduled"], 1);
    assert_eq!(frontend.get("/v1/topics/jobs").await.ok()["can_schedule"], true);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_record_delays_no_other_job_of_its_block() {
    let frontend = start_with_queue(json!({"lease.ms": 43_200_000})).await;
    for minutes in [1..34, 34..35, 35..41] {
        append(&frontend, minutes.map(job)).await.ok();
    }
    assert!(receive(&frontend, 1).await.is_empty());
    damage(&frontend, "job 34.").await;
    let other = frontend.start_another().await;
    wait(&frontend, 39);
    assert_eq!(receive(&other, 100).await.len() + receive(&other, 100).await.len(), 38);
    assert_eq!(describe(&other).await["scheduled"], 2);
}

#[tokio::test(start_paused = true)]
async fn urgent_jobs_get_the_response_before_a_scattered_backlog() {
    let frontend = start_with_queue(json!({})).await;
    frontend.create_topic("urgent", 1).await;
    put(&frontend, "work", json!({"topics": ["jobs", "urgent"], "config": {"priorities": "urgent"}}))
        .await
        .ok();
    let value = "x".repeat(1_000);
    // Each due job needs a read of its own, because slices with later jobs are between them.
    for index in 0..40 {
        let minutes = if index % 2 == 0 { 1 + index * 37 % 50 } else { 1_000 };
        let jobs = [minutes, 1_000, 1_000]
            .map(|minutes| json!({"value": value, "deliver_at": START + minutes * MINUTE}));
        append(&frontend, jobs).await.ok();
    }
    assert!(receive(&frontend, 1).await.is_empty());
    wait(&frontend, 60);
    for _ in 0..20 {
        frontend.append("urgent", &value).await.unwrap();
    }

    let mut topics = Vec::new();
    for _ in 0..5 {
        let received = messages(&frontend.post(RECEIVE, json!({"max": 100, "max_bytes": 50_000})).await);
        assert!(received.iter().all(|message| message["deliveries"] == 1));
        topics.extend(received.iter().map(|message| message["topic"].clone()));
    }
    assert_eq!(topics, [["urgent"; 20], ["jobs"; 20]].concat());
}

/// The ids and the minutes of the jobs on all pages, by time.
async fn soonest(frontend: &Frontend, count: usize) -> Vec<(i64, String)> {
    let (mut jobs, mut after) = (Vec::new(), String::new());
    loop {
        let path = format!("/v1/queues/work/messages?state=scheduled&max=1000&soonest={count}{after}");
        let page = frontend.get(&path).await.ok();
        for job in page["messages"].as_array().unwrap() {
            let minutes = (job["due_at"].as_i64().unwrap() - START) / MINUTE;
            jobs.push((minutes, job["id"].as_str().unwrap().to_owned()));
        }
        let Some(next) = page["next_after"].as_str() else { break };
        after = format!("&after={next}");
    }
    jobs.sort();
    jobs
}

#[tokio::test(start_paused = true)]
async fn the_soonest_jobs_are_found_without_listing_all() {
    let orders: [fn(i64) -> i64; 4] =
        [|index| 10 + index * 1_237 % 4_000, |index| 10 + index, |index| 4_010 - index, |_| 500];
    for minutes in orders {
        let frontend = start_with_queue(json!({})).await;
        for first in (0..4_000).step_by(500) {
            append(&frontend, (first..first + 500).map(|index| job(minutes(index)))).await.ok();
        }
        let mut expected: Vec<i64> = (0..4_000).map(minutes).collect();
        expected.sort_unstable();

        let first = soonest(&frontend, 2).await;
        frontend.post("/v1/queues/work/cancel", json!({"ids": [first[0].1]})).await.ok();
        let moved = json!({"ids": [first[1].1], "deliver_at": START + 5 * MINUTE});
        frontend.post("/v1/queues/work/reschedule", moved).await.ok();
        expected.splice(..2, [5]);

        // After the wait, all known times of some blocks have passed.
        for waited in [0, 200] {
            wait(&frontend, waited);
            expected.retain(|minutes| *minutes > i64::try_from(waited).unwrap());
            for count in [1, 50, 300] {
                let found: Vec<i64> = soonest(&frontend, count).await.into_iter().map(|job| job.0).collect();
                assert_eq!(found, expected[..found.len()]);
                assert!(found.len() >= count, "{} of {count}", found.len());
                assert!(waited > 0 || count > 50 || found.len() <= 1_024, "{} for {count}", found.len());
            }
        }
        for query in ["state=dead&soonest=1", "state=scheduled&soonest=0", "state=scheduled&soonest=1001"] {
            frontend.get(&format!("/v1/queues/work/messages?{query}")).await.problem("invalid_value");
        }
    }
}
