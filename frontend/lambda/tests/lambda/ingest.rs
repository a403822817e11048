//! Role `sqs-ingest`: appends flights from a FIFO queue, with the carrier as message group.
//!
//! The test acts as event source mapping: it sends batches of different sizes, and delivers some messages again because
//! their response was lost. `CARNAX_INGEST_MESSAGES` is the number of flights (default: 2,000).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use carnax_lambda_runtime_emulator::http_event::function_url;
use carnax_lambda_runtime_emulator::{EventSource, InvokeError};
use carnax_platform::clock::SystemClock;
use carnax_sqs::{Attribute, MemoryQueue, MessageQueue, OutgoingMessage, Receive, send_one};
use carnax_sqs_test_server::{ACCESS_KEY, Action, SECRET_KEY, SqsTestServer};
use serde_json::{Value, json};

use super::function::Function;
use super::metadata::{self, MetadataNode};

const QUEUE: &str = "arn:aws:sqs:us-east-1:1:flights.fifo";
const PARTITIONS: u32 = 4;
/// One invalid message is sent per this number of flights.
const INVALID_EVERY: usize = 331;

/// The messages sent to the queue.
struct SentMessages {
    /// The flights of each carrier, in order.
    flights: BTreeMap<String, Vec<String>>,
    /// The number of messages that cannot become records.
    invalid: usize,
}

fn queue(name: &str) -> Arc<MemoryQueue> {
    Arc::new(MemoryQueue::new(name, Arc::new(SystemClock::new())).unwrap())
}

async fn start_ingest(metadata: &MetadataNode, sqs: &SqsTestServer) -> Function {
    let rules = json!([{
        "queue": QUEUE, "topic": "flights", "key": "json:/carrier", "dead_letters": sqs.queue_url("dead.fifo"),
    }]);
    let variables = [
        ("CARNAX_LAMBDA_ROLE", "sqs-ingest"),
        ("CARNAX_INGEST", &rules.to_string()),
        ("AWS_ENDPOINT_URL_SQS", &sqs.endpoint()),
        ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
        ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
        ("AWS_EC2_METADATA_DISABLED", "true"),
    ];
    Function::start(metadata, &variables).await
}

async fn send_flights(queue: &MemoryQueue, count: usize) -> SentMessages {
    let sample = include_str!("../../../../cli/samples/flights.ndjson");
    let mut sent = SentMessages { flights: BTreeMap::new(), invalid: 0 };
    let mut messages = Vec::new();
    for (number, line) in sample.lines().cycle().take(count).enumerate() {
        let mut flight: Value = serde_json::from_str(line).unwrap();
        flight["number"] = number.into();
        let carrier = flight["carrier"].as_str().unwrap().to_owned();
        let mut add_message = |body: String, deduplication_id: String| {
            messages.push(OutgoingMessage {
                id: format!("e{}", messages.len() % 10),
                body,
                group: Some(carrier.clone()),
                deduplication: Some(deduplication_id),
                ..OutgoingMessage::default()
            });
        };
        if number % INVALID_EVERY == INVALID_EVERY / 2 {
            add_message("not a flight".to_owned(), format!("invalid-{number}"));
            sent.invalid += 1;
        }
        add_message(flight.to_string(), number.to_string());
        sent.flights.entry(carrier).or_default().push(flight.to_string());
    }
    for batch in messages.chunks(10) {
        assert!(queue.send(batch).await.unwrap().iter().all(Result::is_ok));
    }
    sent
}

/// Invokes the function until the queue is empty. Some responses are lost, so that their messages are delivered again.
async fn drain(queue: &Arc<MemoryQueue>, function: &Function) {
    let mut source = EventSource::new(Arc::clone(queue) as _, QUEUE);
    let mut round: usize = 0;
    let mut depth = queue.depth();
    while depth.visible + depth.in_flight > 0 {
        round += 1;
        source.messages_max = 1 + round * 7 % 10;
        let messages = source.receive(Duration::ZERO).await.unwrap();
        let response = function.invoke(&source.event(&messages)).await;
        let failures = response["batchItemFailures"].as_array().unwrap_or_else(|| panic!("{response}"));
        assert!(failures.is_empty(), "all messages are appended or dead-lettered: {response}");
        let is_lost = round.is_multiple_of(9);
        let response =
            if is_lost { Err(InvokeError::Failed("response lost".to_owned())) } else { Ok(response) };
        let delivery = source.settle(&messages, response).await.unwrap();
        assert_eq!(delivery.returned, if is_lost { messages.len() } else { 0 });
        depth = queue.depth();
    }
}

