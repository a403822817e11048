//! Opens a folder of `carnax dev`, and compares its responses before and after the last feature level is raised.

use anyhow::{Context, Result, ensure};
use carnax_acceptance::api::Call;
use carnax_core::time::Timestamp;
use carnax_metadata_node::standby::Bucket;
use carnax_object_store::ObjectStoreSettings;
use carnax_rpc::level::FLOOR;
use serde::Deserialize;
use serde_json::Value;

use crate::cluster::{NEW_ADDRESS, upgrade};
use crate::exchanges::contains;
use crate::sample::{release_folder, unpack};
use crate::servers::{Client, Site};

/// A request with the response of the release.
#[derive(Debug, Deserialize)]
struct Exchange {
    method: String,
    path: String,
    body: Value,
    key: String,
    answer: Value,
}

pub(crate) async fn check(commit: &str) -> Result<()> {
    let release = release_folder(commit);
    let exchanges = std::fs::read_to_string(release.join("answers.ndjson"))?;
    let mut exchanges: Vec<Exchange> =
        exchanges.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    // The default of this setting depends on the level.
    for settings in
        exchanges.iter_mut().filter_map(|exchange| exchange.answer.get_mut("settings")?.as_object_mut())
    {
        settings.remove("inline.bytes");
    }

    let written = exchanges.iter().filter_map(|exchange| last_append_time(&exchange.answer)).max();
    let written = Timestamp::from_millis(written.context("no append in the exchanges")?);

    let copy = unpack(&release.join("data.tar.gz"))?;
    let url = format!("file://{}", copy.path().join("data/objects").display()).parse()?;
    let store = carnax_object_store::open(&url, &ObjectStoreSettings::default()).await?;
    let site = Site::new(Bucket { store, url }, written);
    site.start_node(&copy.path().join("data/metadata"), NEW_ADDRESS, &["--backup", "off"])?;
    let client = site.start_frontend(vec![NEW_ADDRESS.to_owned()]).await?;

    ensure!(client.feature_level().await? == FLOOR, "not opened at the floor");
    compare(&client, &exchanges).await?;

    upgrade(&client).await?;
    compare(&client, &exchanges).await.context("after the upgrade")
}

async fn compare(client: &Client, exchanges: &[Exchange]) -> Result<()> {
    for Exchange { method, path, body, key, answer: expected } in exchanges {
        let call = match method.as_str() {
            "GET" => Call::get(path),
            _ if key.is_empty() => Call::post(path, body)?,
            _ => Call::post(path, body)?.header("idempotency-key", key),
        };
        let actual = client.send(&call).await.with_context(|| path.clone())?;
        ensure!(contains(&actual, expected), "{method} {path}\nexpected: {expected}\nactual: {actual}");
    }
    Ok(())
}

/// The latest `append_time` in the response to an append.
fn last_append_time(response: &Value) -> Option<i64> {
    response["results"].as_array()?.iter().filter_map(|result| result["append_time"].as_i64()).max()
}
