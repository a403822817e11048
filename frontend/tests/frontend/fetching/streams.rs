//! Goal: event streams deliver every record once and continue after the last event that the client received.
//! Method: streams that are read event by event.

use std::sync::Arc;
use std::time::Duration;

use carnax_frontend::Settings;
use carnax_object_store::{Fault, Verb};
use http::Request;
use http_body_util::{BodyExt, Full};
use serde_json::Value;

use crate::frontend::network;
use crate::frontend::support::{Frontend, in_time, start_on_cluster, start_with, wait_until};

/// Reads the events of a stream.
pub(crate) struct Events {
    body: hyper::body::Incoming,
    text: String,
    /// Heartbeats, and events with only an id.
    comments: usize,
    last_id: String,
}

impl Events {
    pub(crate) async fn open(frontend: &Frontend, path: &str, last_id: Option<&str>) -> Self {
        let client = network::http_client();
        let mut request = Request::get(format!("http://{}{path}", frontend.address));
        request = request.header("accept", "text/event-stream");
        if let Some(id) = last_id {
            request = request.header("last-event-id", id);
        }
        let response = client.request(request.body(Full::default()).unwrap()).await.unwrap();
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        Self { body: response.into_body(), text: String::new(), comments: 0, last_id: String::new() }
    }

    /// Returns the id and the record of the next event.
    pub(crate) async fn next(&mut self) -> (String, Value) {
        in_time("a record arrives", self.read_until(|_| false)).await.expect("reads until the next record")
    }

    /// Waits for a heartbeat comment.
    async fn comment(&mut self) {
        let record = self.read_until(|comments| comments > 0).await;
        assert_eq!(record, None, "unexpected record");
    }

    /// Waits until the stream has sent this id without a record.
    pub(crate) async fn position(&mut self, id: &str) {
        let reached = async {
            while self.last_id != id {
                let seen = self.comments;
                let record = self.read_until(|comments| comments > seen).await;
                assert_eq!(record, None, "unexpected record");
            }
        };
        in_time("the position is sent", reached).await;
    }

    /// Returns the text from here to the end of the stream.
    pub(crate) async fn rest(mut self) -> String {
        let rest = in_time("the body ends", self.body.collect()).await.unwrap().to_bytes();
        self.text.push_str(std::str::from_utf8(&rest).unwrap());
        self.text
    }

    /// Returns the problem at the end of the stream.
    pub(crate) async fn problem(self) -> Value {
        let text = self.rest().await;
        let (_, problem) =
            text.split_once("event: problem\ndata: ").expect("the stream ended with a problem");
        serde_json::from_str(problem).unwrap()
    }

