//! ShareAcknowledge, and the acknowledgements in ShareFetch: those of one request are settled with one command.

use std::collections::BTreeMap;

use carnax_core::id::TopicPartition;
use carnax_core::limits::{SETTLED_MESSAGES_MAX, SETTLEMENTS_MAX};
use carnax_core::offset::Offset;
use carnax_frontend_base::access::Caller;
use carnax_kafka::KafkaError;
use carnax_kafka::message::share::records::{
    AcknowledgementBatch, CLOSE_SESSION, OPEN_SESSION, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
    ShareAcknowledgedPartition, ShareTopic,
};
use carnax_rpc::{
    LeaseRef, MessageRange, QueueConfig, SettleAction, SettleMessages, Settlement, UnsettledReason,
};

use super::super::consumer::invalid;
use super::queues;
use super::session::{Member, ShareSession};
use super::topics::{self, PartitionKey, Topics};
use crate::error::{self, Refusal};
use crate::server::{KafkaServer, report};

/// The outcome of the acknowledgements of a request.
#[derive(Debug, Default)]
pub(super) struct Settled {
    /// The partitions in which not all of them took effect.
    pub(super) failures: BTreeMap<PartitionKey, Refusal>,
    /// The duration of renewed leases; 0 if unknown.
    pub(super) lease_ms: i32,
}

/// The valid acknowledgements of a request.
#[derive(Debug, Default)]
struct Actions {
    ranges: Vec<(MessageRange, SettleAction)>,
    offsets: u64,
}

pub(crate) async fn acknowledge(
    server: &KafkaServer,
    caller: &Caller,
    session: &ShareSession,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    Box::pin(answer(server, caller, session, &request)).await.unwrap_or_else(|refusal| {
        let (error, error_message) = refusal.into_fields();
        ShareAcknowledgeResponse { error, error_message, ..Default::default() }
    })
}

