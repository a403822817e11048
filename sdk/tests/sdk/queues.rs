//! Queues: the requests of the administration and of workers, and what `work` does with each result of its handler.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use carnax::admin::PutQueue;
use carnax::client::RetrySettings;
use carnax::queue::Outcome;
use carnax::{Client, ErrorCode, ReceivedMessage, Record, RequestError, WorkOptions};
use carnax_core::http::{ReceiveRequest, read_envelope_with_ack};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::log::Log;
use crate::server::{Received, Reply, Server, client, client_builder, in_time};

#[derive(Debug, Deserialize)]
struct Settlement {
    ack: Vec<String>,
    renew: Vec<String>,
    release: Vec<Release>,
    reject: Vec<Value>,
    lease_ms: Option<u64>,
}

#[derive(Debug, Deserialize)]
struct Release {
    receipt: String,
    #[serde(alias = "default_delay_ms")]
    delay_ms: u64,
}

#[derive(Debug, Default)]
struct State {
    /// The receipts and delivery counts of the messages that no worker has.
    messages: VecDeque<(&'static str, u32)>,
    receives: Vec<ReceiveRequest>,
    settlements: Vec<Settlement>,
    /// The responses to the next receives.
    errors: VecDeque<ErrorCode>,
    /// Whether a receive without messages returns.
    ends_polls: bool,
    /// The receipts of the messages whose handlers have started.
    started: Vec<String>,
}

impl State {
    fn acknowledged(&self) -> Vec<&str> {
        let in_receives = self.receives.iter().flat_map(|receive| &receive.ack);
        in_receives
            .chain(self.settlements.iter().flat_map(|settle| &settle.ack))
            .map(String::as_str)
            .collect()
    }
}

/// A queue `q` with leases of one second.
struct Fixture {
    state: watch::Sender<State>,
    client: Client,
    stop: CancellationToken,
    server: Server,
}

impl Fixture {
    async fn start(order: &'static str, messages: &[(&'static str, u32)]) -> Self {
        let state =
            watch::Sender::new(State { messages: messages.iter().copied().collect(), ..State::default() });
        let served = state.clone();
        let server = Server::start(move |request| serve(served.clone(), order, request)).await;
        Self { state, client: client(&server), stop: CancellationToken::new(), server }
    }

    fn options(&self) -> WorkOptions {
        WorkOptions::default().until(self.stop.clone().cancelled_owned())
    }

    /// Starts a worker whose handlers each end when they get a permit.
    fn start_worker(&self, concurrency: u32) -> (JoinHandle<Result<(), RequestError>>, Arc<Semaphore>) {
        let permits = Arc::new(Semaphore::new(0));
        let (state, gate) = (self.state.clone(), Arc::clone(&permits));
        let handler = move |message: ReceivedMessage| {
            state.send_modify(|state| state.started.push(message.receipt));
            let gate = Arc::clone(&gate);
            async move { gate.acquire().await.map(|permit| permit.forget()) }
        };
        let (queue, options) = (self.client.queue("q"), self.options().concurrency(concurrency));
        (tokio::spawn(async move { queue.work(handler, options).await }), permits)
    }

    async fn wait_until(&self, holds: impl FnMut(&State) -> bool) {
        drop(in_time(self.state.subscribe().wait_for(holds)).await.unwrap());
    }

    fn stop(&self) {
        self.stop.cancel();
        self.state.send_modify(|state| state.ends_polls = true);
    }

    fn requested(&self) -> Vec<u32> {
        self.state.borrow().receives.iter().map(|receive| receive.max.unwrap()).collect()
    }
}

fn description(name: &str, order: &str) -> Value {
    let config = json!({ "lease.ms": "1000", "order": order, "of.a.newer.server": "x" });
    json!({
        "name": name, "topics": ["t"], "config": config, "backlog": 0, "leased": 0, "waiting": 0, "dead": 0,
        "counts": { "waiting": 0, "scheduled": 0, "leased": 0, "dead": 0 }, "status": "running",
    })
}

