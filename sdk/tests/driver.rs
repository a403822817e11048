//! The Rust SDK in the scenarios of `testing/sdks/`, whose `sdk.py` describes the commands and jobs.

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::bail;
use carnax::{
    Admin, Client, ListedMessage, MessageState, Outcome, ReceivedMessage, Record, Reject, Timestamp,
    WorkOptions,
};
use serde::Deserialize;
use serde_json::json;

#[derive(Deserialize)]
struct Job {
    action: String,
    obstacle: PathBuf,
    text: String,
    delay_ms: u64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [command, name, argument] = arguments.as_slice() else { bail!("expected COMMAND NAME ARGUMENT") };
    let client = Client::from_env()?;
    let admin = client.admin();
    let result = match command.as_str() {
        "work" => {
            let mut options = WorkOptions::default();
            if !argument.is_empty() {
                options = options.time_limit(Duration::from_millis(argument.parse()?));
            }
            json!(client.queue(name).run(move |message| handle(client.clone(), message), options).await?)
        }
        "invoke" => {
            let (queue, options) = (client.queue(name), WorkOptions::default().concurrency(2));
            let handler = queue.handler(move |message| handle(client.clone(), message), options);
            let deadline = SystemTime::now() + Duration::from_millis(argument.parse()?);
            handler.invoke(serde_json::from_str(&std::env::var("EVENT")?)?, deadline).await?
        }
        "schedule" => {
            let record = Record::tombstone("key").deliver_at(Timestamp::from_millis(argument.parse()?));
            json!(client.append().to(name, record).send().await?.duplicate)
        }
        "pause" => json!(admin.pause_queue(name).await?.paused),
        "resume" => json!(admin.resume_queue(name).await?.paused),
        "list" => {
            let state = if argument == "dead" { MessageState::Dead } else { MessageState::Scheduled };
            let row =
                |message: &ListedMessage| json!([message.position.offset, message.due_at, message.error]);
            list(&admin, name, state).await?.iter().map(row).collect()
        }
        "redrive" => {
            let dead = list(&admin, name, MessageState::Dead).await?;
            let chosen: Vec<_> = dead.into_iter().skip(1).map(|message| message.position).collect();
            let result = admin.redrive(name, (argument != "all").then_some(&chosen)).await?;
            json!([result.redriven, result.skipped.len()])
        }
        _ => bail!("unknown command {command}"),
    };
    print(result);
    Ok(())
}

async fn handle(client: Client, message: ReceivedMessage) -> anyhow::Result<Outcome> {
    print(format!("started {} {} {}", message.offset, message.deliveries, UNIX_EPOCH.elapsed()?.as_millis()));
    let Some(value) = &message.value else { return Ok(Outcome::Ack) };
    let job: Job = serde_json::from_slice(value)?;
    while job.obstacle.exists() {
        match job.action.as_str() {
            "wait" => tokio::time::sleep(Duration::from_millis(50)).await,
            "reject" => bail!(Reject::new(job.text)),
            "postpone" => return Ok(Outcome::Postpone(Duration::from_millis(job.delay_ms))),
            "store" => {
                let result = Record::new(message.offset.to_string());
                client.append().to(&job.text, result).ack([message.receipt]).send().await?;
                bail!("failure after the result");
            }
            _ => bail!(job.text),
        }
    }
    Ok(Outcome::Ack)
}

async fn list(admin: &Admin, queue: &str, state: MessageState) -> anyhow::Result<Vec<ListedMessage>> {
    let (mut messages, mut after) = (Vec::new(), None);
    loop {
        let page = admin.list_messages(queue, state, after.as_deref()).await?;
        messages.extend(page.messages);
        after = page.next_after;
        if after.is_none() {
            return Ok(messages);
        }
    }
}

#[expect(clippy::print_stdout, reason = "the scenarios read the output")]
fn print(line: impl std::fmt::Display) {
    println!("{line}");
}