/// The values of all records by key, in order.
async fn fetch_all(function: &Function) -> BTreeMap<String, Vec<String>> {
    let mut values: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for partition in 0..PARTITIONS {
        let path = format!("/v1/topics/flights/partitions/{partition}/records");
        let mut offset = 0;
        loop {
            let fetch = function_url("GET", &path, &format!("offset={offset}"), None);
            let response = function.invoke(&fetch).await;
            let page: Value = serde_json::from_str(response["body"].as_str().unwrap()).unwrap();
            for record in page["records"].as_array().unwrap() {
                let text = |field: &str| record[field].as_str().unwrap().to_owned();
                values.entry(text("key")).or_default().push(text("value"));
            }
            offset = page["next_offset"].as_u64().unwrap();
            if page["caught_up"] == true {
                break;
            }
        }
    }
    values
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_a_fifo_queue_are_appended_once_in_order_and_invalid_ones_are_dead_lettered() {
    let count = std::env::var("CARNAX_INGEST_MESSAGES").map_or(2_000, |count| count.parse().unwrap());
    let dead_letters = queue("dead.fifo");
    let redriven = queue("redriven.fifo");
    let flights = MemoryQueue::new("flights.fifo", Arc::new(SystemClock::new())).unwrap();
    let flights = Arc::new(flights.with_dead_letters(Arc::clone(&redriven), 20).unwrap());
    let sqs = SqsTestServer::start([Arc::clone(&dead_letters)]).await;

    let metadata = metadata::start().await;
    let http = Function::start(&metadata, &[]).await;
    let partitions = json!({ "partitions": PARTITIONS }).to_string();
    http.create_topic("flights", &partitions).await;
    let ingest = start_ingest(&metadata, &sqs).await;

    let sent = send_flights(&flights, count).await;
    drain(&flights, &ingest).await;
    assert_eq!(fetch_all(&http).await, sent.flights);
    assert_eq!(dead_letters.depth().visible, sent.invalid);
    assert_eq!(redriven.depth().visible, 0, "no message reaches the redrive limit of the queue");
    assert!(sqs.requests(Action::SendBatch) >= sent.invalid as u64);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bytes_and_types_of_attributes_reach_the_record_and_the_dead_letter() {
    let (flights, dead_letters) = (queue("flights.fifo"), queue("dead.fifo"));
    let sqs = SqsTestServer::start([Arc::clone(&dead_letters)]).await;
    let metadata = metadata::start().await;
    let http = Function::start(&metadata, &[]).await;
    http.create_topic("flights", r#"{"partitions":1}"#).await;
    let ingest = start_ingest(&metadata, &sqs).await;

    let number = Attribute::from_fields("Number.int".to_owned(), Some("7".to_owned()), None).unwrap();
    let binary = Attribute::from_fields("Binary".to_owned(), None, Some(vec![0, 255])).unwrap();
    let attributes = BTreeMap::from([("gate".to_owned(), number), ("seal".to_owned(), binary)]);
    let trace_header = Some("Root=1-5759e988-bd862e3fe1be46a994272793".to_owned());
    for (id, body) in [("invalid", "not a flight"), ("valid", r#"{"carrier":"UA"}"#)] {
        let message = OutgoingMessage {
            id: id.to_owned(),
            body: body.to_owned(),
            group: Some("UA".to_owned()),
            deduplication: Some(id.to_owned()),
            attributes: attributes.clone(),
            trace_header: trace_header.clone(),
        };
        send_one(&*flights, &message).await.unwrap();
    }
    let source = EventSource::new(Arc::clone(&flights) as _, QUEUE);
    let event = source.event(&source.receive(Duration::ZERO).await.unwrap());

    let mut damaged = event.clone();
    damaged["Records"][0]["messageAttributes"]["seal"]["binaryValue"] = "not Base64".into();
    let failures = ingest.invoke(&damaged).await["batchItemFailures"].take();
    assert_eq!(failures.as_array().unwrap().len(), 2, "the later message of the group waits: {failures}");

    assert_eq!(ingest.invoke(&event).await, json!({ "batchItemFailures": [] }));
    let fetch = function_url("GET", "/v1/topics/flights/partitions/0/records", "offset=0", None);
    let page: Value = serde_json::from_str(http.invoke(&fetch).await["body"].as_str().unwrap()).unwrap();
    let headers = json!([
        ["gate", "7"], ["seal", { "base64": "AP8=" }], ["carnax-type:gate", "Number.int"], ["carnax-type:seal", "Binary"],
    ]);
    assert_eq!(page["records"][0]["headers"], headers);
    let request = Receive { messages_max: 1, wait: Duration::ZERO, visibility: Duration::from_secs(60) };
    let mut letter = dead_letters.receive(request).await.unwrap().remove(0);
    assert!(letter.attributes.remove("carnax-code").and(letter.attributes.remove("carnax-detail")).is_some());
    assert_eq!((letter.attributes, letter.trace_header), (attributes, trace_header));
}