    /// Returns the next record, or none if `stop` returns true for the number of comments so far.
    async fn read_until(&mut self, stop: impl Fn(usize) -> bool) -> Option<(String, Value)> {
        while !stop(self.comments) {
            if let Some((event, rest)) = self.text.split_once("\n\n") {
                let event = event.to_owned();
                self.text = rest.to_owned();
                let field =
                    |name: &str| event.lines().find_map(|line| line.strip_prefix(name).map(str::to_owned));
                match (field("id: "), field("data: "), field("event: ")) {
                    (Some(id), Some(data), None) => return Some((id, serde_json::from_str(&data).unwrap())),
                    (_, _, Some(kind)) if kind != "start" => panic!("{event}"),
                    (None, None, None) => self.comments += 1,
                    (Some(id), None, None) => {
                        self.comments += 1;
                        self.last_id = id;
                    }
                    _ => {}
                }
                continue;
            }
            let frame = in_time("bytes arrive", self.body.frame()).await.unwrap().unwrap();
            self.text.push_str(std::str::from_utf8(&frame.into_data().unwrap()).unwrap());
        }
        None
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_stream_delivers_new_records_and_resumes_after_the_last_event_id() {
    let frontend = start_with(|settings| settings.fetch.stream_heartbeat = Duration::from_millis(20)).await;
    frontend.create_topic("t", 1).await;
    frontend.append("t", "0").await.unwrap();
    let path = "/v1/topics/t/partitions/0/records?offset=0";
    let mut events = Events::open(&frontend, path, None).await;
    let (id, record) = events.next().await;
    assert_eq!((id.as_str(), &record["value"]), ("1", &"0".into()));
    events.comment().await;
    frontend.append("t", "1").await.unwrap();
    let (id, record) = events.next().await;
    assert_eq!((id.as_str(), &record["offset"]), ("2", &1.into()));
    drop(events);
    frontend.append("t", "2").await.unwrap();
    let mut resumed = Events::open(&frontend, path, Some("2")).await;
    assert_eq!(resumed.next().await.1["value"], "2");
}

#[tokio::test(start_paused = true)]
async fn a_topic_stream_covers_all_partitions_and_resumes_without_loss_or_repetition() {
    let frontend = start_with(|_| {}).await;
    frontend.create_topic("t", 3).await;
    let append = async |numbers: std::ops::Range<u32>| {
        let records: Vec<_> =
            numbers.map(|n| format!("{{\"partition\":{},\"value\":\"{n}\"}}", n % 3)).collect();
        let body = format!("{{\"records\":[{}]}}", records.join(","));
        let response = frontend.call("POST", "/v1/topics/t/records", &[], body).await;
        assert_eq!(response.status, 200, "{response:?}");
    };
    append(0..9).await;
    let path = "/v1/topics/t/records?follow&at=earliest";
    let mut seen = Vec::new();
    let mut events = Events::open(&frontend, path, None).await;
    let mut last = String::new();
    for _ in 0..5 {
        let (id, record) = events.next().await;
        seen.push(record["value"].as_str().unwrap().parse::<u32>().unwrap());
        last = id;
    }
    drop(events);
    let mut events = Events::open(&frontend, path, Some(&last)).await;
    for _ in 0..4 {
        seen.push(events.next().await.1["value"].as_str().unwrap().parse().unwrap());
    }
    append(9..12).await;
    for _ in 0..3 {
        let (_, record) = events.next().await;
        let value: u32 = record["value"].as_str().unwrap().parse().unwrap();
        assert_eq!(record["partition"], value % 3);
        seen.push(value);
    }
    seen.sort_unstable();
    assert_eq!(seen, (0..12).collect::<Vec<u32>>());
    frontend.get("/v1/topics/t/records?follow&until=1").await.problem("invalid_value");
}

#[tokio::test(start_paused = true)]
async fn follow_requests_a_stream_without_an_accept_header() {
    let frontend = start_with(|_| {}).await;
    frontend.create_topic("t", 1).await;
    frontend.append("t", "a").await.unwrap();
    for path in ["/v1/topics/t/partitions/0/records?follow", "/v1/topics/t/records?follow=true&at=earliest"] {
        let request = Request::get(format!("http://{}{path}", frontend.address)).body(Full::default());
        let client = network::http_client();
        let response = client.request(request.unwrap()).await.unwrap();
        assert_eq!(response.headers()["content-type"], "text/event-stream", "{path}");
    }
    let records = frontend.get("/v1/topics/t/partitions/0/records?follow=false").await.ok();
    assert_eq!(records["records"][0]["value"], "a");
}

#[tokio::test(start_paused = true)]
async fn a_topic_stream_does_not_depend_on_the_commit_feed() {
    let frontend = start_with(|settings| settings.fetch.stream_heartbeat = Duration::from_millis(20)).await;
    frontend.create_topic("t", 2).await;
    frontend.append("t", "0").await.unwrap();
    let mut events = Events::open(&frontend, "/v1/topics/t/records?follow&at=earliest", None).await;
    assert_eq!(events.next().await.1["value"], "0");
    events.comment().await;
    frontend.metadata.set_feed_silent(true);
    frontend.append("t", "1").await.unwrap();
    assert_eq!(events.next().await.1["value"], "1");
    assert_eq!(frontend.call("DELETE", "/v1/topics/t", &[], "").await.status, 200);
    assert_eq!(events.problem().await["code"], "topic_not_found");
}

#[tokio::test(start_paused = true)]
async fn a_stream_advances_while_reads_take_longer_than_its_heartbeat_interval() {
    const HEARTBEAT: Duration = Duration::from_millis(20);
    let writer = start_with(|_| {}).await;
    writer.create_topic("t", 1).await;
    let values = ["0", "1", "2"];
    for value in values {
        writer.append("t", value).await.unwrap();
    }
    // Enough for all attempts until the deadline of the test.
    writer.store.script(Verb::Get, std::iter::repeat_n(Fault::delay(HEARTBEAT * 5), 10_000));
    let store = Arc::clone(&writer.store);
    let change = |settings: &mut Settings| settings.fetch.stream_heartbeat = HEARTBEAT;
    let reader = start_on_cluster(writer.metadata.clone(), store, change).await;
    // Each fetch reads another object.
    let path = "/v1/topics/t/partitions/0/records?offset=0&max_bytes=1";
    let mut events = Events::open(&reader, path, None).await;
    for value in values {
        assert_eq!(events.next().await.1["value"], value);
    }
}

/// Opens a stream of topic `a` or `b`, which have one partition each, and waits until only the feed can wake it.
async fn open_idle_stream(frontend: &Frontend, topic: &str) -> Events {
    // A partition stream plans once before it starts to watch its partition.
    let (path, needed) = match topic {
        "a" => ("/v1/topics/a/partitions/0/records", 2),
        _ => ("/v1/topics/b/records?follow", 1),
    };
    let plans = frontend.metadata.plan_count();
    let events = Events::open(frontend, path, None).await;
    wait_until("the stream has planned", async || frontend.metadata.plan_count() >= plans + needed).await;
    events
}

const WITHOUT_HEARTBEATS: fn(&mut Settings) =
    |settings| settings.fetch.stream_heartbeat = Duration::from_secs(3_600);

#[tokio::test(start_paused = true)]
async fn a_stream_misses_no_commit_and_gets_no_notices_of_other_partitions() {
    let frontend = start_with(WITHOUT_HEARTBEATS).await;
    let metadata = &frontend.metadata;
    for topic in ["a", "b", "others"] {
        frontend.create_topic(topic, 1).await;
    }
    wait_until("the feed is open", async || metadata.has_open_feed()).await;
    for topic in ["a", "b"] {
        metadata.set_changes_delayed(true);
        let mut events = open_idle_stream(&frontend, topic).await;
        let plans = metadata.plan_count();
        let sent = metadata.notices_sent();
        frontend.append(topic, "before").await.unwrap();
        assert_eq!(
            (metadata.plan_count(), metadata.notices_sent()),
            (plans, sent),
            "the partition is not watched yet"
        );
        metadata.set_changes_delayed(false);
        assert_eq!(events.next().await.1["value"], "before");
        for _ in 0..10 {
            frontend.append("others", "x").await.unwrap();
        }
        frontend.append(topic, "after").await.unwrap();
        assert_eq!(events.next().await.1["value"], "after");
        assert_eq!(metadata.notices_sent(), sent + 1);
    }
}
