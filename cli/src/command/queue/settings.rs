//! `carnax queue create` and `carnax queue alter`. The API changes topics only by replacing the whole queue, so both read it
//! first.

use std::collections::BTreeSet;

use anyhow::ensure;
use carnax::admin::{PutQueue, QueueDetails, QueueResponse};
use carnax::queue::AlterQueue;
use carnax::{Admin, Client, ErrorCode};
use carnax_platform::quantity;
use carnax_rpc::QueueConfig;
use clap::{Args, ValueEnum};

use crate::confirm::Confirmation;
use crate::exit::UsageError;
use crate::parse;
use crate::words::number;

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of the queue
    queue: String,
    /// Deliver the records of this topic; repeatable [default with --partitions: a topic with the name of the queue]
    #[arg(long, required_unless_present = "partitions")]
    topic: Vec<String>,
    /// Create each missing topic with this many partitions, which take turns
    #[arg(long, value_name = "N")]
    partitions: Option<u32>,
    /// Set where the queue starts in its topics
    #[arg(long, value_enum, default_value = "earliest")]
    start: Start,
    /// Set a configuration entry, such as lease.ms, deliveries.max, backoff.ms, order, rate.max or concurrency.max; repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse::name_and_value)]
    config: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub(crate) struct Alter {
    /// Name of the queue
    queue: String,
    /// Add a topic; repeatable
    #[arg(long, value_name = "TOPIC")]
    add_topic: Vec<String>,
    /// Remove a topic, whose unfinished messages are delivered only if it returns within 7 days; repeatable
    #[arg(long, value_name = "TOPIC")]
    remove_topic: Vec<String>,
    /// Set where the queue starts in added topics
    #[arg(long, value_enum, default_value = "earliest")]
    start: Start,
    /// Set a configuration entry; repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse::name_and_value)]
    config: Vec<(String, String)>,
    /// Reset a configuration entry to its default; repeatable
    #[arg(long, value_name = "NAME", value_parser = QueueConfig::NAMES)]
    reset: Vec<String>,
    /// Change or remove the dead-letter topic even if that discards dead messages
    #[arg(long)]
    discard_dead: bool,
    /// Do not ask before a shorter retention.wait.ms lets jobs expire; without a terminal, such a change needs this
    #[arg(long, short)]
    yes: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Start {
    Earliest,
    Latest,
}

impl Create {
    pub(super) async fn run(self, admin: &Admin) -> anyhow::Result<QueueDetails> {
        let Self { queue, topic, partitions, start, config } = self;
        let topics = BTreeSet::from_iter(if topic.is_empty() { vec![queue.clone()] } else { topic });
        let existing = match admin.queue_details(&queue).await {
            Err(error) if error.is(ErrorCode::QueueNotFound) => None,
            details => Some(details?),
        };
        if let Some(existing) = &existing {
            ensure!(
                is_identical(&existing.queue, &topics, &config)?,
                "queue {queue} exists with other settings: use carnax queue alter"
            );
        }

        if let Some(partitions) = partitions {
            for topic in &topics {
                create_missing_topic(admin, topic, partitions).await?;
            }
        }

        if let Some(existing) = existing.filter(|existing| existing.dead_letters_stopped.is_none()) {
            return Ok(existing);
        }
        admin.put_queue(&queue, &settings(topics, start, config)).await?;
        Ok(admin.queue_details(&queue).await?)
    }
}

impl Alter {
    pub(super) async fn run(self, client: &Client) -> anyhow::Result<QueueDetails> {
        let Self { queue, add_topic, remove_topic, start, config, reset, discard_dead, yes } = self;
        if add_topic.is_empty() && remove_topic.is_empty() && config.is_empty() && reset.is_empty() {
            let usage = "no change given: use --config, --reset, --add-topic or --remove-topic";
            return Err(UsageError(usage).into());
        }

        let admin = client.admin();
        let QueueDetails { queue: existing, dead_letters_stopped, counts, .. } =
            admin.queue_details(&queue).await?;

        let confirmation = Confirmation::without_dry_run(yes);
        let jobs = counts.waiting + counts.scheduled + counts.leased + counts.dead;
        if confirmation.is_missing() && jobs > 0 && shortens_wait(&existing, &config, &reset) {
            let loss = format!("  removes  jobs if overdue: at most {}\n", number(jobs));
            confirmation.ask(&admin, &format!("{loss}change queue {queue}?")).await?;
        }

        // Replacing the queue also takes over its dead letters, but can undo a concurrent change.
        let mut names = config.iter().map(|(name, _)| name).chain(&reset);
        let must_replace = !add_topic.is_empty()
            || !remove_topic.is_empty()
            || dead_letters_stopped.is_some()
            || names.any(|name| name == QueueConfig::DEAD_LETTER_TOPIC);
        if !must_replace {
            let change = reset.iter().fold(AlterQueue::default(), AlterQueue::reset);
            let change = config.iter().fold(change, |change, (name, value)| change.set(name, value));
            return Ok(client.queue(&queue).alter(&change).await?);
        }

        let mut topics = topics_of(&existing);
        for topic in &remove_topic {
            ensure!(topics.remove(topic), "queue {queue} has no topic {topic:?}");
        }
        topics.extend(add_topic);
        let kept = existing.config.into_iter().filter(|(name, _)| !reset.contains(name));
        let definition = settings(topics, start, kept.chain(config));
        let definition = if discard_dead { definition.discard_dead() } else { definition };
        admin.put_queue(&queue, &definition).await?;
        Ok(admin.queue_details(&queue).await?)
    }
}

/// Whether a change lowers the time for which retention and compaction wait for jobs. The server refuses an invalid value.
fn shortens_wait(existing: &QueueResponse, config: &[(String, String)], reset: &[String]) -> bool {
    const NAME: &str = QueueConfig::RETENTION_WAIT_MS;
    let given = config.iter().rfind(|(name, _)| name == NAME);
    let new = match given {
        Some((_, value)) => plain_value(NAME, value).parse().ok(),
        None => reset.iter().any(|name| name == NAME).then(|| QueueConfig::default().retention_wait_ms),
    };

    let old = existing.config.get(NAME).and_then(|value| value.parse::<u32>().ok());
    new.zip(old).is_some_and(|(new, old)| new < old)
}

fn is_identical(
    existing: &QueueResponse,
    topics: &BTreeSet<String>,
    config: &[(String, String)],
) -> anyhow::Result<bool> {
    let given = config.iter().map(|(name, value)| (name.clone(), plain_value(name, value))).collect();
    let wanted = QueueConfig::from_entries(&given)?.to_entries();

    let has_config = wanted.iter().all(|(name, value)| existing.config.get(name) == Some(value));
    Ok(has_config && *topics == topics_of(existing))
}

/// A value as servers store it.
fn plain_value(name: &str, value: &str) -> String {
    let duration = quantity::duration(value).ok().filter(|_| name.ends_with(".ms"));
    duration.map_or_else(|| value.to_owned(), |duration| duration.as_millis().to_string())
}

async fn create_missing_topic(admin: &Admin, topic: &str, partitions: u32) -> anyhow::Result<()> {
    match admin.topic_details(topic).await {
        Ok(existing) => ensure!(
            existing.partitions == partitions,
            "partition count mismatch on topic {topic}: expected {partitions}, actual {}; use carnax topic alter",
            existing.partitions
        ),
        Err(error) if error.is(ErrorCode::TopicNotFound) => {
            admin.create_topic(topic, partitions, &[]).await?;
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

fn topics_of(queue: &QueueResponse) -> BTreeSet<String> {
    queue.topics.iter().map(ToString::to_string).collect()
}

/// A later entry of the configuration replaces an earlier one.
fn settings(
    topics: BTreeSet<String>,
    start: Start,
    config: impl IntoIterator<Item = (String, String)>,
) -> PutQueue {
    let settings = match start {
        Start::Earliest => PutQueue::new(topics),
        Start::Latest => PutQueue::new(topics).start_at_latest(),
    };
    config.into_iter().fold(settings, |settings, (name, value)| settings.set(name, value))
}
