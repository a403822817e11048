//! `carnax topic erase` and `erasures`. The cluster does the work; the commands only start and watch it.

use std::time::Duration;

use anyhow::{Context, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use carnax::Admin;
use carnax::admin::{EraseKeys, Erasure, ErasureState};
use carnax_core::time::Utc;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};

use crate::confirm::Confirmation;
use crate::exit::UsageError;
use crate::output::{Output, message, printable};
use crate::words::counted;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const NO_MATCH: &str = "no record or row has these keys. Unless they were deleted before, compare them with the keys that \
    `carnax consume --output json` shows";
const NOT_DECODED: &str = "warning: the cluster has not decoded the keys, and can miss some of their encodings; it may be older \
    than this program: upgrade it, run `carnax cluster upgrade`, and erase them again";

#[derive(Debug, Args)]
pub(crate) struct Erase {
    /// Name of the topic
    topic: String,
    /// Erase this key: its text, or its JSON if it has a schema; repeatable
    #[arg(long, required_unless_present = "key_base64", allow_negative_numbers = true, value_parser = NonEmptyStringValueParser::new())]
    key: Vec<String>,
    /// Erase the key with these bytes; repeatable
    #[arg(long, value_name = "BASE64")]
    key_base64: Vec<String>,
    /// Wait until the erasure has reached this stage; it continues after the command ends
    #[arg(long, value_enum, default_value = "unreadable")]
    wait: Wait,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, Args)]
