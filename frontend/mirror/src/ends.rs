//! Asks the source for the offsets that the copy of a forwarding mirror cannot tell, because it lacks the latest records.
//!
//! Design: `docs/dev/design/mirrors.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_kafka::client::records::{ListedOffset, WantedOffset};
use carnax_kafka::message::IsolationLevel;
use carnax_platform::log_repeated;
use futures::future::{BoxFuture, join_all};
use tokio::time::{Instant, timeout};

use super::{Mirrors, lock};

const SOURCE_TIME_MAX: Duration = Duration::from_secs(5);
/// How long lookups fail at once after a timeout. Otherwise a silent source would delay every fetch that reaches the end of
/// a partition, and with it the other partitions of that consumer.
const SILENCE: Duration = Duration::from_secs(10);

/// The lookups for one source.
#[derive(Default)]
struct Lookups {
    /// The position of each in the request.
    positions: Vec<usize>,
    partitions: Vec<(String, i32)>,
    timestamps: Vec<i64>,
}

impl Mirrors {
    /// Returns the answers in the order of the lookups, whose topics must have a mirror and whose partitions must differ.
    ///
    /// Every error is `unavailable`: it concerns the mirror, and the client can only wait.
    pub fn source_offsets<'a>(
        &'a self,
        wanted: &'a [(&'a Topic, WantedOffset)],
        isolation: IsolationLevel,
    ) -> BoxFuture<'a, Vec<Result<ListedOffset, Problem>>> {
        Box::pin(async move {
            let mut by_mirror = BTreeMap::<&str, Lookups>::new();
            for (at, (topic, one)) in wanted.iter().enumerate() {
                let Some(mirror) = &topic.mirror else { continue };
                let lookups = by_mirror.entry(&mirror.name).or_default();
                lookups.positions.push(at);
                lookups.partitions.push((topic.name.to_string(), one.partition));
                lookups.timestamps.push(one.timestamp);
            }

            let calls =
                Vec::from_iter(by_mirror.iter().map(|(name, lookups)| self.ask(name, lookups, isolation)));
            let listed = join_all(calls).await;

            let mut answers = vec![Err("no answer".to_owned()); wanted.len()];
            for (lookups, listed) in by_mirror.values().zip(listed) {
                for (at, answer) in lookups.positions.iter().zip(listed) {
                    answers[*at] = answer;
                }
            }
            let answers = wanted.iter().zip(answers);
            answers.map(|((topic, _), answer)| answer.map_err(|reason| failure(topic, &reason))).collect()
        })
    }

    /// Returns no answers if the source is silent.
    async fn ask(
        &self,
        name: &str,
        lookups: &Lookups,
        isolation: IsolationLevel,
    ) -> Vec<Result<ListedOffset, String>> {
        if lock(&self.silent_sources).get(name).is_some_and(|until| Instant::now() < *until) {
            return Vec::new();
        }

        let Lookups { partitions, timestamps, .. } = lookups;
        let call = async {
            match self.sources.get(name).await {
                Ok(source) => {
                    source
                        .list_offsets(partitions, timestamps, isolation == IsolationLevel::ReadCommitted)
                        .await
                }
                Err(error) => vec![Err(error); partitions.len()],
            }
        };
        let Ok(listed) = timeout(SOURCE_TIME_MAX, Box::pin(call)).await else {
            let now = Instant::now();
            let mut silent = lock(&self.silent_sources);
            silent.retain(|_, until| now < *until);
            silent.insert(name.to_owned(), now + SILENCE);
            return Vec::new();
        };
        listed.into_iter().map(|answer| answer.map_err(|error| error.to_string())).collect()
    }
}

/// Kafka clients get only an error code, so the cause is logged.
fn failure(topic: &Topic, reason: &str) -> Problem {
    log_repeated!(warn, topic = %topic.name, reason, "failed to get the end of a forwarded topic from its source");
    Problem::new(
        ErrorCode::Unavailable,
        format!("end of topic {} at its source unknown: {reason}", topic.name),
    )
}
