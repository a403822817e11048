//! The dry runs of the routes that remove the messages of a queue.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_log::queue::named;
use carnax_frontend_log::queue::single::Messages;
use carnax_frontend_services::Services;
use carnax_rpc::{DescribeQueue, QueueStart};
use http::{HeaderMap, Uri};

use super::details::{MessageCounts, QueueDetails};
use super::{ResetQueueRequest, position, queue_name};
use crate::body::{read_document, read_document_bytes};
use crate::dry_run::{self, DryRun};
use crate::parameters;
use crate::problem::Failure;

pub(crate) async fn delete(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
) -> Result<DryRun, Failure> {
    Ok(removing_all(&counts(&services, &queue, &caller).await?))
}

pub(crate) async fn purge(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<DryRun, Failure> {
    dry_run::check_no_options(&uri, &read_document_bytes(&services, body, &headers).await?.0)?;
    check_topics(&services, &queue, &caller).await?;
    Ok(removing_all(&counts(&services, &queue, &caller).await?))
}

pub(crate) async fn reset(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<DryRun, Failure> {
    let ResetQueueRequest { to } = read_document(&services, body, &headers).await?;
    check_topics(&services, &queue, &caller).await?;
    let (to, counts) = (position("to", &to)?, counts(&services, &queue, &caller).await?);
    Ok(match to {
        QueueStart::Latest => removing_all(&counts),
        QueueStart::Earliest => DryRun::removing([("leases", counts.leased), ("dead_messages", counts.dead)])
            .with_note(Some("all records of its topics are delivered again, also those of finished and cancelled messages")),
    })
}

async fn check_topics(services: &Services, queue: &str, caller: &Caller) -> Result<(), Problem> {
    let queue = parameters::group(queue)?;
    Messages { queues: &services.queues, queue: &queue, caller }.describe_own().await.map(drop)
}

async fn counts(services: &Services, queue: &str, caller: &Caller) -> Result<MessageCounts, Problem> {
    let queue = queue_name(services, queue).await?;
    let described = services.client.query(DescribeQueue { queue: queue.clone(), with_details: true }).await;
    Ok(QueueDetails::of(services, described.map_err(|problem| named(&queue, problem))?, caller).await?.counts)
}

fn removing_all(&MessageCounts { waiting, scheduled, leased, dead }: &MessageCounts) -> DryRun {
    DryRun::removing([
        ("waiting_messages", waiting),
        ("scheduled_messages", scheduled),
        ("leased_messages", leased),
        ("dead_messages", dead),
    ])
}
