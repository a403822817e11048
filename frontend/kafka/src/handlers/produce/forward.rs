//! The batches of mirrored topics. A connection forwards one request at a time, which keeps their order.
//!
//! The answer of the source is passed on only if the topic still follows *afterwards*. A promotion reads the ends of the
//! source later than that, so they include every acknowledged record.
//!
//! Design: `docs/dev/design/mirrors.md`.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::problem::Problem;
use carnax_frontend_base::deliberate_bugs::DeliberateBug;
use carnax_frontend_base::metadata_client::topics::{FoundTopic, Topic, WantedTopic};
use carnax_frontend_log::append::accept::partitions::PartitionAppend;
use carnax_frontend_services::Services;

use crate::engines::Answer;
use crate::server::KafkaServer;

/// Topics that were queried after some moment.
struct Queried(BTreeMap<TopicId, FoundTopic>);

/// Returns the answers by the position of the append, and leaves the other appends for this cluster.
pub(super) async fn divert(
    KafkaServer { services, engines, .. }: &KafkaServer,
    appends: &mut Vec<PartitionAppend>,
) -> BTreeMap<usize, Answer> {
    // With an outdated phase, records would reach the source after the promotion.
    let following =
        Vec::from_iter(appends.iter().map(|append| &*append.topic).filter(|topic| follows(topic)));
    let before = Queried::now(services, following).await;

    let mut answers = BTreeMap::new();
    let mut forwarded = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for (at, mut append) in std::mem::take(appends).into_iter().enumerate() {
        match is_for_source(&before, &mut append) {
            Ok(false) => appends.push(append),
            Ok(true) if seen.insert((append.topic.id, append.partition)) => {
                drop(forwarded.insert(at, append))
            }
            refused => {
                answers.insert(
                    at,
                    Err(refused.err().unwrap_or_else(|| retry("duplicate partition in a forwarded request"))),
                );
            }
        }
    }

    let answered = engines.forward(&Vec::from_iter(forwarded.values())).await;
    let stored = forwarded.values().zip(&answered).filter(|(_, answer)| answer.is_ok());
    let stored = Vec::from_iter(stored.map(|(append, _)| &*append.topic));
    let after = Queried::now(services, stored).await;

    for ((at, append), mut answer) in forwarded.iter().zip(answered) {
        if answer.is_ok() && !services.settings.deliberate_bugs.makes(DeliberateBug::TrustForwardedWrites) {
            answer = after.get(&append.topic).and_then(|topic| check_forwards(&topic)).and(answer);
        }
        if let Err(problem) = &mut answer {
            *problem =
                Problem::new(ErrorCode::OutcomeUnknown, format!("forwarding failed: {}", problem.detail));
        }
        answers.insert(*at, answer);
    }
    answers
}

fn follows(topic: &Topic) -> bool {
    topic.mirror.as_ref().is_some_and(|mirror| !mirror.phase.is_promoted())
}

fn is_for_source(queried: &Queried, append: &mut PartitionAppend) -> Result<bool, Problem> {
    if follows(&append.topic) {
        append.topic = queried.get(&append.topic)?;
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
    async fn now(services: &Services, topics: Vec<&Topic>) -> Self {
        let wanted = WantedTopic::by_names(topics.iter().map(|topic| &topic.name));
        let found = services.topics.refresh_all(wanted).await;
        Self(topics.iter().map(|topic| topic.id).zip(found).collect())
    }

    /// The topic must be one of those that were queried.
    fn get(&self, topic: &Topic) -> FoundTopic {
        let found = self.0[&topic.id].clone()?;
        found.check_id(Some(topic.id)).map(|()| found)
    }
}

fn retry(detail: &str) -> Problem {
    Problem::new(ErrorCode::Unavailable, detail)
}