pub(crate) struct Erasures {
    /// Name of the topic
    topic: String,
    /// Id of an erasure [default: list all]
    id: Option<u64>,
    /// Wait until the erasure has reached this stage
    #[arg(long, value_enum, requires = "id")]
    wait: Option<Wait>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Wait {
    /// The cluster has stored the request
    Started,
    /// The topic and its table no longer have the records
    Unreadable,
    /// The bucket has no copy either, which takes about a day by default
    Done,
}

impl Erase {
    pub(crate) async fn run(self, admin: &Admin, out: &mut Output) -> anyhow::Result<()> {
        let topic = &self.topic;
        let mut keys = self.key.iter().fold(EraseKeys::default(), EraseKeys::key);
        for key in &self.key_base64 {
            keys = keys.key_bytes(
                BASE64_STANDARD.decode(key).map_err(|_| UsageError("invalid base64 in --key-base64"))?,
            );
        }
        if self.confirmation.is_needed() {
            message("counting the records and rows first; --yes skips this");
            let counted = admin.erase_keys(topic, &keys.clone().dry_run(true)).await?;
            let counted = wait_for(admin, topic, counted, Wait::Unreadable).await?;
            let Erasure { records, rows, .. } = counted;
            let question = format!("erase {} from {topic} for good?", amounts(records, rows));
            self.confirmation.ask(admin, &question).await?;
        } else if self.confirmation.dry_run {
            Confirmation::name_cluster(admin).await;
        }
        let erasure = admin.erase_keys(topic, &keys.dry_run(self.confirmation.dry_run)).await?;
        message(&format!(
            "started; `carnax topic erasures {topic} {}` shows the progress at any time",
            erasure.id
        ));
        if erasure.keys.is_empty() {
            message(NOT_DECODED);
        }
        let names: Vec<_> = self.key.iter().chain(&self.key_base64).map(|key| printable(key)).collect();
        watch(admin, topic, erasure, &names, self.wait, out).await
    }
}

impl Erasures {
    pub(crate) async fn run(self, admin: &Admin, out: &mut Output) -> anyhow::Result<()> {
        if let Some(id) = self.id {
            let erasure = admin.describe_erasure(&self.topic, id).await?;
            return watch(admin, &self.topic, erasure, &[], self.wait.unwrap_or(Wait::Started), out).await;
        }
        let erasures = admin.list_erasures(&self.topic).await?;
        Ok(out.list(&["id", "started", "records", "rows", "state"], &erasures, |erasure| {
            let Erasure { id, started, records, rows, .. } = erasure;
            vec![
                id.to_string(),
                Utc(*started).to_string(),
                records.to_string(),
                rows.to_string(),
                state(erasure),
            ]
        })?)
    }
}

/// Waits until a point is reached, and prints the result. Keys without `names` are numbered.
async fn watch(
    admin: &Admin,
    topic: &str,
    erasure: Erasure,
    names: &[String],
    wait: Wait,
    out: &mut Output,
) -> anyhow::Result<()> {
    let erasure = wait_for(admin, topic, erasure, wait).await?;
    out.document(&erasure, |erasure| summary(erasure, names))?;
    out.flush()?;
    let missing = erasure.keys.iter().enumerate().filter(|(_, key)| key.records == 0 && key.rows == 0);
    for (position, _) in missing.filter(|_| has_searched(&erasure) && !is_without_match(&erasure)) {
        message(&format!("warning: no record or row has the key {}", name(names, position)));
    }
    let (skipped, undecodable) = (erasure.skipped_offsets, erasure.undecodable);
    ensure!(
        undecodable == 0,
        "{undecodable} records and rows stay because their keys could not be decoded ({}): import the schema with its \
         former id and erase again, or give the bytes of the keys with --key-base64",
        printable(erasure.error.as_deref().unwrap_or_default())
    );
    ensure!(
        skipped == 0,
        "{} skipped: restore the objects and erase again, or delete the records",
        counted(skipped, "offset")
    );
    ensure!(!is_without_match(&erasure) || erasure.dry_run, NO_MATCH);
    if is_without_match(&erasure) {
        message(NO_MATCH);
    }
    Ok(())
}

/// Prints each change until a point is reached.
async fn wait_for(admin: &Admin, topic: &str, mut erasure: Erasure, wait: Wait) -> anyhow::Result<Erasure> {
    let mut shown = String::new();
    while !(wait == Wait::Started
        || erasure.finished.is_some()
        || wait == Wait::Unreadable && has_searched(&erasure))
    {
        let line = progress(&erasure);
        if line != shown {
            message(&line);
            shown = line;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        erasure = admin
            .describe_erasure(topic, erasure.id)
            .await
            .context("cannot read the progress of the erasure")?;
    }
    Ok(erasure)
}

fn has_searched(erasure: &Erasure) -> bool {
    erasure.finished.is_some() || erasure.state == ErasureState::Copies
}

fn is_without_match(erasure: &Erasure) -> bool {
    has_searched(erasure) && erasure.records == 0 && erasure.rows == 0
}

fn state(erasure: &Erasure) -> String {
    let state = match erasure.state {
        ErasureState::Log => &format!("searching the partitions, {}%", erasure.percent),
        ErasureState::Table => "searching the table",
        _ if erasure.skipped_offsets > 0 => "incomplete",
        ErasureState::Copies if is_without_match(erasure) => {
            "nothing found, but the bucket may have deleted records"
        }
        _ if is_without_match(erasure) => "nothing found",
        ErasureState::Copies => "no longer readable, but the bucket may have copies",
        ErasureState::Done if erasure.dry_run => "nothing was erased",
        ErasureState::Done => "done, the bucket has no copy",
        _ => "unknown",
    };
    format!("{}{state}", if erasure.dry_run { "dry run, " } else { "" })
}

fn progress(erasure: &Erasure) -> String {
    let mut text = format!("{}: {}", amounts(erasure.records, erasure.rows), state(erasure));
    text.extend(erasure.waits_for.iter().map(|wait| format!("\n  waiting for {wait}")));
    text.extend(erasure.error.iter().map(|error| format!("\n  last error: {}", printable(error))));
    text
}

fn name(names: &[String], position: usize) -> String {
    names.get(position).cloned().unwrap_or_else(|| format!("number {}", position + 1))
}

fn summary(erasure: &Erasure, names: &[String]) -> String {
    let mut text = progress(erasure) + "\n";
    for (position, key) in erasure.keys.iter().enumerate().filter(|_| erasure.keys.len() > 1) {
        text += &format!("  key {}: {}\n", name(names, position), amounts(key.records, key.rows));
    }
    text.extend(
        erasure.expected_by.map(Utc).map(|time| format!("  the last copy is due for deletion by {time}\n")),
    );
    text.extend(erasure.finished.map(Utc).map(|time| format!("  finished at {time}\n")));
    text += "not reached:\n";
    text.extend(erasure.not_reached.iter().map(|place| format!("  {place}\n")));
    text
}

fn amounts(records: u64, rows: u64) -> String {
    format!("{} and {}", counted(records, "record"), counted(rows, "row"))
}
