//! The batches of mirrored topics. A connection forwards one request at a time, which keeps their order.
//!
//! The answer of the source is passed on only if the topic still follows *afterwards*. A promotion reads the ends of the
//! source later than that, so they include every acknowledged record.
//!
//! Design: `docs/dev/design/mirrors.md`.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::problem::Problem;
use carnax_frontend_base::deliberate_bugs::DeliberateBug;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_frontend_log::append::accept::partitions::PartitionAppend;
use carnax_frontend_log::append::failed_batches::FailedBatches;
use carnax_frontend_services::Services;

use crate::engines::Answer;
use crate::server::KafkaServer;

/// Topics that were queried after some moment.
#[derive(Default)]
struct Queried(BTreeMap<TopicId, Result<Arc<Topic>, Problem>>);

/// Returns the answers by the position of the append, and leaves the other appends for this cluster.
pub(super) async fn divert(
    KafkaServer { services, engines, .. }: &KafkaServer,
    failed: &FailedBatches,
    appends: &mut Vec<PartitionAppend>,
) -> BTreeMap<usize, Answer> {
    let (mut before, mut after) = (Queried::default(), Queried::default());
    let (mut answers, mut forwarded, mut seen) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
    for (at, mut append) in std::mem::take(appends).into_iter().enumerate() {
        if append.topic.mirror.is_some()
            && let Err(problem) = failed.check_order(&append)
        {
            answers.insert(at, Err(problem));
            continue;
        }
        match is_for_source(services, &mut before, &mut append).await {
            Ok(false) => appends.push(append),
            Ok(true) if seen.insert((append.topic.id, append.partition)) => {
                drop(forwarded.insert(at, append))
            }
            refused => {
                failed.note_append(&append);
                answers.insert(
                    at,
                    Err(refused.err().unwrap_or_else(|| retry("duplicate partition in a forwarded request"))),
                );
            }
        }
    }
    let answered = engines.forward(&Vec::from_iter(forwarded.values())).await;
    for ((at, append), mut answer) in forwarded.iter().zip(answered) {
        if answer.is_ok() && !services.settings.deliberate_bugs.makes(DeliberateBug::TrustForwardedWrites) {
            answer =
                after.get(services, &append.topic).await.and_then(|topic| check_forwards(&topic)).and(answer);
        }
        if let Err(problem) = &mut answer {
            failed.note_append(append);
            *problem =
                Problem::new(ErrorCode::OutcomeUnknown, format!("forwarding failed: {}", problem.detail));
        }
        answers.insert(*at, answer);
    }
    answers
}

async fn is_for_source(
    services: &Services,
    queried: &mut Queried,
    append: &mut PartitionAppend,
) -> Result<bool, Problem> {
    let follows = |topic: &Topic| topic.mirror.as_ref().is_some_and(|mirror| !mirror.phase.is_promoted());
    // With an outdated phase, records would reach the source after the promotion.
    if follows(&append.topic) {
        append.topic = queried.get(services, &append.topic).await?;
    }
    // The state machine refuses transactions until the promotion.
    if !follows(&append.topic) || append.transaction.is_some() {
        return Ok(false);
    }
    check_forwards(&append.topic).map(|()| true)
}

fn check_forwards(topic: &Topic) -> Result<(), Problem> {
    if topic.mirror.as_ref().is_some_and(|mirror| mirror.forwards) {
        return Ok(());
    }
    Err(retry(&format!("topic {} follows a mirror that is being promoted, or lacks --forward", topic.name)))
}

impl Queried {
    async fn get(&mut self, services: &Services, topic: &Topic) -> Result<Arc<Topic>, Problem> {
        let found = match self.0.entry(topic.id) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(new) => new.insert(services.topics.refresh(&topic.name).await).clone(),
        }?;
        found.check_id(Some(topic.id)).map(|()| found)
    }
}

fn retry(detail: &str) -> Problem {
    Problem::new(ErrorCode::Unavailable, detail)
}
