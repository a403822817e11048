//! An example to copy: a Lambda function that SQS invokes when a topic has new records. It counts flights and late
//! flights into another topic, each flight exactly once, regardless of failures.
//!
//! ```text
//!  commits ──▶ wake-up ──▶ SQS ──▶ this function ──▶ get group offsets ──▶ read ──▶ count ──▶ append counts and commit offsets
//!                           ▲            │                                                     in one command
//!                           └────────────┘ messages with unread records
//! ```
//!
//! | file | contents |
//! |---|---|
//! | `wakeup` | the SQS event and the response to it; pure |
//! | `catch_up` | reads records, and appends the counts together with the group offsets |
//! | `drain` | with `CARNAX_QUEUE` instead: receives messages, and appends the counts together with their acknowledgements |
//! | `parameter` | reads the access token from the Parameter Store |
//! | `count` | computes the output from the records; pure: replace it with your own |
//!
//! Why each record is counted exactly once: a commit event only states that records exist, up to a certain offset. The
//! function starts at the committed offset of the group, which changes in the same command that stores the counts. If
//! an event arrives twice, late, or at two functions at the same time, the second function finds nothing to do. A
//! function that fails before this command has had no effect. If it fails afterwards, SQS delivers the message again,
//! and the next invocation finds nothing to do.
//!
//! With a queue, the events only start the function. Any number of invocations share even one partition, because each
//! counts the messages that it has leased.
//!
//! | variable | meaning |
//! |---|---|
//! | `CARNAX_ENDPOINT` | the frontends: `http://HOST:PORT[,…]` |
//! | `CARNAX_TOKEN` | the access token (default: none) |
//! | `CARNAX_TOKEN_PARAMETER` | instead, the name or ARN of a parameter with the token (default: none) |
//! | `CARNAX_SIGN` | `aws` or `off` (default: without a token, requests to function URLs are signed) |
//! | `CARNAX_INPUT`, `CARNAX_OUTPUT` | the topics (default: `flights`, `late-flights`) |
//! | `CARNAX_GROUP` | the group, which must have no members (default: `late-flights`) |
//! | `CARNAX_QUEUE` | a queue with one topic, which replaces the input and the group (default: none) |
//! | `CARNAX_RECORDS_MAX` | the approximate number of records per invocation (default: 10000); SQS starts another one for the rest |

mod catch_up;
mod count;
mod drain;
mod parameter;
mod wakeup;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context;
use carnax::{Client, Sign};
use lambda_runtime::{Error, LambdaEvent, service_fn};
use tokio::time::Instant;

use catch_up::Progress;
use wakeup::{Batch, BatchResponse};

/// The time between the response and the deadline of the invocation.
const MARGIN: Duration = Duration::from_millis(500);

struct Settings {
    endpoints: Vec<String>,
    token: Option<String>,
    token_parameter: Option<String>,
    sign: Sign,
    input: String,
    output: String,
    group: String,
    queue: Option<String>,
    records_max: usize,
}

impl Settings {
    fn read() -> anyhow::Result<Self> {
        let variable = |name, default: &str| std::env::var(name).unwrap_or_else(|_| default.to_owned());
        let endpoints = std::env::var("CARNAX_ENDPOINT").context("CARNAX_ENDPOINT is not set")?;
        Ok(Self {
            endpoints: endpoints.split(',').map(str::to_owned).collect(),
            token: std::env::var("CARNAX_TOKEN").ok(),
            token_parameter: std::env::var("CARNAX_TOKEN_PARAMETER").ok(),
            sign: variable("CARNAX_SIGN", "").parse()?,
            input: variable("CARNAX_INPUT", "flights"),
            output: variable("CARNAX_OUTPUT", "late-flights"),
            group: variable("CARNAX_GROUP", "late-flights"),
            queue: std::env::var("CARNAX_QUEUE").ok(),
            records_max: variable("CARNAX_RECORDS_MAX", "10000")
                .parse()
                .context("CARNAX_RECORDS_MAX is not a number")?,
        })
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    tracing_subscriber::fmt().json().with_writer(std::io::stderr).init();
    let settings = Arc::new(Settings::read()?);
    let handle = move |event: LambdaEvent<Batch>| {
        let settings = Arc::clone(&settings);
        async move { handle(&settings, event).await }
    };
    lambda_runtime::run(service_fn(handle)).await
}

async fn handle(settings: &Settings, event: LambdaEvent<Batch>) -> Result<BatchResponse, Error> {
    let time = time_left(event.context.deadline).saturating_sub(MARGIN);
    let deadline = Instant::now() + time;
    // Each invocation uses a new client: Lambda may freeze the function for hours between two events, and connections
    // do not survive that.
    let mut builder = Client::builder()
        .endpoints(&settings.endpoints)
        .sign(settings.sign)
        .request_timeout(Duration::from_secs(5))
        .operation_timeout(time);
    let token = match &settings.token_parameter {
        Some(name) => Some(parameter::read(name).await?),
        None => settings.token.clone(),
    };
    if let Some(token) = &token {
        builder = builder.token(token);
    }
    let client = builder.build()?;
    if let Some(queue) = &settings.queue {
        let is_empty = until(deadline, Box::pin(drain::run(&client, settings, queue, deadline))).await;
        return Ok(event.payload.returning(|_| is_empty != Some(true)));
    }
    let wakeups = event.payload.wakeups(&settings.input);
    let mut progress = Progress::default();
    until(deadline, Box::pin(catch_up::run(&client, settings, &wakeups, &mut progress))).await;
    Ok(event.payload.response(&wakeups, |wakeup| progress.covers(wakeup)))
}

/// Runs work that can be cancelled at any point. Returns none if it fails or reaches the deadline.
async fn until<T>(deadline: Instant, work: impl Future<Output = anyhow::Result<T>>) -> Option<T> {
    match tokio::time::timeout_at(deadline, work).await {
        Ok(Ok(value)) => return Some(value),
        Ok(Err(error)) => {
            tracing::error!(
                error = format!("{error:#}"),
                "failed to process records, returning messages to the queue"
            );
        }
        Err(_) => tracing::warn!("time limit reached, returning messages to the queue"),
    }
    None
}

/// Returns the time until the deadline, which is in milliseconds since 1970.
fn time_left(deadline: u64) -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Duration::from_millis(deadline).saturating_sub(now)
}