async fn serve(state: watch::Sender<State>, order: &'static str, request: Received) -> Reply {
    if request.method == Method::GET {
        return Reply::json(&description("q", order));
    }
    if request.path == "/v1/queues/q/settle" {
        let settlement = serde_json::from_slice(&request.body).unwrap();
        state.send_modify(|state| state.settlements.push(settlement));
        return Reply::json(&json!({ "results": [] }));
    }
    assert_eq!((request.path.as_str(), request.query.as_str()), ("/v1/queues/q/receive", "encoding=base64"));
    let receive: ReceiveRequest = serde_json::from_slice(&request.body).unwrap();
    let (max, waits) = (receive.max.unwrap() as usize, receive.wait_ms.is_some());
    state.send_modify(|state| state.receives.push(receive));
    let can_respond =
        |state: &State| !waits || state.ends_polls || !state.messages.is_empty() || !state.errors.is_empty();
    drop(state.subscribe().wait_for(can_respond).await);
    let mut reply = Reply::Disconnect;
    state.send_modify(|state| {
        if let Some(code) = state.errors.pop_front() {
            reply = Reply::problem(code, |facts| facts.retry_after_seconds = None);
            return;
        }
        let message = |(receipt, deliveries): (&str, u32)| {
            // An ordered queue leases one message of a partition at a time.
            let partition = receipt.as_bytes()[0];
            json!({
                "receipt": receipt, "deliveries": deliveries, "topic": "t", "partition": partition, "offset": 0,
                "timestamp": 0, "key": null, "value": "/wA=", "headers": [],
            })
        };
        let count = max.min(state.messages.len());
        let messages: Vec<Value> = state.messages.drain(..count).map(message).collect();
        reply = Reply::json(&json!({ "messages": messages, "lease_ms": 1_000, "results": [] }));
    });
    reply
}

#[tokio::test]
async fn each_result_of_a_handler_settles_its_message_and_the_worker_goes_on() {
    let messages = [("fail", 3), ("panic", 1), ("panic early", 30), ("reject", 1), ("delay", 1), ("ack", 1)];
    let fixture = Fixture::start("none", &messages).await;
    let handler = |message: ReceivedMessage| {
        assert_ne!(message.receipt, "panic early", "injected by the test");
        async move {
            assert_eq!(message.value.unwrap(), [255_u8, 0].as_slice());
            match message.receipt.as_str() {
                "fail" => Err("injected by the test"),
                "panic" => panic!("injected by the test"),
                "reject" => Ok(Outcome::Reject),
                "delay" => Ok(Outcome::Release(Duration::MAX)),
                _ => Ok(Outcome::Ack),
            }
        }
    };
    let retry = RetrySettings { backoff_min: Duration::from_secs(2), backoff_max: Duration::from_secs(20) };
    let queue = fixture.client.queue("q");
    let stopping = async {
        fixture.wait_until(|state| !state.acknowledged().is_empty()).await;
        fixture.stop();
    };
    let working = queue.work(handler, fixture.options().retry(retry));
    in_time(async { tokio::join!(working, stopping) }).await.0.unwrap();

    let state = fixture.state.borrow();
    assert_eq!(state.acknowledged(), ["ack"]);
    assert!(state.settlements.iter().flat_map(|settle| &settle.reject).eq(["reject"]));
    let released = state.settlements.iter().flat_map(|settle| &settle.release);
    let delays: BTreeMap<&str, u64> =
        released.map(|release| (release.receipt.as_str(), release.delay_ms)).collect();
    // The random numbers of this client select half of each backoff.
    let expected = [("fail", 4_000), ("panic", 1_000), ("panic early", 10_000), ("delay", 12 * 3_600_000)];
    assert_eq!(delays, BTreeMap::from(expected));
}