async fn answer(
    server: &KafkaServer,
    caller: &Caller,
    session: &ShareSession,
    request: &ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, Refusal> {
    let member = Member::check(caller, request.group_id.as_deref(), request.member_id.as_deref())?;
    let epoch = request.share_session_epoch;
    if epoch == OPEN_SESSION || epoch < CLOSE_SESSION {
        return Err(KafkaError::InvalidShareSessionEpoch.into());
    }
    let named: Vec<PartitionKey> = topics::named(&request.topics).map(|(key, _)| key).collect();
    let found = Topics::find(server, caller, &named).await;
    let mut settled = settle(server, &member, &found, &request.topics, request.is_renew_ack).await;
    if epoch == CLOSE_SESSION && session.member() == Some(member) {
        session.close(server).await;
    }
    let mut partitions = BTreeMap::new();
    for key in named {
        partitions.entry(key).or_insert_with(|| {
            let (error, error_message) = settled.take(key);
            ShareAcknowledgedPartition { partition_index: key.1, error, error_message }
        });
    }
    Ok(ShareAcknowledgeResponse {
        error: KafkaError::None,
        error_message: None,
        acquisition_lock_timeout_ms: settled.lease_ms,
        responses: topics::by_topic(partitions),
    })
}

/// Applies the acknowledgements in the partitions of a request. `may_renew` is the flag of the request.
pub(super) async fn settle(
    server: &KafkaServer,
    member: &Member,
    found: &Topics,
    named: &[ShareTopic],
    may_renew: bool,
) -> Settled {
    let mut settled = Settled::default();
    let ranges = valid_ranges(found, named, may_renew, &mut settled);
    if ranges.is_empty() {
        return settled;
    }
    let lease = LeaseRef::Holder(member.id.clone());
    let settlements = ranges
        .iter()
        .map(|&(range, action)| Settlement { range, lease: lease.clone(), action, error: None })
        .collect();
    let command = SettleMessages { queue: member.queue.clone(), settlements, release: None };
    match server.services.queues.settle(command).await {
        Ok(reply) => {
            for part in reply.unsettled {
                let Some((range, action)) = ranges.get(part.settlement) else { continue };
                // The command may have been repeated, so a finished record is not a failure.
                if part.reason == UnsettledReason::LeaseLost || matches!(action, SettleAction::Renew { .. }) {
                    settled.failures.entry(topics::key(range.on)).or_insert_with(|| {
                        let message = format!("the member has no lease on offset {}", part.from);
                        Refusal { error: KafkaError::InvalidRecordState, message }
                    });
                }
            }
        }
        Err(problem) => {
            report(server, "ShareAcknowledge", &problem);
            let refusal = || Refusal::new(error::acknowledgement(problem.code), &problem.detail);
            for (range, _) in &ranges {
                settled.failures.entry(topics::key(range.on)).or_insert_with(refusal);
            }
        }
    }
    if may_renew && let Ok(Some(queue)) = queues::find(server, &member.queue, false).await {
        let lease_ms = QueueConfig::from_entries(&queue.config).map_or(0, |config| config.lease_ms);
        settled.lease_ms = i32::try_from(lease_ms).unwrap_or(i32::MAX);
    }
    settled
}

/// The number of settlements that the partitions of a request can become.
pub(crate) fn settlement_count(named: &[ShareTopic]) -> usize {
    let batches = topics::named(named).flat_map(|(_, partition)| &partition.acknowledgement_batches);
    batches.flat_map(|batch| batch.acknowledge_types.chunk_by(u8::eq)).take(SETTLEMENTS_MAX).count()
}

/// Records the failures of the other partitions.
fn valid_ranges(
    found: &Topics,
    named: &[ShareTopic],
    may_renew: bool,
    settled: &mut Settled,
) -> Vec<(MessageRange, SettleAction)> {
    let mut actions = Actions::default();
    for (key, partition) in topics::named(named) {
        let batches = &partition.acknowledgement_batches;
        if batches.is_empty() || settled.failures.contains_key(&key) {
            continue;
        }
        let on = found.partition(key).map_err(Refusal::from);
        if let Err(refusal) = on.and_then(|on| actions.add_all(on, batches, may_renew)) {
            settled.failures.insert(key, refusal);
        }
    }
    actions.ranges
}

impl Settled {
    /// The error of a partition and its message.
    pub(super) fn take(&mut self, key: PartitionKey) -> (KafkaError, Option<String>) {
        self.failures.remove(&key).map_or((KafkaError::None, None), Refusal::into_fields)
    }
}

impl Actions {
    /// Adds all batches of a partition, or none.
    fn add_all(
        &mut self,
        on: TopicPartition,
        batches: &[AcknowledgementBatch],
        may_renew: bool,
    ) -> Result<(), Refusal> {
        let (count, offsets) = (self.ranges.len(), self.offsets);
        let added = batches.iter().try_fold(0, |end, batch| self.add(on, batch, end, may_renew));
        if added.is_err() {
            self.ranges.truncate(count);
            self.offsets = offsets;
        }
        added.map(drop)
    }

    /// Adds a batch that follows one with the end `previous_end`, and returns its own end.
    fn add(
        &mut self,
        on: TopicPartition,
        batch: &AcknowledgementBatch,
        previous_end: u64,
        may_renew: bool,
    ) -> Result<u64, Refusal> {
        let (mut from, end) = match (u64::try_from(batch.first_offset), u64::try_from(batch.last_offset)) {
            (Ok(first), Ok(last)) if previous_end <= first && first <= last => (first, last + 1),
            _ => return Err(invalid("acknowledged offsets are negative or not ascending")),
        };
        let types = &batch.acknowledge_types;
        if types.len() != 1 && types.len() as u64 != end - from {
            return Err(invalid("an acknowledgement needs one type, or one for each offset"));
        }
        self.offsets += end - from;
        for run in types.chunk_by(u8::eq) {
            if self.offsets > SETTLED_MESSAGES_MAX || self.ranges.len() >= SETTLEMENTS_MAX {
                let limits = format!("{SETTLED_MESSAGES_MAX} offsets in {SETTLEMENTS_MAX} ranges");
                return Err(invalid(&format!("too many acknowledgements in a request: limit {limits}")));
            }
            let to = if types.len() == 1 { end } else { from + run.len() as u64 };
            self.ranges
                .push((MessageRange { on, from: Offset(from), to: Offset(to) }, action(run[0], may_renew)?));
            from = to;
        }
        Ok(end)
    }
}

fn action(acknowledge_type: u8, may_renew: bool) -> Result<SettleAction, Refusal> {
    match acknowledge_type {
        AcknowledgementBatch::GAP | AcknowledgementBatch::ACCEPT => Ok(SettleAction::Acknowledge),
        AcknowledgementBatch::RELEASE => Ok(SettleAction::Retry { default_delay_ms: 0 }),
        AcknowledgementBatch::REJECT => Ok(SettleAction::Reject),
        AcknowledgementBatch::RENEW if may_renew => Ok(SettleAction::Renew { lease_ms: None }),
        AcknowledgementBatch::RENEW => Err(invalid("a renewal needs request version 2 with IsRenewAck set")),
        other => Err(invalid(&format!("unknown acknowledgement type {other}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ranges for batches, given as first offset, last offset and types.
    fn ranges(batches: &[(i64, i64, &[u8])], may_renew: bool) -> Option<Vec<(u64, u64, SettleAction)>> {
        let batch = |&(first_offset, last_offset, types): &(i64, i64, &[u8])| AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: types.to_vec().into(),
        };
        let (on, mut actions) = (topics::possible_partition(([1; 16], 0)).unwrap(), Actions::default());
        let added = actions.add_all(on, &batches.iter().map(batch).collect::<Vec<_>>(), may_renew);
        assert!(added.is_ok() || (actions.ranges.is_empty() && actions.offsets == 0));
        let ranges = actions.ranges.iter().map(|(range, action)| (range.from.0, range.to.0, *action));
        added.ok().map(|()| ranges.collect())
    }

    #[test]
    fn adjacent_offsets_with_one_type_become_one_range() {
        let expected = vec![
            (0, 10, SettleAction::Acknowledge),
            (10, 12, SettleAction::Retry { default_delay_ms: 0 }),
            (12, 13, SettleAction::Reject),
            (13, 14, SettleAction::Acknowledge),
            (20, 21, SettleAction::Renew { lease_ms: None }),
        ];
        assert_eq!(ranges(&[(0, 9, &[1]), (10, 13, &[2, 2, 3, 0]), (20, 20, &[4])], true), Some(expected));
    }

    #[test]
    fn an_invalid_batch_fails_its_whole_partition() {
        let alternating: Vec<u8> = [1, 2].repeat(SETTLEMENTS_MAX / 2);
        let last = i64::try_from(SETTLEMENTS_MAX).unwrap() + 9;
        let invalid: [(i64, i64, &[u8]); 9] = [
            (9, 10, &[1]),
            (11, 10, &[1]),
            (-1, 10, &[1]),
            (10, 10, &[]),
            (10, 12, &[1, 1]),
            (10, 10, &[4]),
            (10, 10, &[5]),
            (10, i64::MAX, &[1]),
            (10, last, &alternating),
        ];
        for batch in invalid {
            assert_eq!(ranges(&[(0, 9, &[1]), batch], false), None, "{} to {}", batch.0, batch.1);
        }
    }
}
