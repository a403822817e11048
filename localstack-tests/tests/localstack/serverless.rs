//! Tests of the Lambda function and the queues that the Terraform templates create.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use carnax::PartitionIndex;
use carnax::admin::{AlterSettingsRequest, ConfigValue};
use carnax_acceptance::counts::Count;
use carnax_acceptance::{binaries, traffic, wait};
use carnax_core::http::CommitEvent;
use carnax_core::id::SegmentId;
use carnax_core::object_key::SegmentKey;
use carnax_core::time::Timestamp;
use carnax_lambda_runtime_emulator::{EventSource, Function, FunctionSettings};
use carnax_localstack_tests::stack::{Outputs, Queue, Stack};
use carnax_sqs::{MessageQueue, OutgoingMessage, Receive, ReceivedMessage, SqsQueue, SqsSettings};
use http::Method;
use serde_json::{Value, json};

use super::client;

/// The queue of the worker in `carnax.toml`.
const WORKER_QUEUE: &str = "counting";
/// The topic with the counts of this worker.
const WORKER_OUTPUT: &str = "worker-counts";

/// Appends and reads through the function URL.
pub(crate) async fn function_url(stack: &Stack) -> Result<()> {
    let url = &stack.outputs.function_url;
    let call = async |method: Method, path: &str, body: &Value| {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, text) = stack.localstack.call_function(url, method, path, &body, None).await?;
        let response: Value =
            serde_json::from_str(&text).with_context(|| format!("invalid response {status}: {text}"))?;
        anyhow::Ok((status.as_u16(), response))
    };
    let (status, created) = call(Method::PUT, "/v1/topics/by-function", &json!({ "partitions": 1 })).await?;
    ensure!(status == 201, "{status} {created}");
    let records = json!({ "records": [{ "key": "UA", "value": "through a function" }] });
    let (status, appended) = call(Method::POST, "/v1/topics/by-function/records", &records).await?;
    ensure!(status == 200 && appended["results"][0]["base_offset"] == 0, "{status} {appended}");

    let path = "/v1/topics/by-function/partitions/0/records?offset=0";
    let (status, fetched) = call(Method::GET, path, &Value::Null).await?;
    ensure!(status == 200 && fetched["records"][0]["value"] == "through a function", "{status} {fetched}");
    let (status, problem) = call(Method::GET, "/v1/topics/none", &Value::Null).await?;
    ensure!(status == 404 && problem["code"] == "topic_not_found", "{status} {problem}");
    Ok(())
}

/// Creates the first access token, which all later requests to the cluster need, and calls the function that is open to
/// the internet with and without it.
pub(crate) async fn public_url(stack: &Stack) -> Result<()> {
    let url = &stack.outputs.public_url;
    let request = json!({ "description": "operators", "grants": [{ "operations": ["admin"] }] });
    let (open, request) = (&stack.outputs.function_url, request.to_string());
    let (_, created) =
        stack.localstack.call_function(open, Method::POST, "/v1/tokens", &request, None).await?;
    let created: Value = serde_json::from_str(&created)?;
    let token = created["token"].as_str().context("the response has no token")?;
    for (token, expected) in [(None, 401), (Some(token), 200)] {
        let path = "/v1/topics/by-function";
        let (status, text) = stack.localstack.call_function(url, Method::GET, path, "", token).await?;
        ensure!(status == expected, "{status} {text}");
    }
    Ok(())
}

/// Sends valid and invalid messages to a FIFO queue, and checks the records and the dead letters.
pub(crate) async fn messages_as_records(stack: &Stack) -> Result<()> {
    let admin = client(stack)?.admin();
    let queue = &stack.outputs.queues["ordered"];
    let inbox = open(stack, &queue.url).await?;
    let dead_letters = open(stack, &queue.dead_letter_url).await?;
    let mut expected: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for number in 0..40_u64 {
        let carrier = ["UA", "AA", "DL"][usize::try_from(number % 3)?];
        let valid = json!({ "carrier": carrier, "number": number }).to_string();
        let bodies = if number % 10 == 4 { vec!["no flight".to_owned(), valid] } else { vec![valid] };
        for body in bodies {
            let deduplication = Some(format!("{number}-{}", body.len()));
            let group = Some(carrier.to_owned());
            let message = OutgoingMessage {
                id: "m".to_owned(),
                body: body.clone(),
                group,
                deduplication,
                ..Default::default()
            };
            carnax_sqs::send_one(&inbox, &message).await?;
            if body.starts_with('{') {
                expected.entry(carrier.to_owned()).or_default().push(number);
            }
        }
    }
    let client = client(stack)?;
    let mut consumer = client.consumer("ordered").start(carnax::Start::Earliest).build().await?;
    let mut stored: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    wait::for_records("all messages are records", async || {
        for record in consumer.poll(1_000, Duration::from_millis(500)).await? {
            let key = String::from_utf8(record.key.context("record without a key")?.to_vec())?;
            // LocalStack reformats JSON bodies.
            let value: Value = serde_json::from_slice(&record.value.context("record without a value")?)?;
            stored.entry(key).or_default().push(value["number"].as_u64().context("record without a number")?);
        }
        Ok((stored.values().map(Vec::len).sum::<usize>() >= 40).then_some(()))
    })
    .await
    .with_context(|| format!("records so far: {stored:?}"))?;
    ensure!(stored == expected, "expected {expected:?}, actual {stored:?}");
    let mut letters = Vec::new();
    wait::for_records("invalid messages are in the dead-letter queue", async || {
        letters.extend(receive(&dead_letters).await?.into_iter().map(|letter| letter.body));
        Ok((letters.len() == 4).then_some(()))
    })
    .await?;
    ensure!(letters.iter().all(|letter| letter == "no flight"), "{letters:?}");
    let partitions = admin.topic_details("ordered").await?.partition_offsets;
    let count: u64 = partitions.iter().map(|partition| partition.bounds.high_watermark.0).sum();
    ensure!(count == 40, "{count} records from 40 messages");
    Ok(())
}

