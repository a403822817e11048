//! `carnax mirror promote`.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use carnax::Admin;
use carnax::admin::{Mirror, MirrorState, MirroredTopic, Promotion};
use carnax_core::time::Utc;
use clap::Args;

use super::inspect;
use crate::confirm::Confirmation;
use crate::output::{Output, or_dash, printable, table};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Twice the time after which a worker gives up.
const WAIT_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
#[command(
    after_help = "Example: carnax mirror promote old",
    mut_arg("dry_run", |option| option.help("Only list what the topics would lose, and exit with 1 if there is any such thing"))
)]
pub(crate) struct Promote {
    /// Name of the mirror
    name: String,
    /// Topics to promote [default: all; the mirror then adds no new topics]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Promote at once because the source is gone; uncopied records are lost
    #[arg(long)]
    force: bool,
    /// Confirm that no application writes to the source any more, so that no fence is needed
    #[arg(long, conflicts_with = "force")]
    writers_stopped: bool,
    /// Skip this many offsets beyond the known lag in each partition [default: 1000000]
    #[arg(long, value_name = "N", requires = "force")]
    offset_margin: Option<u32>,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Promote {
    pub(super) async fn run(self, admin: &Admin, out: &mut Output) -> anyhow::Result<()> {
        let Self { name, topics, force, writers_stopped, offset_margin, confirmation } = self;
        if force && confirmation.is_missing() {
            let Mirror { lag_seconds, lag_offsets, .. } = admin.describe_mirror(&name).await?;
            confirmation.ask(admin, &format!(
                "Mirror {name} is {lag_seconds} s and at least {lag_offsets} offsets behind. Give up the records that are not copied?"
            )).await?;
        }
        let mut promotion = Promotion::default();
        (promotion.topics, promotion.writers_stopped) = (topics, writers_stopped);
        (promotion.force, promotion.offset_margin) = (force, offset_margin);
        let mut preview = promotion.clone();
        preview.dry_run = true;
        if confirmation.dry_run {
            Confirmation::name_cluster(admin).await;
            let mirror = admin.promote_mirror(&name, &preview).await?;
            out.document(&mirror, |mirror| inspect::list(&mirror.findings))?;
            out.flush()?;
            ensure!(inspect::passes(&mirror.findings), "the promotion would lose what the errors name");
            return Ok(());
        }
        if !force && confirmation.is_missing() {
            let findings = admin.promote_mirror(&name, &preview).await?.findings;
            if !inspect::passes(&findings) {
                let question = format!("{}Promote, and lose what the errors name?", inspect::list(&findings));
                confirmation.ask(admin, &question).await?;
            }
        }
        let started = Instant::now();
        let mut mirror = admin.promote_mirror(&name, &promotion).await?;
        let findings = std::mem::take(&mut mirror.findings);
        loop {
            mirror
                .topics
                .retain(|topic| promotion.topics.is_empty() || promotion.topics.contains(&topic.name));
            if mirror.topics.iter().all(|topic| topic.phase != MirrorState::Draining) {
                break;
            }
            ensure!(
                started.elapsed() < WAIT_MAX,
                "topics are still draining: see `carnax mirror status {name}`"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
            mirror = admin.describe_mirror(&name).await?;
        }
        let left = Vec::from_iter(mirror.topics.iter().filter(|topic| topic.phase != MirrorState::Promoted));
        if let Some(first) = left.first() {
            let failure = printable(first.failure.as_deref().unwrap_or("it was added meanwhile"));
            bail!(
                "{} of {} topics still follow the source, such as {}: {failure}",
                left.len(),
                mirror.topics.len(),
                first.name
            );
        }
        mirror.findings = findings;
        Ok(out.document(&mirror, |mirror| summary(&mirror.topics) + &inspect::list(&mirror.findings))?)
    }
}

fn summary(topics: &[MirroredTopic]) -> String {
    let (forced, planned): (Vec<_>, Vec<_>) = topics.iter().partition(|topic| topic.forced);
    let planned = String::from_iter(planned.iter().map(|topic| {
        let has_skipped = topic.partitions.iter().any(|one| one.skipped_from.is_some());
        format!(
            "promoted {} with all records{}\n",
            topic.name,
            if has_skipped { " that the source still has" } else { "" }
        )
    }));
    if forced.is_empty() {
        return planned;
    }
    let rows = forced.iter().flat_map(|topic| {
        let since = topic.complete_at.map_or("any time".to_owned(), |time| Utc(time).to_string());
        topic.partitions.iter().map(move |one| {
            // After a truncation or a new topic at the source, equal offsets have other records.
            let copied = one.copied_end.filter(|_| !topic.diverged);
            let known = or_dash(copied.map(|copied| one.source_end.since(copied)));
            vec![
                format!("{}/{}", topic.name, one.partition),
                if topic.diverged { "0".to_owned() } else { or_dash(copied) },
                since.clone(),
                known,
                or_dash(one.first_new_offset),
            ]
        })
    });
    let heading = ["partition", "from offset", "written since", "known offsets", "new records from"];
    format!("{planned}promoted by force; these records of the source may be lost:\n{}", table(&heading, rows))
}
