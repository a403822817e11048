//! `carnax mirror` without a subcommand: copies topics to another cluster.
//!
//! Each append to the destination also stores how far its partition was copied. A mirror therefore needs no state of its own:
//! after a failure, it opens a new [`Session`], in the same way as the next process after a crash. A topic that cannot
//! be copied is suspended, and the others continue.

mod batches;
mod clusters;
mod description;
mod destination;
mod groups;
mod managed;
mod meter;
mod offset_map;
mod omissions;
mod open;
mod origins;
mod partition;
mod progress;
mod restrictions;
mod selection;
mod session;
mod suspensions;
mod topic;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use carnax::admin::QueueDetails;
use carnax::group::TopicPattern;
use carnax::topic::TopicName;
use carnax_core::time::Backoff;
use clap::Args;
use serde::Serialize;

use crate::interrupt::{Interrupted, Interrupts};
use crate::options::GlobalOptions;
use crate::output::Output;
use crate::parse;
use crate::wait_notice::WaitNotice;
use crate::words::{counted, number, size};

use clusters::Clusters;
use groups::{GroupTranslator, TranslatedGroup};
use meter::Meter;
use open::Opener;
use selection::GroupPattern;
use session::Session;
use suspensions::{Suspensions, is_recoverable};

/// The environment variable that may hold the access token for the destination.
const TOKEN_VARIABLE: &str = "CARNAX_TO_TOKEN";
/// The time for which a partition with many records can delay others.
const TURN: Duration = Duration::from_secs(2);
/// The shortest time between two checks for new records, which limits the number of small appends.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Additional time between checks, for each topic.
const CHECK_INTERVAL_PER_TOPIC: Duration = Duration::from_millis(5);
const GROUPS_INTERVAL: Duration = Duration::from_secs(5);
/// The time until new topics are found, and suspended ones are tried again.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(10);
/// Sessions in a row that may fail without a copied record, unless the mirror follows the source.
const FAILURES_MAX: u32 = 3;
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), max: Duration::from_secs(30) };

#[derive(Debug, Args)]
#[command(
    after_help = "Example: carnax mirror 'orders*' --to http://10.0.0.1:8080 --groups 'billing*' --follow",
    subcommand_negates_reqs = true,
    disable_help_subcommand = true,
    mut_subcommands = managed::unless_copying
)]
pub(crate) struct Mirror {
    #[command(subcommand)]
    action: Option<managed::Action>,
    /// Names of topics, or patterns with * and ?
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<TopicPattern>,
    /// Copy to the cluster of these frontends; --endpoint selects the source
    #[arg(
        long,
        env = "CARNAX_TO_ENDPOINT",
        value_name = "URL[,URL…]",
        value_delimiter = ',',
        required = true
    )]
    to: Vec<String>,
    /// Read the access token for the destination from a file [default: the token in CARNAX_TO_TOKEN]
    #[arg(long, env = "CARNAX_TO_TOKEN_FILE", value_name = "FILE", value_parser = parse::path())]
    to_token_file: Option<PathBuf>,
    /// Read the CA bundle for https endpoints of the destination from a PEM file [default: the CAs of the operating system]
    #[arg(long, env = "CARNAX_TO_CA_FILE", value_name = "FILE", value_parser = parse::path())]
    to_ca_file: Option<PathBuf>,
    /// Translate the committed offsets of these groups, by name or pattern; repeatable
    #[arg(long, value_name = "GROUP", value_parser = GroupPattern::parse)]
    groups: Vec<GroupPattern>,
    /// Wait for new records, partitions and topics instead of stopping at the current end
    #[arg(long)]
    follow: bool,
    /// Allow copying to destination topics that already have records of another origin
    #[arg(long)]
    into_existing: bool,
    /// Continue with a warning if records were deleted in the source before they were copied
    #[arg(long)]
    skip_deleted: bool,
    /// Copy this many partitions at the same time; each needs up to 16 MiB of memory
    #[arg(long, value_name = "PARTITIONS", default_value = "16", value_parser = clap::value_parser!(u16).range(1..=1_000))]
    concurrency: u16,
}

#[derive(Debug, Default, Serialize)]
struct Summary {
    topics: usize,
    partitions: usize,
    records: u64,
    bytes: u64,
    seconds: f64,
    groups: Vec<TranslatedGroup>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    omitted_queues: Vec<QueueDetails>,
}