#[tokio::test]
async fn a_worker_leases_only_what_it_can_start_and_renews_what_still_runs() {
    let fixture = Fixture::start("key", &["a", "b", "c", "d", "e"].map(|receipt| (receipt, 1))).await;
    let (worker, permits) = fixture.start_worker(3);
    let is_renewed =
        |state: &State, count| state.settlements.iter().any(|settle| settle.renew.len() == count);
    fixture.wait_until(|state| is_renewed(state, 3)).await;
    assert_eq!(fixture.requested(), [3]);
    permits.add_permits(1);
    fixture.wait_until(|state| state.started.len() == 4).await;
    assert_eq!(fixture.requested(), [3, 1]);

    // The leases are also renewed while the worker stops.
    fixture.stop();
    permits.add_permits(2);
    fixture.wait_until(|state| state.acknowledged().len() == 3 && is_renewed(state, 1)).await;
    assert!(!worker.is_finished());
    permits.add_permits(1);
    in_time(worker).await.unwrap().unwrap();
    assert_eq!(fixture.requested(), [3, 1]);
    let state = fixture.state.borrow();
    assert_eq!(state.acknowledged().len(), 4);
    assert!(state.receives.iter().all(|receive| receive.lease_ms == Some(1_000)));
    assert!(state.settlements.iter().all(|settle| settle.lease_ms == Some(1_000)));
}

#[tokio::test]
async fn acknowledgements_travel_in_the_next_receive_and_are_settled_if_that_fails() {
    let fixture = Fixture::start("none", &[("a", 1), ("b", 1), ("c", 1)]).await;
    let (worker, permits) = fixture.start_worker(1);
    permits.add_permits(1);
    fixture.wait_until(|state| state.started.len() == 2).await;
    fixture.state.send_modify(|state| state.errors.push_back(ErrorCode::Forbidden));
    permits.add_permits(2);
    fixture.wait_until(|state| state.receives.len() == 6).await;
    fixture.stop();
    in_time(worker).await.unwrap().unwrap();

    let state = fixture.state.borrow();
    let in_receives: Vec<String> = state.receives.iter().map(|receive| receive.ack.concat()).collect();
    assert_eq!(in_receives, ["", "a", "b", "", "c", ""]);
    assert!(state.settlements.iter().flat_map(|settle| &settle.ack).eq(["b"]));
}

#[tokio::test]
async fn with_order_by_partition_each_lease_has_one_message() {
    let fixture = Fixture::start("partition", &[("a", 1), ("b", 1), ("c", 1)]).await;
    let (_worker, _permits) = fixture.start_worker(3);
    fixture.wait_until(|state| state.started.len() == 3).await;
    assert_eq!(fixture.requested(), [1, 1, 1]);
}

#[tokio::test]
async fn a_worker_that_stops_handles_the_messages_of_its_last_receive() {
    let fixture = Fixture::start("none", &[]).await;
    let (worker, permits) = fixture.start_worker(2);
    permits.add_permits(2);
    fixture.wait_until(|state| state.receives.len() == 1).await;
    fixture.stop.cancel();
    fixture.state.send_modify(|state| state.messages.push_back(("late", 1)));
    in_time(worker).await.unwrap().unwrap();
    assert_eq!(fixture.state.borrow().acknowledged(), ["late"]);
    assert_eq!(fixture.requested(), [2]);
}

#[tokio::test]
async fn only_a_permanent_error_ends_a_worker_and_its_handlers_finish_first() {
    let mut fixture = Fixture::start("none", &[("a", 1)]).await;
    // Without time for a second attempt, the worker sees each error.
    let builder = client_builder([&fixture.server]);
    let retry =
        RetrySettings { backoff_min: Duration::from_secs(600), backoff_max: Duration::from_secs(600) };
    fixture.client = builder.retry(retry).build().unwrap();
    fixture.state.send_modify(|state| state.errors.push_back(ErrorCode::TooManyRequests));
    let (worker, permits) = fixture.start_worker(2);
    fixture.wait_until(|state| state.started.len() == 1).await;
    fixture.state.send_modify(|state| state.errors.push_back(ErrorCode::QueueNotFound));
    fixture.wait_until(|state| state.errors.is_empty()).await;
    permits.add_permits(1);
    assert!(in_time(worker).await.unwrap().unwrap_err().is(ErrorCode::QueueNotFound));
    assert_eq!(fixture.state.borrow().acknowledged(), ["a"]);
}

