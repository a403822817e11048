//! The application of `testing/jobs/` in Rust. `application.py` there describes it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, bail};
use carnax::admin::{ConfigValue, MessageState, PutQueue};
use carnax::queue::{AlterQueue, MessageExt, Outcome, QueuePosition, ReceivedMessage, Reject, WorkOptions};
use carnax::record::Timestamp;
use carnax::{Client, Record};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Job {
    name: String,
    action: String,
    gate: PathBuf,
}

#[derive(Deserialize)]
struct Fields {
    key: Option<String>,
    value: Value,
    deliver_at: Option<Timestamp>,
}

/// Reports a handler that is dropped while it waits.
struct Waiting<'a>(Option<&'a str>);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.inspect(|name| print(format!("told {name}")));
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [role, name, topics @ ..] = arguments.as_slice() else { bail!("expected ROLE NAME TOPIC...") };
    let client = Client::from_env()?;
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(std::io::stderr).init();
    if role == "worker" {
        declare(&client, name, topics).await?;
        let (queue, results) = (client.queue(name), format!("{name}-results"));
        let handler = move |message| handle(client.clone(), results.clone(), message);
        return Ok(queue.run(handler, WorkOptions::default().concurrency(4)).await?);
    }
    // The receipt of the job that the client has taken last.
    let mut taken = Vec::new();
    for line in std::io::stdin().lines() {
        print(match Box::pin(perform(&client, name, &mut taken, &serde_json::from_str(&line?)?)).await {
            Ok(result) => json!({ "ok": result }),
            Err(error) => json!({ "error": format!("{error:#}") }),
        });
    }
    Ok(())
}

async fn handle(client: Client, results: String, message: ReceivedMessage) -> anyhow::Result<Outcome> {
    let Job { name, action, gate } = message.json()?;
    print(format!("started {name} {} {}", message.id().context("no id")?, UNIX_EPOCH.elapsed()?.as_millis()));
    let mut waiting = Waiting(Some(&name));
    while action == "hold" && gate.exists() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    waiting.0 = None;
    let mut append = client.append().ack([message.receipt]);
    match action.as_str() {
        "flaky" if message.deliveries == 1 => bail!("injected"),
        "reject" if gate.exists() => bail!(Reject::new("injected")),
        "poll" if gate.exists() => {
            tokio::time::sleep(Duration::from_millis(100)).await;
            return Ok(Outcome::Postpone(Duration::ZERO));
        }
        "ack" => {}
        _ => append = append.to(results, Record::json(&name)?),
    }
    append.send().await?;
    Ok(Outcome::Ack)
}

async fn declare(client: &Client, name: &str, topics: &[String]) -> anyhow::Result<()> {
    let topics: Vec<String> = topics.iter().map(|topic| format!("{name}-{topic}")).collect();
    for topic in topics.iter().chain([&format!("{name}-results")]) {
        client.topic(topic).declare(2, &[("append.durability", "quorum")]).await?;
    }
    let settings = PutQueue::new(topics).set("lease.ms", "2000").set("deliveries.max", "100");
    Ok(client.queue(name).declare(&settings.set("backoff.ms", "100").set("backoff.max.ms", "100")).await?)
}

async fn perform(
    client: &Client,
    name: &str,
    taken: &mut Vec<String>,
    call: &Value,
) -> anyhow::Result<Value> {
    let (queue, text) = (client.queue(name), call[1].as_str().unwrap_or_default());
    let topic = format!("{name}-{text}");
    Ok(match call[0].as_str().context("no call")? {
        "declare" => json!(declare(client, name, &Vec::deserialize(&call[1])?).await?),
        "enqueue" => {
            let records = Vec::deserialize(&call[2])?.into_iter().map(record);
            if text == "a" {
                json!(client.topic(topic).append(records).await?.ids)
            } else {
                produce(client, &topic, records).await?
            }
        }
        "once" => {
            let (record, key) = (record(Fields::deserialize(&call[2])?), String::deserialize(&call[3])?);
            let appended = client.topic(topic).append_once(key, record).await?;
            json!([appended.ids[0], appended.duplicate])
        }
        "add" => {
            let (_, fields, delay_ms, once, once_ms) =
                <(String, Fields, u64, String, u64)>::deserialize(call)?;
            let job =
                queue.enqueue(&fields.value).key(fields.key.context("no key")?).topic(format!("{name}-a"));
            let job = job
                .delay(Duration::from_millis(delay_ms))
                .once(once)
                .once_for(Duration::from_millis(once_ms));
            let job = job.send().await?;
            json!([job.id, job.duplicate])
        }
        "find" => json!(queue.find(text).await?.map(|job| (job.id, job.state))),
        "job" => {
            let job = queue.job(text).await?;
            json!([job.state, job.message.and_then(|message| message.due_at)])
        }
        "list" => list(client, name, text).await?,
        "counts" => json!(client.admin().queue_details(name).await?.counts),
        "redrive" => json!(queue.redrive([text]).await?.redriven),
        "cancel" => json!(queue.cancel(text).await?),
        "cancel_many" => json!(queue.cancel_many(Vec::<String>::deserialize(&call[1])?).await?),
        "run_now" => json!(queue.run_now(text).await?),
        "reschedule" => {
            json!(
                queue
                    .reschedule(text, UNIX_EPOCH + Duration::from_millis(u64::deserialize(&call[2])?))
                    .await?
            )
        }
        "discard" => json!(queue.discard(text).await?),
        "purge" => json!(queue.purge().await?),
        "reset" if text == "earliest" => json!(queue.reset(QueuePosition::Earliest).await?),
        "reset" => json!(queue.reset(QueuePosition::Latest).await?),
        _ => Box::pin(perform_on_own_queue(client, name, taken, call)).await?,
    })
}

