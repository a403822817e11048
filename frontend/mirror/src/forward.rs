//! Sends the batches of Kafka producers to the source of their topics.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::BatchHeader;
use carnax_frontend_log::append::accept::partitions::PartitionAppend;
use carnax_kafka::KafkaError;
use carnax_kafka::client::records::{Produce, ProducedPartition};
use carnax_rpc::MessageRange;
use futures::future::{BoxFuture, join_all};
use tokio::time::{Instant, timeout_at};

use super::Mirrors;
use super::source::Target;

/// The five requests that a producer has in flight wait for each other, and it gives up after 30 s.
const TIMEOUT_MS: u16 = 5_000;

/// The errors that concern the producer. All others, such as that of a fence, concern the mirror.
const VERDICTS: [KafkaError; 9] = [
    KafkaError::CorruptMessage,
    KafkaError::DuplicateSequenceNumber,
    KafkaError::InvalidProducerEpoch,
    KafkaError::InvalidRecord,
    KafkaError::InvalidTimestamp,
    KafkaError::MessageTooLarge,
    KafkaError::OutOfOrderSequenceNumber,
    KafkaError::UnknownProducerId,
    KafkaError::UnsupportedCompressionType,
];

/// After a problem, the source may or may not have the batch.
pub type Answer = Result<ProducedPartition, Problem>;

/// The batches for one broker by topic and partition, with their positions in the request.
type Batches<'a> = BTreeMap<&'a str, BTreeMap<i32, (usize, &'a PartitionAppend)>>;

impl Mirrors {
    /// Returns the answers in the order of the appends, whose topics must have a mirror and whose partitions must differ.
    pub fn forward<'a>(&'a self, appends: &'a [&'a PartitionAppend]) -> BoxFuture<'a, Vec<Answer>> {
        Box::pin(async move {
            let deadline = Instant::now() + Duration::from_millis(TIMEOUT_MS.into());
            let mut answers = Vec::from_iter(appends.iter().map(|_| Err(no_answer())));
            let mut requests: BTreeMap<(&str, i32), Batches<'_>> = BTreeMap::new();
            let mut by_mirror = BTreeMap::<&str, Vec<usize>>::new();
            for (at, append) in appends.iter().enumerate() {
                let Some(mirror) = &append.topic.mirror else { continue };
                by_mirror.entry(&mirror.name).or_default().push(at);
            }

            for (name, positions) in by_mirror {
                let partitions =
                    Vec::from_iter(positions.iter().map(|at| {
                        (appends[*at].topic.name.to_string(), appends[*at].partition.0.cast_signed())
                    }));
                let leaders = async { self.sources.get(name).await?.leaders(&partitions).await };
                let Ok(leaders) = timeout_at(deadline, leaders).await else { return answers };
                let leaders = leaders.unwrap_or_else(|error| vec![Err(error); positions.len()]);
                for (at, leader) in positions.into_iter().zip(leaders) {
                    let append = appends[at];
                    match leader {
                        Ok(leader) => {
                            let batches = requests.entry((name, leader.broker)).or_default();
                            let of_topic = batches.entry(append.topic.name.as_str()).or_default();
                            of_topic.insert(append.partition.0.cast_signed(), (at, append));
                        }
                        Err(error) => answers[at] = Err(error.into()),
                    }
                }
            }

            let calls =
                Vec::from_iter(requests.iter().map(|((name, broker), batches)| {
                    timeout_at(deadline, self.send(name, *broker, batches))
                }));
            for (batches, result) in requests.values().zip(join_all(calls).await) {
                match result.unwrap_or_else(|_| Err(no_answer())) {
                    Ok(answered) => answered.into_iter().for_each(|(at, answer)| answers[at] = answer),
                    Err(problem) => {
                        batches
                            .values()
                            .flatten()
                            .for_each(|(_, (at, _))| answers[*at] = Err(problem.clone()));
                    }
                }
            }
            answers
        })
    }

    async fn send(
        &self,
        name: &str,
        broker: i32,
        batches: &Batches<'_>,
    ) -> Result<Vec<(usize, Answer)>, Problem> {
        let source = self.sources.get(name).await?;
        let mut request = Produce { timeout_ms: TIMEOUT_MS.into(), topics: Vec::new() };
        for (topic, partitions) in batches {
            let records = partitions.iter().map(|(index, (_, append))| (*index, append.records.clone()));
            request.topics.push(((*topic).to_owned(), records.collect()));
        }
        let mut answers = Vec::new();
        for (topic, partitions) in source.call(Target::Broker(broker), &request).await?.topics {
            for answer in partitions {
                let sent = batches.get(topic.as_str()).and_then(|sent| sent.get(&answer.partition));
                let Some((at, append)) = sent else { continue };
                if let Some(range) = stored_range(append, &answer) {
                    self.note_forwarded(range);
                }
                let is_verdict = VERDICTS.iter().any(|verdict| answer.error == *verdict);
                let checked = if is_verdict {
                    Ok(())
                } else {
                    source.check(answer.error, format_args!("topic {topic}"))
                };
                answers.push((*at, checked.map(|()| answer).map_err(Problem::from)));
            }
        }
        Ok(answers)
    }
}

fn stored_range(append: &PartitionAppend, answer: &ProducedPartition) -> Option<MessageRange> {
    let from = Offset(u64::try_from(answer.base_offset).ok().filter(|_| answer.error.is_ok())?);
    let delta = u64::try_from(BatchHeader::peek(&append.records).ok()?.0.last_offset_delta).ok()?;
    let on = TopicPartition { topic: append.topic.id, partition: append.partition };
    Some(MessageRange { on, from, to: from.checked_add(delta + 1)? })
}

fn no_answer() -> Problem {
    Problem::new(ErrorCode::Unavailable, "no answer from the source")
}
