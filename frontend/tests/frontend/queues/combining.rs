//! Goal: the calls of workers that wait at the same time share a call to the leader, and each keeps its own result.
//! Method: the leader holds back one reply, so that the next calls pile up.

use std::collections::BTreeSet;

use futures::future::join_all;
use http::StatusCode;
use serde_json::json;

use super::{counts, receipts, receive, send, settle, with_queue};
use crate::frontend::support::{DEADLINE, Frontend, start_with, wait_until};

const WORKERS: usize = 20;

/// Starts a frontend whose calls wait for a reply that is held back.
async fn start() -> Frontend {
    with_queue(start_with(|settings| settings.calls.try_timeout = DEADLINE).await, json!({})).await
}

/// Twenty workers receive a message each, while another one settles in a queue that does not exist.
async fn work_together(frontend: &Frontend) {
    let values: Vec<String> = (0..=WORKERS).map(|number| number.to_string()).collect();
    send(frontend, &values.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let first = receive(frontend, 1).await;
    assert_eq!(frontend.metadata.combined_calls(), 0, "a lone worker makes a plain call");

    let held = frontend.metadata.hold_settlements().await;
    let others = async {
        wait_until("the settlement is applied", async || counts(frontend).await[1] == 0).await;
        let missing = frontend.post("/v1/queues/missing/settle", json!({"ack": receipts(&first)}));
        let release = async {
            wait_until("all calls wait", async || frontend.metric("requests").await == WORKERS as u64 + 3)
                .await;
            drop(held);
        };
        tokio::join!(join_all((0..WORKERS).map(|_| receive(frontend, 1))), missing, release)
    };
    let (settled, (received, missing, ())) =
        tokio::join!(settle(frontend, json!({"ack": receipts(&first)})), others);

    assert_eq!(settled, ["done"]);
    assert_eq!(missing.status, StatusCode::NOT_FOUND, "{missing:?}");
    let offsets: BTreeSet<_> =
        received.concat().iter().map(|message| message["offset"].as_u64().unwrap()).collect();
    assert!(offsets.into_iter().eq(1..=WORKERS as u64), "{received:?}");
}

#[tokio::test(start_paused = true)]
async fn waiting_workers_share_a_call_and_fail_alone() {
    let frontend = start().await;
    work_together(&frontend).await;
    // The last requests may still have been on their way to the queue of calls.
    let combined = frontend.metadata.combined_calls();
    assert!((1..=3).contains(&combined), "{combined} calls");
}