/// The further calls of `own_queue.py`.
async fn perform_on_own_queue(
    client: &Client,
    name: &str,
    taken: &mut Vec<String>,
    call: &Value,
) -> anyhow::Result<Value> {
    let queue = client.queue(name);
    Ok(match call[0].as_str().context("no call")? {
        "declare_own" => {
            let config = texts(&call[2])?;
            let config: Vec<_> =
                config.iter().filter_map(|(name, value)| Some((name.as_str(), value.as_deref()?))).collect();
            match Option::deserialize(&call[1])? {
                Some(partitions) => json!(queue.declare_with_partitions(partitions, &config).await?),
                None => json!(queue.declare_with_topic(&config).await?),
            }
        }
        "alter" => {
            let change =
                texts(&call[1])?.into_iter().fold(
                    AlterQueue::default(),
                    |change, (name, value)| match value {
                        Some(value) => change.set(name, value),
                        None => change.reset(name),
                    },
                );
            queue.alter(&if call[2] == true { change.discard_dead() } else { change }).await?;
            Value::Null
        }
        "limited_by" => json!(client.admin().queue_details(name).await?.limited_by),
        "take" => {
            let message = queue
                .receive()
                .wait(Duration::from_secs(30))
                .send()
                .await?
                .messages
                .pop()
                .context("no job")?;
            *taken = vec![message.receipt.clone()];
            json!(message.id())
        }
        "add_next" => {
            let headers = BTreeMap::<String, String>::deserialize(&call[2])?;
            let job = headers
                .into_iter()
                .fold(queue.enqueue(&call[1]), |job, (name, value)| job.header(name, value));
            json!(job.ack(taken.iter()).send().await?.id)
        }
        "add_many" => {
            let records = Vec::deserialize(&call[1])?.into_iter().map(record);
            let jobs = queue.enqueue_many(records).ack(taken.iter()).send().await?;
            taken.clear();
            jobs.iter().map(|job| json!(job.id)).collect()
        }
        "add_until_start" => {
            let (_, topic, once) = <(String, String, String)>::deserialize(call)?;
            let job = queue.enqueue(&once).once(&once).once_until_start().topic(topic).send().await?;
            json!([job.id, job.duplicate])
        }
        "cancel_found" => match queue.find(&String::deserialize(&call[1])?).await? {
            Some(job) => json!(queue.cancel(job.id).await?),
            None => json!(false),
        },
        _ => bail!("unknown call {call}"),
    })
}

fn texts(config: &Value) -> anyhow::Result<BTreeMap<String, Option<String>>> {
    let config = BTreeMap::<String, Option<ConfigValue>>::deserialize(config)?;
    Ok(config.into_iter().map(|(name, value)| (name, value.map(|value| value.0))).collect())
}

async fn produce(
    client: &Client,
    topic: &str,
    records: impl Iterator<Item = Record>,
) -> anyhow::Result<Value> {
    let producer = client.producer(topic).build().await?;
    let mut deliveries = Vec::new();
    for record in records {
        deliveries.push(producer.send(record).await?.id());
    }
    Ok(json!(futures::future::try_join_all(deliveries).await?))
}

async fn list(client: &Client, queue: &str, state: &str) -> anyhow::Result<Value> {
    let state = match state {
        "dead" => MessageState::Dead,
        "scheduled" => MessageState::Scheduled,
        _ => MessageState::Waiting,
    };
    let (mut rows, mut after) = (Vec::new(), None);
    loop {
        let page = client.admin().list_messages(queue, state, after.as_deref()).await?;
        for message in page.messages {
            rows.push(json!([
                message.id,
                message.key.as_deref().map(String::from_utf8_lossy),
                message.failed_at
            ]));
        }
        after = page.next_after;
        if after.is_none() {
            return Ok(rows.into());
        }
    }
}

fn record(Fields { key, value, deliver_at }: Fields) -> Record {
    let record = key.into_iter().fold(Record::new(value.to_string()), Record::with_key);
    deliver_at.into_iter().fold(record, Record::deliver_at)
}

#[expect(clippy::print_stdout, reason = "the test reads the output")]
fn print(line: impl std::fmt::Display) {
    println!("{line}");
}
