//! Counts the messages that a change of a queue removes.

use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_services::Services;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{DescribeQueue, ListQueues, QueueConfig, QueueDescription, QueueStart, REDRIVE_SUFFIX};

use super::PAGE_QUEUES_MAX;
use super::details::{MessageCounts, QueueDetails};
use crate::dry_run::DryRun;

/// The server cannot tell a recurring job from another scheduled one.
const ENDS_SERIES: &str = "scheduled jobs are given up too, so a recurring job stops until its next run is enqueued again, \
                           for example by restarting a worker";
const RUNS_AGAIN: &str = "all records of its topics are delivered again, also those of finished and cancelled messages, \
                          and several with the same once key";

/// The warning for a command that gives up all jobs of a queue.
pub(super) async fn warning(services: &Services, queue: &GroupName) -> Result<Option<&'static str>, Problem> {
    let described = services.client.query(DescribeQueue { queue: queue.clone(), with_details: true }).await?;
    Ok((described.scheduled > 0 || described.has_scheduled).then_some(ENDS_SERIES))
}

pub(super) async fn warning_of_reset(
    services: &Services,
    queue: &GroupName,
    to: QueueStart,
) -> Result<Option<&'static str>, Problem> {
    match to {
        QueueStart::Latest => warning(services, queue).await,
        QueueStart::Earliest => Ok(Some(RUNS_AGAIN)),
    }
}

pub(super) async fn by_purge(
    services: &Services,
    queue: &GroupName,
    caller: &Caller,
) -> Result<DryRun, Problem> {
    Ok(of_all(services, queue, caller).await?.with_note(warning(services, queue).await?))
}

pub(super) async fn of_all(
    services: &Services,
    queue: &GroupName,
    caller: &Caller,
) -> Result<DryRun, Problem> {
    Ok(removing_all(&counts(services, queue, caller).await?))
}

pub(super) async fn by_reset(
    services: &Services,
    queue: &GroupName,
    to: QueueStart,
    caller: &Caller,
) -> Result<DryRun, Problem> {
    let counts = counts(services, queue, caller).await?;

    let removed = match to {
        QueueStart::Latest => removing_all(&counts),
        QueueStart::Earliest => DryRun::removing([("leases", counts.leased), ("dead_messages", counts.dead)]),
    };
    Ok(removed.with_note(warning_of_reset(services, queue, to).await?))
}

/// The queues that the caller may describe and that may have messages in a topic, with an upper bound of their number.
pub(crate) async fn messages_in(
    services: &Services,
    topic: &TopicName,
    caller: &Caller,
) -> Result<Vec<(GroupName, u64)>, Problem> {
    let mut query = ListQueues { prefix: String::new(), after: None, limit: PAGE_QUEUES_MAX };
    let mut found = Vec::new();
    let mut more = true;
    while more {
        let page = services.client.query(query.clone()).await.map_err(Problem::described)?;
        query.after = page.queues.last().map(|last| last.queue.clone());
        more = page.more && query.after.is_some();
        for queue in page.queues {
            let count = messages_max(&queue, topic);
            if count > 0 && caller.may(Operation::Describe, Resource::Group(queue.queue.as_str())) {
                found.push((queue.queue, count));
            }
        }
    }
    Ok(found)
}

/// A queue counts the messages of all its topics together.
fn messages_max(queue: &QueueDescription, topic: &TopicName) -> u64 {
    // The messages of a queue that records redrives are the dead letters of another one.
    if queue.queue.as_str().ends_with(REDRIVE_SUFFIX) {
        0
    } else if queue.topics.iter().any(|own| own.name == *topic) {
        queue.counts.backlog + queue.scheduled + queue.counts.leased + queue.counts.dead + queue.kept
    } else if queue.config.get(QueueConfig::DEAD_LETTER_TOPIC).is_some_and(|name| name == topic.as_str()) {
        queue.dead_letters
    } else {
        0
    }
}

async fn counts(services: &Services, queue: &GroupName, caller: &Caller) -> Result<MessageCounts, Problem> {
    let described = services.client.query(DescribeQueue { queue: queue.clone(), with_details: true }).await?;
    Ok(QueueDetails::of(services, described, caller).await?.counts)
}

fn removing_all(&MessageCounts { waiting, scheduled, leased, dead }: &MessageCounts) -> DryRun {
    DryRun::removing([
        ("waiting_messages", waiting),
        ("scheduled_messages", scheduled),
        ("leased_messages", leased),
        ("dead_messages", dead),
    ])
}