/// Checks that an append sends one commit event to the queue of a wake-up.
pub(crate) async fn wakeups(stack: &Stack) -> Result<()> {
    let client = client(stack)?;
    let queue: &Queue = stack.outputs.wakeup_queues.get("wakeups").context("missing queue for wake-ups")?;
    let producer = client.producer("waking").build().await?;
    producer.send(carnax::Record::new("one").to_partition(PartitionIndex(0))).await?.await?;
    let inbox = open(stack, &queue.url).await?;
    let event =
        wait::for_records("the queue has a commit event", async || Ok(receive(&inbox).await?.pop())).await?;
    let event: CommitEvent = serde_json::from_str(&event.body)?;
    ensure!(event.topic.as_str() == "waking" && event.partitions.len() == 1, "{event:?}");
    ensure!((event.partitions[0].from.0, event.partitions[0].to.0) == (0, 1), "{event:?}");
    wait::until("the wake-up has no pending records", async || {
        let wakeups = client.admin().wakeup_details("waking").await?;
        Ok((wakeups[0].wakeup.pending_records == 0).then_some(()))
    })
    .await
}

/// Checks that the example consumer counts each record once, although each commit event is delivered twice.
pub(crate) async fn woken_consumer(stack: &Stack) -> Result<()> {
    let client = client(stack)?;
    client.admin().create_topic("counted", 2, &[]).await?;
    client.admin().create_topic("counts", 1, &[]).await?;
    let queue: &Queue = stack.outputs.wakeup_queues.get("wakeups").context("missing queue for wake-ups")?;
    client.admin().put_wakeup("counted", "count", &queue.url, Some(Duration::ZERO)).await?;
    let program = tokio::task::spawn_blocking(binaries::woken_consumer).await??;
    let mut settings = FunctionSettings::new(program)
        .variable("CARNAX_ENDPOINT", stack.endpoint.clone())
        .variable("CARNAX_INPUT", "counted")
        .variable("CARNAX_OUTPUT", "counts")
        .variable("CARNAX_GROUP", "counters");
    settings.log = Some(stack.folder().join("woken-consumer.log"));
    let function = Function::start(&settings).await?;
    let source = EventSource::new(
        Arc::new(open(stack, &queue.url).await?),
        "arn:aws:sqs:us-east-1:000000000000:wakeups",
    );

    let producer = client.producer("counted").build().await?;
    let carriers = ["UA", "AA", "DL"];
    for number in 0..60 {
        let carrier = carriers[number % 3];
        let flight = json!({ "carrier": carrier, "arr_delay": number }).to_string();
        producer.send(carnax::Record::new(flight).with_key(carrier)).await?.await?;
    }
    wait::for_records("the consumer has counted everything", async || {
        let messages = source.receive(Duration::from_secs(1)).await?;
        if !messages.is_empty() {
            let event = source.event(&messages);
            function.invoke(&event).await?;
            source.settle(&messages, function.invoke(&event).await).await?;
        }
        let group = client.admin().group_offsets("counters", &["counted"]).await;
        Ok(group.is_ok_and(|group| group.lag == 0).then_some(()))
    })
    .await?;
    let mut counted: BTreeMap<String, u64> = BTreeMap::new();
    for Count { carrier, count, .. } in traffic::read_json(&client, "counts").await? {
        *counted.entry(carrier).or_default() += count;
    }
    let expected = carriers.map(|carrier| (carrier.to_owned(), 20)).into();
    ensure!(counted == expected, "{counted:?}");
    Ok(())
}

