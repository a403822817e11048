//! `carnax cluster verify`: compares the objects of the bucket with the manifests of the metadata cluster.

use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context, bail, ensure};
use carnax_frontend::verify::{
    Depth, ObjectTotals, Problem, Progress, Records, Report, Step, Unreferenced, VerifyError, VerifySettings,
};
use carnax_object_store::ObjectStoreUrl;
use carnax_platform::clock::SystemClock;
use carnax_platform::network::{Network, TcpNetwork};
use carnax_platform::tls::{ClusterTls, ClusterTlsSettings, Part};
use clap::Args;
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};

use crate::embedded::NodeSocket;
use crate::object_store::S3Options;
use crate::options::GlobalOptions;
use crate::output::Output;
use crate::words::counted;

/// Problems in the text output. The JSON output has up to 10,000.
const PRINTED_PROBLEMS_MAX: usize = 50;
/// Lost ranges of records that are printed for one problem.
const PRINTED_RANGES_MAX: usize = 3;

#[derive(Debug, Args)]
#[command(after_help = "Example: carnax cluster verify --deep --concurrency 64")]
pub(crate) struct Verify {
    /// Connect to these metadata nodes [default: those of the frontend at --endpoint]
    #[arg(long, env = "CARNAX_METADATA", value_delimiter = ',', value_name = "HOST:PORT,…")]
    metadata: Vec<String>,
    /// Verify this object store, s3://bucket/prefix, gs://…, az://… or file:///dir [default: that of the frontend at --endpoint]
    #[arg(long, env = "CARNAX_OBJECT_STORE", value_name = "URL")]
    object_store: Option<ObjectStoreUrl>,
    #[command(flatten)]
    s3: S3Options,
    /// Read all objects, verify all checksums and decode all records
    #[arg(long, conflicts_with = "listing_only")]
    deep: bool,
    /// List the objects without reading them
    #[arg(long)]
    listing_only: bool,
    /// Set the number of concurrent requests to the object store
    #[arg(long, value_name = "REQUESTS", default_value = "16")]
    concurrency: usize,
    #[command(flatten)]
    tls: ClusterTlsSettings,
}

struct Target {
    metadata: Vec<String>,
    object_store: ObjectStoreUrl,
    /// The way to the node of `carnax dev`.
    socket: Option<NodeSocket>,
}

impl Verify {
    pub(crate) async fn run(self, global: &GlobalOptions, out: &mut Output) -> anyhow::Result<()> {
        let target = self.target(global).await?;
        let store = self.s3.open(&target.object_store).await?;
        let addresses = target.metadata.iter().map(String::as_str);
        self.tls.check_cluster("where metadata nodes listen", addresses)?;
        let tls = ClusterTls::open(&self.tls, Part::Frontend, Arc::new(SystemClock::new()))?;
        let network: Arc<dyn Network> = match (target.socket, tls) {
            (Some(socket), _) => Arc::new(socket),
            (None, Some(tls)) => Arc::new(tls.network(Arc::new(TcpNetwork))),
            (None, None) => Arc::new(TcpNetwork),
        };
        let depth = if self.deep {
            Depth::Records
        } else if self.listing_only {
            Depth::Listing
        } else {
            Depth::Footers
        };
        let settings = VerifySettings { metadata: target.metadata, depth, concurrency: self.concurrency };
        let bars = StepBars::default();
        let on_progress = |progress: Progress| bars.update(progress);
        let result = Box::pin(carnax_frontend::verify::verify(&settings, network, store, &on_progress)).await;
        bars.finish();
        let report = result.map_err(Incomplete)?;
        out.document(&report, description)?;
        out.flush()?;
        match report.problem_count {
            0 => Ok(()),
            count => bail!("{} found", counted(count, "problem")),
        }
    }

    /// Asks a frontend for the addresses that the options do not name.
    async fn target(&self, global: &GlobalOptions) -> anyhow::Result<Target> {
        if let (false, Some(url)) = (self.metadata.is_empty(), &self.object_store) {
            return Ok(Target { metadata: self.metadata.clone(), object_store: url.clone(), socket: None });
        }
        let cluster = global.client()?.admin().cluster().await;
        let cluster = cluster.context("no frontend reachable: use --metadata and --object-store")?;
        let metadata: Vec<String> = if self.metadata.is_empty() {
            let leader = cluster.metadata.leader;
            let mut nodes = cluster.metadata.nodes;
            nodes.sort_by_key(|node| Some(node.node) != leader);
            nodes.into_iter().map(|node| node.address).collect()
        } else {
            self.metadata.clone()
        };
        ensure!(!metadata.is_empty(), "the frontend reports no metadata nodes: use --metadata");
        let object_store = match &self.object_store {
            Some(url) => url.clone(),
            None => cluster
                .object_store
                .parse()
                .context("the frontend reports an invalid object store: use --object-store")?,
        };
        let is_embedded = metadata.iter().any(|address| NodeSocket::is_needed(address));
        let socket = cluster.metadata.cluster.filter(|_| is_embedded).map(NodeSocket::new);
        Ok(Target { metadata, object_store, socket })
    }
}