impl Mirror {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        if let Some(action) = self.action {
            return Box::pin(action.run(global, out)).await;
        }
        let to = GlobalOptions {
            endpoint: self.to.clone(),
            token_file: self.to_token_file.clone(),
            token_variable: TOKEN_VARIABLE,
            ca_file: self.to_ca_file.clone(),
            wait_notice: WaitNotice::default(),
            ..global.clone()
        };
        let clusters =
            Clusters { source: global.client()?, destination: to.client().context("destination")? };
        let meter = Meter::new();
        let started = Instant::now();
        let mut summary = Summary::default();
        let mut suspensions = Suspensions::new(&meter);
        let mut interrupts = Interrupts::new()?;
        let result = tokio::select! {
            result = Box::pin(self.copy(&clusters, &meter, &mut suspensions, &mut summary)) => result,
            () = interrupts.next() => match self.follow {
                true => Ok(()),
                false => Err(Interrupted.into()),
            },
            never = to.wait_notice.print() => match never {},
        };
        meter.clear();
        summary.records = meter.records();
        summary.bytes = meter.bytes();
        summary.seconds = started.elapsed().as_secs_f64();
        if let (Err(_), copied @ 1..) = (&result, summary.records) {
            let context = format!(
                "stopped after {}; run the same command again to continue",
                counted(copied, "record")
            );
            return result.context(context);
        }
        result?;
        suspensions.check()?;
        out.document(&summary, Summary::text)?;
        omissions::check_finished(&summary.omitted_queues)
    }

    /// Opens sessions until one succeeds.
    async fn copy(
        &self,
        clusters: &Clusters,
        meter: &Meter,
        suspensions: &mut Suspensions<'_>,
        summary: &mut Summary,
    ) -> anyhow::Result<()> {
        let patterns = &self.groups;
        selection::check_groups(&clusters.source, patterns).await?;
        let selected = selection::topics(&clusters.source, &self.topics).await?;
        selection::check_topics(&selected, &self.topics)?;
        progress::check_access(&clusters.destination).await?;
        if self.follow {
            omissions::report_queues(&clusters.source, patterns, &selected, meter).await?;
        }
        let mut groups = GroupTranslator { clusters, patterns, meter, reported: BTreeSet::new() };
        let opener = Opener { clusters, meter, into_existing: self.into_existing };
        let mut failures = 0;
        loop {
            let copied_before = meter.records();
            let result = match self.follow {
                true => Box::pin(self.follow_source(opener, &mut groups, suspensions, summary)).await,
                false => {
                    Box::pin(self.copy_to_end(opener, &selected, &mut groups, suspensions, summary)).await
                }
            };
            let Err(error) = result else { return Ok(()) };
            if meter.records() > copied_before {
                failures = 0;
            }
            failures += 1;
            if !is_recoverable(&error) || (failures > FAILURES_MAX && !self.follow) {
                return Err(error);
            }
            let delay = BACKOFF.delay(failures);
            meter.message(&format!("{error:#}; continuing in {delay:?}"));
            tokio::time::sleep(delay).await;
        }
    }

    /// A session that copies the records that exist now.
    async fn copy_to_end(
        &self,
        opener: Opener<'_>,
        selected: &BTreeSet<TopicName>,
        groups: &mut GroupTranslator<'_>,
        suspensions: &mut Suspensions<'_>,
        summary: &mut Summary,
    ) -> anyhow::Result<()> {
        let mut session = Session::new(opener, self.skip_deleted);
        session.select(selected, suspensions).await?;
        loop {
            session.copy(self.concurrency.into(), None, suspensions).await?;
            if session.is_caught_up() {
                break;
            }
        }
        (summary.topics, summary.partitions) = (session.topic_count(), session.partition_count());
        summary.groups = groups.translate(&session).await?;
        let (source, meter) = (&opener.clusters.source, opener.meter);
        if summary.groups.is_empty() && !self.groups.is_empty() {
            meter.message("warning: no group of --groups has offsets in the copied topics");
        }
        summary.omitted_queues = omissions::report_queues(source, &self.groups, selected, meter).await?;
        omissions::report_transactions(source, selected, meter).await
    }

    /// A session that ends with an error, or when all topics are suspended.
    async fn follow_source(
        &self,
        opener: Opener<'_>,
        groups: &mut GroupTranslator<'_>,
        suspensions: &mut Suspensions<'_>,
        summary: &mut Summary,
    ) -> anyhow::Result<()> {
        let mut session = Session::new(opener, self.skip_deleted);
        let mut is_up_to_date = false;
        let mut groups_translated: Option<Instant> = None;
        let mut discovered: Option<Instant> = None;
        loop {
            if discovered.is_none_or(|last| last.elapsed() >= DISCOVERY_INTERVAL) {
                let selected = selection::topics(&opener.clusters.source, &self.topics).await?;
                session.select(&selected, suspensions).await?;
                discovered = Some(Instant::now());
            }
            let started = Instant::now();
            let has_records =
                session.copy(self.concurrency.into(), Some(started + TURN), suspensions).await?;
            (summary.topics, summary.partitions) = (session.topic_count(), session.partition_count());
            if summary.topics == 0 {
                ensure!(!suspensions.is_empty(), "all selected topics were deleted in the source");
                return Ok(());
            }
            if groups_translated.is_none_or(|last| last.elapsed() >= GROUPS_INTERVAL) {
                summary.groups = groups.translate(&session).await?;
                groups_translated = Some(Instant::now());
            }
            if !suspensions.is_empty() {
                is_up_to_date = false;
            } else if !has_records && !is_up_to_date {
                opener.meter.message("all records are copied, waiting for new ones");
                is_up_to_date = true;
            }
            let per_topic = CHECK_INTERVAL_PER_TOPIC * u32::try_from(summary.topics).unwrap_or(u32::MAX);
            tokio::time::sleep_until((started + CHECK_INTERVAL.max(per_topic)).into()).await;
        }
    }
}

impl Summary {
    fn text(&self) -> String {
        let Self { topics, partitions, records, bytes, seconds, groups, .. } = self;
        let rate = *records as f64 / seconds.max(0.001);
        let mut text = format!(
            "{}, {}, {} records/s from {} of {}\n",
            counted(records, "record"),
            size(*bytes),
            number(rate.round()),
            counted(partitions, "partition"),
            counted(topics, "topic")
        );
        for TranslatedGroup { group, offsets, .. } in groups {
            text.push_str(&format!("group {group}: {} translated\n", counted(offsets, "offset")));
        }
        text
    }
}