#[tokio::test]
async fn invalid_options_and_empty_settlements_cause_no_request() {
    let server = Server::start(|_| async { Reply::Disconnect }).await;
    let queue = client(&server).queue("q");
    let options = WorkOptions::default;
    for options in [options().concurrency(0), options().concurrency(1_001), options().lease(Duration::ZERO)] {
        let result = queue.work(|_| async { Ok::<(), Infallible>(()) }, options).await;
        assert!(matches!(result, Err(RequestError::Invalid { .. })), "{result:?}");
    }
    assert!(queue.settle().send().await.unwrap().results.is_empty());
    assert_eq!(server.received_count(), 0);
}

#[tokio::test]
async fn queues_are_put_listed_in_pages_and_deleted_at_most_once() {
    let server = Server::start(|request: Received| async move {
        match (request.method.as_str(), request.param("after")) {
            ("PUT", _) => Reply::json(&description("a/b", "none")),
            ("GET", None) => {
                Reply::json(&json!({ "queues": [description("a/b", "none")], "next_after": "a/b" }))
            }
            ("GET", Some("a%2Fb")) => Reply::json(&json!({ "queues": [description("a/c", "none")] })),
            _ => Reply::Disconnect,
        }
    })
    .await;
    let admin = client(&server).admin();
    in_time(admin.put_queue("a/b", &PutQueue::new(["t"]).set("order", "key").start_at_latest()))
        .await
        .unwrap();
    let put = &server.received()[0];
    assert_eq!(put.path, "/v1/queues/a%2Fb");
    let expected = json!({ "topics": ["t"], "start": "latest", "config": { "order": "key" } });
    assert_eq!(serde_json::from_slice::<Value>(&put.body).unwrap(), expected);
    let queues = in_time(admin.list_queue_details("a")).await.unwrap();
    assert!(queues.iter().map(|details| details.queue.name.as_str()).eq(["a/b", "a/c"]));
    assert!(in_time(admin.delete_queue("a/b")).await.is_err());
    assert_eq!(server.received_with(&Method::DELETE).len(), 1);
}

#[tokio::test]
async fn an_append_with_a_lost_response_repeats_its_receipts_and_its_idempotency_key() {
    let log = Log::new(1);
    let lost_responses = Arc::new(Semaphore::new(1));
    let server = Server::start(move |request: Received| {
        let reply = if request.method == Method::GET {
            log.serve(&request)
        } else if lost_responses.try_acquire().map(|permit| permit.forget()).is_ok() {
            Reply::Disconnect
        } else {
            Reply::problem(ErrorCode::LeaseLost, |_| ())
        };
        async move { reply }
    })
    .await;
    let append = client(&server).append().to("t", Record::new("result")).ack(["r1"]).ack(["r2"]);
    assert!(in_time(append.send()).await.unwrap_err().is(ErrorCode::LeaseLost));
    let [first, second] = <[Received; 2]>::try_from(server.received_with(&Method::POST)).unwrap();
    assert_eq!(first.header("idempotency-key").unwrap(), second.header("idempotency-key").unwrap());
    assert_eq!(first.body, second.body);
    assert_eq!(read_envelope_with_ack(first.body).unwrap().1, ["r1", "r2"]);
}

#[tokio::test]
async fn a_worker_receives_nothing_while_a_final_retry_runs() {
    let fixture = Fixture::start("none", &[("final", 5)]).await;
    let (worker, permits) = fixture.start_worker(8);
    fixture.wait_until(|state| state.settlements.iter().any(|settle| !settle.renew.is_empty())).await;
    assert_eq!(fixture.requested(), [8]);

    permits.add_permits(1);
    fixture.wait_until(|state| state.receives.len() > 1).await;
    assert_eq!(fixture.state.borrow().acknowledged(), ["final"]);
    fixture.stop();
    in_time(worker).await.unwrap().unwrap();
}