/// Checks that wake-ups start the worker of the templates, and that it counts each message once. Some messages have
/// leases of a worker that never settles them, so only the end of these leases can start it again.
pub(crate) async fn queue_worker(stack: &Stack) -> Result<()> {
    let client = client(stack)?;
    let admin = client.admin();
    // The worker must not start before this function has its leases.
    admin.delete_wakeup("queued", "worker").await?;
    let carriers = ["UA", "AA", "DL"];
    let append = async || {
        let flight = |carrier: &'static str| {
            carnax::Record::new(json!({ "carrier": carrier }).to_string()).with_key(carrier)
        };
        let flights = carriers.into_iter().cycle().take(30).map(flight);
        flights.fold(client.append(), |append, flight| append.to("queued", flight)).send().await
    };
    append().await?;
    let queue = client.queue(WORKER_QUEUE);
    let abandoned = queue.receive().max(10).lease(Duration::from_secs(600)).send().await?.messages;
    ensure!(!abandoned.is_empty(), "no message was leased");
    let wakeups = stack.outputs.wakeup_queues.get("worker").context("missing queue for wake-ups")?;
    admin.put_queue_wakeup("queued", "worker", &wakeups.url, Some(Duration::ZERO), WORKER_QUEUE).await?;
    for _ in 0..3 {
        append().await?;
    }
    let wait_for_unfinished = async |expected: usize| {
        wait::for_records(&format!("the worker has left {expected} messages"), async || {
            let state = admin.queue_details(WORKER_QUEUE).await?.queue;
            Ok((state.backlog + state.leased + state.waiting == expected as u64).then_some(()))
        })
        .await
    };
    wait_for_unfinished(abandoned.len()).await?;
    let shorten = queue.settle().lease(Duration::from_secs(3));
    abandoned.iter().fold(shorten, |settle, message| settle.renew(&message.receipt)).send().await?;
    wait_for_unfinished(0).await?;

    let mut counted: BTreeMap<String, u64> = BTreeMap::new();
    for Count { carrier, count, .. } in traffic::read_json(&client, WORKER_OUTPUT).await? {
        *counted.entry(carrier).or_default() += count;
    }
    let expected = carriers.map(|carrier| (carrier.to_owned(), 40)).into();
    ensure!(counted == expected, "{counted:?}");
    Ok(())
}

/// Checks that a declared worker in Node.js gets its queue, its wake-up and the URL of the frontend.
pub(crate) async fn node_worker(stack: &Stack) -> Result<()> {
    let client = client(stack)?;
    client.append().to("chores", carnax::Record::new("one")).send().await?;
    wait::for_records("the worker has acknowledged the message", async || {
        let queue = client.admin().queue_details("settling").await?.queue;
        Ok((queue.totals.acknowledged == 1).then_some(()))
    })
    .await
}

/// Checks that the function for metrics reaches the metadata nodes.
pub(crate) async fn monitor(stack: &Stack) -> Result<()> {
    let bucket = &stack.outputs.bucket;
    let name = bucket.strip_suffix("-log").context("unexpected bucket name")?;
    let reported: Value =
        serde_json::from_str(&stack.localstack.invoke(&format!("{name}-monitor"), "{}").await?)?;
    ensure!(reported["Leader"] == 1 && reported["Cluster"] == name, "{reported}");
    Ok(())
}

/// Checks that the Lambda function deletes orphans: this cluster has no other worker.
pub(crate) async fn maintenance(stack: &Stack) -> Result<()> {
    let admin = client(stack)?.admin();
    let Outputs { bucket, object_store, .. } = &stack.outputs;
    let prefix =
        object_store.strip_prefix(&format!("s3://{bucket}")).context("unexpected object store URL")?;
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let old = Timestamp::from_millis(i64::try_from(now.as_millis())? - 60_000);
    let incarnation = admin.cluster().await?.metadata.incarnation.context("missing incarnation")?;
    let mut orphans = Vec::new();
    for random in 0..3 {
        let key = SegmentKey::appended(incarnation, SegmentId::from_parts(old, random));
        let key = format!("{prefix}/{key}").trim_start_matches('/').to_owned();
        stack.localstack.create_object(bucket, &key).await?;
        orphans.push(key);
    }
    let before = stack.localstack.keys(bucket).await?;
    ensure!(orphans.iter().all(|key| before.contains(key)), "{before:?}");

    let short =
        [("commit.deadline.ms", "5000"), ("orphan.age.ms", "10000"), ("orphan.scan.interval.ms", "1000")];
    let settings = short.map(|(name, value)| (name.to_owned(), Some(ConfigValue(value.to_owned()))));
    admin.alter_settings(&AlterSettingsRequest { settings: settings.into() }).await?;
    wait::until("the function has deleted the orphans", async || {
        let keys = stack.localstack.keys(bucket).await?;
        Ok(orphans.iter().all(|key| !keys.contains(key)).then_some(()))
    })
    .await?;
    let defaults = short.map(|(name, _)| (name.to_owned(), None));
    admin.alter_settings(&AlterSettingsRequest { settings: defaults.into() }).await?;
    Ok(())
}

async fn open(stack: &Stack, url: &str) -> Result<SqsQueue> {
    Ok(SqsQueue::open(url, &SqsSettings::fixed(stack.localstack.endpoint(), "test", "test")).await?)
}

async fn receive(queue: &SqsQueue) -> Result<Vec<ReceivedMessage>> {
    let request =
        Receive { messages_max: 10, wait: Duration::from_secs(1), visibility: Duration::from_secs(600) };
    let received = queue.receive(request).await?;
    let receipts: Vec<_> = received.iter().map(|message| message.receipt.clone()).collect();
    if !receipts.is_empty() {
        queue.delete(&receipts).await?;
    }
    Ok(received)
}
