//! Goal: this build reads the data of earlier releases.
//!
//! Method: each folder next to this file contains the data of `carnax dev` of a release, and requests with the
//! responses of that release (both written by `write.sh`). A metadata node and a frontend in this process open a copy.
//! Their clocks start at the time of writing, because groups, producers and idempotency keys expire. Responses may have
//! additional fields. They are compared before and after the feature level is raised.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use carnax_acceptance::api::{Api, Call};
use carnax_acceptance::wait;
use carnax_core::time::Timestamp;
use carnax_metadata_node::{BackupSettings, Disk};
use carnax_object_store::{ObjectStore, ObjectStoreSettings};
use carnax_platform::clock::{Clock, SystemClock};
use carnax_platform::entropy::SystemEntropy;
use carnax_platform::network::TcpNetwork;
use carnax_sqs::MemoryQueues;
use clap::Parser;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::oneshot;

/// The token of `write.sh`.
const TOKEN: &str = "carnax_ops_0000000000000000000000000000000000000000";
const ANY_PORT: &str = "127.0.0.1:0";

/// A request with the response of the release.
#[derive(Debug, Deserialize)]
struct Exchange {
    method: String,
    path: String,
    body: Value,
    key: String,
    answer: Value,
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_get_the_same_responses_as_in_each_release() -> Result<()> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let mut releases: Vec<PathBuf> =
        std::fs::read_dir(here)?.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    releases.retain(|path| path.is_dir());
    ensure!(!releases.is_empty(), "no data of any release");
    for release in releases {
        check_release(&release).await.with_context(|| format!("data of {}", release.display()))?;
    }
    Ok(())
}

async fn check_release(release: &Path) -> Result<()> {
    let exchanges = std::fs::read_to_string(release.join("answers.ndjson"))?;
    let mut exchanges: Vec<Exchange> =
        exchanges.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let written = exchanges.iter().filter_map(|exchange| last_append_time(&exchange.answer)).max();
    let clock = PastClock::new(Timestamp::from_millis(written.context("no append in the exchanges")?));

    let copy = tempfile::tempdir()?;
    let archive = release.join("data.tar.gz");
    let unpacked = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(copy.path()).status();
    ensure!(unpacked.context("failed to run tar")?.success(), "failed to extract the archive");

    let address = start(&copy.path().join("data"), &Arc::new(clock)).await?;
    let api = Api::new([address]);
    compare(&api, &exchanges).await?;
    let upgrade = send(&api, Call::post("/v1/cluster/upgrade", &serde_json::json!({}))?).await?;
    ensure!(upgrade["raised"] == true, "the feature level was not raised: {upgrade}");
    // Defaults depend on the level.
    exchanges.retain(|exchange| exchange.path != "/v1/cluster/settings");
    compare(&api, &exchanges).await.context("after the upgrade")
}

async fn compare(api: &Api, exchanges: &[Exchange]) -> Result<()> {
    for exchange in exchanges {
        let Exchange { method, path, answer: expected, .. } = exchange;
        let actual = send_again(api, exchange).await?;
        ensure!(contains(&actual, expected), "{method} {path}\nexpected: {expected}\nactual: {actual}");
    }
    Ok(())
}

/// The latest `append_time` in the response to an append.
fn last_append_time(response: &Value) -> Option<i64> {
    response["results"].as_array()?.iter().filter_map(|result| result["append_time"].as_i64()).max()
}

async fn send_again(api: &Api, exchange: &Exchange) -> Result<Value> {
    let call = match exchange.method.as_str() {
        "GET" => Call::get(&exchange.path),
        _ if exchange.key.is_empty() => Call::post(&exchange.path, &exchange.body)?,
        _ => Call::post(&exchange.path, &exchange.body)?.header("idempotency-key", &exchange.key),
    };
    send(api, call).await.with_context(|| exchange.path.clone())
}

async fn send(api: &Api, call: Call) -> Result<Value> {
    let call = call.header("authorization", format!("Bearer {TOKEN}"));
    wait::until("a response", async || match api.call(0, &call).await {
        Ok(response) => Ok(Some(response)),
        // There may be no leader yet.
        Err(failure) if failure.retryable() => Ok(None),
        Err(failure) => Err(failure.into()),
    })
    .await
}

/// Whether `actual` equals `expected` except for additional fields.
fn contains(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => expected
            .iter()
            .all(|(name, expected)| actual.get(name).is_some_and(|actual| contains(actual, expected))),
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len()
                && actual.iter().zip(expected).all(|(actual, expected)| contains(actual, expected))
        }
        _ => actual == expected,
    }
}

/// A clock that starts in the past.
#[derive(Debug)]
struct PastClock {
    start: Timestamp,
    system: SystemClock,
}

impl PastClock {
    fn new(start: Timestamp) -> Self {
        Self { start, system: SystemClock::new() }
    }
}

impl Clock for PastClock {
    fn wall(&self) -> Timestamp {
        self.start.saturating_add(self.system.monotonic())
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic()
    }
}

#[derive(Debug, Parser)]
struct Node {
    #[command(flatten)]
    settings: carnax_metadata_node::Settings,
}

/// Starts both servers on a folder of `carnax dev`. Returns the address of the frontend. The servers run until the test
/// ends.
async fn start(folder: &Path, clock: &Arc<PastClock>) -> Result<String> {
    let metadata = folder.join("metadata");
    let objects = format!("file://{}", folder.join("objects").display());
    let store = carnax_object_store::open(&objects.parse()?, &ObjectStoreSettings::default()).await?;
    let flags = ["node", "--node-listen", ANY_PORT, "--http-listen", ANY_PORT, "--bootstrap", ANY_PORT];
    let folders = ["--object-store".as_ref(), objects.as_ref(), "--dir".as_ref(), metadata.as_os_str()];
    let mut settings = Node::try_parse_from(flags.iter().map(AsRef::as_ref).chain(folders))?.settings;
    settings.backup = BackupSettings::off();
    let (sender, address) = oneshot::channel();
    let components = carnax_metadata_node::Components {
        clock: Arc::clone(clock) as _,
        entropy: Arc::new(SystemEntropy),
        network: Arc::new(TcpNetwork),
        object_store: Arc::clone(&store),
        queues: Arc::new(MemoryQueues::default()),
        disk: Disk::Directory(metadata),
    };
    let listening = move |at: carnax_metadata_node::Listening| {
        let _ = sender.send(at.node);
    };
    tokio::spawn(Box::pin(carnax_metadata_node::run(settings, components, Default::default(), listening)));
    let node = address.await.context("the metadata node did not start")?;
    start_frontend(node.to_string(), &objects, store, clock).await
}

async fn start_frontend(
    node: String,
    objects: &str,
    object_store: Arc<dyn ObjectStore>,
    clock: &Arc<PastClock>,
) -> Result<String> {
    let mut settings = carnax_frontend::Settings::new(vec![node], objects.parse()?);
    ANY_PORT.clone_into(&mut settings.listen);
    let components = carnax_frontend::Components {
        clock: Arc::clone(clock) as _,
        entropy: Arc::new(SystemEntropy),
        network: Arc::new(TcpNetwork),
        object_store,
        queues: Arc::new(MemoryQueues::default()),
    };
    let (sender, address) = oneshot::channel();
    let listening = move |listening: carnax_frontend::Listening| {
        let _ = sender.send(listening.http);
    };
    tokio::spawn(Box::pin(carnax_frontend::run(settings, components, listening, std::future::pending())));
    Ok(address.await.context("the frontend did not start")?.to_string())
}