/// The source determines whether a retry may help.
#[derive(Debug, thiserror::Error)]
#[error("verification incomplete, without a result")]
struct Incomplete(#[source] VerifyError);

/// A progress bar for the current step, visible only if standard error is a terminal.
#[derive(Default)]
struct StepBars(Mutex<Option<StepBar>>);

struct StepBar {
    step: Step,
    bar: ProgressBar,
}

impl StepBars {
    fn update(&self, progress: Progress) {
        let mut current = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(previous) = current.take_if(|current| current.step != progress.step) {
            previous.bar.finish_and_clear();
        }
        let StepBar { bar, .. } = current.get_or_insert_with(|| StepBar::new(progress.step));
        if progress.total > 0 {
            bar.set_length(progress.total);
        }
        bar.set_position(progress.done);
        if progress.problems > 0 {
            bar.set_message(counted(progress.problems, "problem"));
        }
    }

    fn finish(&self) {
        if let Some(current) = self.0.lock().unwrap_or_else(PoisonError::into_inner).take() {
            current.bar.finish_and_clear();
        }
    }
}

impl StepBar {
    fn new(step: Step) -> Self {
        let template = match step {
            Step::Manifests => "{spinner} manifests {pos} {msg} {elapsed_precise}",
            Step::Listing => "bucket  {wide_bar} {percent}% {msg} {elapsed_precise}",
            Step::Objects => "objects {wide_bar} {percent}% {msg} {elapsed_precise} eta {eta_precise}",
        };
        let bar = if step == Step::Manifests { ProgressBar::new_spinner() } else { ProgressBar::new(0) };
        let bar = match ProgressStyle::with_template(template) {
            Ok(style) => bar.with_style(style),
            Err(_) => bar,
        };
        Self { step, bar }
    }
}

fn description(report: &Report) -> String {
    let checked = &report.checked;
    let depth = match report.depth {
        Depth::Listing => "listed".to_owned(),
        Depth::Footers => format!("{} compared with footers", counted(checked.slices, "slice")),
        Depth::Records => {
            format!("{} in {} decoded", counted(checked.records, "record"), counted(checked.batches, "batch"))
        }
    };
    let bucket = &report.bucket;
    let mut text = format!(
        "checked       {}, {}: {depth}\n\
         bucket        {}, {}, of which {} are for a restore\n",
        counted(checked.segments, "segment"),
        HumanBytes(checked.bytes),
        counted(bucket.objects, "object"),
        HumanBytes(bucket.bytes),
        report.backup.objects
    );
    let tables = &report.tables;
    if tables.objects > 0 {
        text.push_str(&format!(
            "tables        {}, {}\n",
            counted(tables.objects, "file"),
            HumanBytes(tables.bytes)
        ));
    }
    for (reason, objects) in &report.unreferenced {
        text.push_str(&format!("unreferenced  {}\n", unreferenced_line(*reason, objects)));
    }
    text.push_str(&format!("problems      {}\n", report.problem_count));
    for problem in report.problems.iter().take(PRINTED_PROBLEMS_MAX) {
        text.push_str(&format!("  {}\n", problem_line(problem)));
    }
    if report.problem_count > PRINTED_PROBLEMS_MAX as u64 {
        text.push_str("  … and more: --output json shows up to 10,000 of them\n");
    }
    text
}

fn unreferenced_line(reason: Unreferenced, objects: &ObjectTotals) -> String {
    let meaning = match reason {
        Unreferenced::Young => "young: they may still be committed",
        Unreferenced::Dead => "dead: workers delete them after the grace period",
        Unreferenced::Orphan => "orphans: never committed, workers delete them",
        Unreferenced::EarlierIncarnation => "lost in a restore: kept until they are discarded",
        Unreferenced::LaterIncarnation => "of a later incarnation: this cluster was restored elsewhere",
        Unreferenced::NotOurs => "foreign: not written by Carnax",
    };
    let example = objects.keys.first().map(|key| format!(", such as {key}")).unwrap_or_default();
    format!("{}, {}: {meaning}{example}", counted(objects.objects, "object"), HumanBytes(objects.bytes))
}

fn problem_line(problem: &Problem) -> String {
    let mut line = format!("{} {}: {}", problem.kind.as_str(), problem.key, problem.detail);
    for range in problem.records.iter().take(PRINTED_RANGES_MAX) {
        let Records { topic, topic_id, partition, base_offset, end_offset } = range;
        let topic = topic.clone().unwrap_or_else(|| topic_id.to_string());
        line.push_str(&format!("; {topic}/{partition} offsets {base_offset} to {end_offset}"));
    }
    if problem.records.len() > PRINTED_RANGES_MAX {
        line.push_str(&format!(" and {}", counted(problem.records.len() - PRINTED_RANGES_MAX, "more range")));
    }
    line
}
