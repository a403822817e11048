//! The share session of a connection: the partitions from which a member fetches. Its end releases their leases.
//!
//! franz-go sends ShareAcknowledge on another connection, which a load balancer can lead to another frontend. So that
//! request needs no session, and a ShareFetch may skip epochs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use carnax_core::limits::QUEUE_REQUEST_PARTITIONS_MAX;
use carnax_core::name::{GroupName, MemberId};
use carnax_frontend_base::access::Caller;
use carnax_kafka::KafkaError;
use carnax_kafka::message::share::records::{CLOSE_SESSION, OPEN_SESSION, ShareFetchRequest};
use carnax_rpc::acl::Operation;
use carnax_rpc::{HeldLeases, SettleMessages};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::super::check_group;
use super::super::consumer::{INVALID_MEMBER_ID, invalid};
use super::super::member_id::known_member;
use super::topics::{self, PartitionKey};
use crate::error::Refusal;
use crate::server::{KafkaServer, report};

/// The sender of a ShareFetch or ShareAcknowledge. It need not have joined its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) queue: GroupName,
    pub(super) id: MemberId,
}

/// The session of a connection, if it has one.
#[derive(Debug, Default)]
pub(crate) struct ShareSession(Mutex<Option<Open>>);

#[derive(Debug)]
struct Open {
    member: Member,
    /// The lowest epoch of the next fetch.
    next_epoch: i32,
    /// The partitions, and whether records of them were leased.
    partitions: BTreeMap<PartitionKey, bool>,
    /// One permit for each partition.
    reserved: Option<OwnedSemaphorePermit>,
}

impl Member {
    /// Checks the names in a request, and the permission on the group.
    pub(super) fn check(
        caller: &Caller,
        group_id: Option<&str>,
        member_id: Option<&str>,
    ) -> Result<Self, Refusal> {
        let queue = check_group(caller, Operation::Read, group_id.unwrap_or_default())?;
        let id = known_member(member_id.unwrap_or_default()).map_err(|_| invalid(INVALID_MEMBER_ID))?;
        Ok(Self { queue, id })
    }
}

impl ShareSession {
    /// The member that has the session.
    pub(super) fn member(&self) -> Option<Member> {
        self.open().as_ref().map(|open| open.member.clone())
    }

    /// Opens or continues the session, and returns its partitions. `limit` has a permit for each partition that sessions
    /// can add.
    ///
    /// # Errors
    /// The session has to be closed.
    pub(super) fn advance(
        &self,
        member: &Member,
        request: &ShareFetchRequest,
        limit: &Arc<Semaphore>,
    ) -> Result<Vec<PartitionKey>, Refusal> {
        let epoch = request.share_session_epoch;
        let named: BTreeSet<PartitionKey> = topics::named(&request.topics).map(|(key, _)| key).collect();
        let mut session = self.open();
        if epoch == OPEN_SESSION {
            let open = session.get_or_insert_with(|| Open::new(member.clone()));
            open.next_epoch = OPEN_SESSION;
            open.partitions.retain(|key, _| named.contains(key));
        }
        let open = session.as_mut().filter(|open| open.member == *member);
        let open = open.ok_or(KafkaError::ShareSessionNotFound)?;
        if epoch == CLOSE_SESSION {
            return Ok(Vec::new());
        }
        if epoch < open.next_epoch {
            return Err(KafkaError::InvalidShareSessionEpoch.into());
        }
        open.next_epoch = epoch.checked_add(1).unwrap_or(1);
        for key in named {
            open.partitions.entry(key).or_default();
        }
        for (id, indexes) in &request.forgotten_topics_data {
            for index in indexes {
                open.partitions.remove(&(*id, *index));
            }
        }
        open.reserve(limit)?;
        Ok(open.partitions.keys().copied().collect())
    }

    pub(super) fn note_lease(&self, key: PartitionKey) {
        if let Some(has_leased) = self.open().as_mut().and_then(|open| open.partitions.get_mut(&key)) {
            *has_leased = true;
        }
    }

    /// Ends the session, and releases the leases that its member has in its partitions.
    ///
    /// Cancellation: as after a failure, the leases may remain until they expire.
    pub(crate) async fn close(&self, server: &KafkaServer) {
        let Some(Open { member, partitions, .. }) = self.open().take() else { return };
        let leased = partitions.into_iter().filter(|(_, has_leased)| *has_leased);
        let partitions: Vec<_> = leased.filter_map(|(key, _)| topics::possible_partition(key)).collect();
        if partitions.is_empty() {
            return;
        }
        let release = Some(HeldLeases { holder: member.id, partitions: Some(partitions) });
        let command = SettleMessages { queue: member.queue, settlements: Vec::new(), release };
        if let Err(problem) = server.services.queues.settle(command).await {
            report(server, "end of a share session", &problem);
        }
    }

    fn open(&self) -> MutexGuard<'_, Option<Open>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Open {
    fn new(member: Member) -> Self {
        Self { member, next_epoch: OPEN_SESSION, partitions: BTreeMap::new(), reserved: None }
    }

    /// Adjusts the permits to the partitions.
    fn reserve(&mut self, limit: &Arc<Semaphore>) -> Result<(), Refusal> {
        let count = self.partitions.len();
        if count > QUEUE_REQUEST_PARTITIONS_MAX {
            let message =
                format!("too many partitions in a session: {count}, limit {QUEUE_REQUEST_PARTITIONS_MAX}");
            return Err(Refusal { error: KafkaError::ShareSessionLimitReached, message });
        }
        let held = self.reserved.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let missing = u32::try_from(count.saturating_sub(held)).unwrap_or(u32::MAX);
        let Ok(mut reserved) = Arc::clone(limit).try_acquire_many_owned(missing) else {
            let message = "too many partitions in the sessions of this frontend (--fetch-memory-bytes)";
            return Err(Refusal::new(KafkaError::ShareSessionLimitReached, message));
        };
        if let Some(held) = self.reserved.take() {
            reserved.merge(held);
        }
        self.reserved = reserved.split(count);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use carnax_kafka::message::share::records::{SharePartition, ShareTopic};

    use super::*;

    /// Returns the indexes of the partitions of the session.
    fn advance(
        session: &ShareSession,
        limit: &Arc<Semaphore>,
        epoch: i32,
        [added, forgotten]: [&[i32]; 2],
    ) -> Result<Vec<i32>, KafkaError> {
        let partition =
            |index: &i32| SharePartition { partition_index: *index, acknowledgement_batches: vec![] };
        let request = ShareFetchRequest {
            group_id: None,
            member_id: None,
            share_session_epoch: epoch,
            max_wait_ms: 0,
            min_bytes: 0,
            max_bytes: 0,
            max_records: 0,
            is_renew_ack: false,
            topics: vec![ShareTopic { topic_id: [1; 16], partitions: added.iter().map(partition).collect() }],
            forgotten_topics_data: vec![([1; 16], forgotten.to_vec())],
        };
        let member = Member { queue: "g".parse().unwrap(), id: "m".parse().unwrap() };
        let partitions = session.advance(&member, &request, limit).map_err(|refusal| refusal.error)?;
        Ok(partitions.into_iter().map(|(_, index)| index).collect())
    }

    #[test]
    fn epochs_increase_and_partitions_stay_within_the_limit() {
        let (session, limit) = (ShareSession::default(), Arc::new(Semaphore::new(3)));
        let next = |epoch, changes: [&[i32]; 2]| advance(&session, &limit, epoch, changes);
        assert_eq!(next(1, [&[0], &[]]), Err(KafkaError::ShareSessionNotFound));
        assert_eq!(next(0, [&[0, 1], &[]]), Ok(vec![0, 1]));
        assert_eq!(next(1, [&[2, 3], &[0]]), Ok(vec![1, 2, 3]));
        assert_eq!(limit.available_permits(), 0);
        assert_eq!(next(5, [&[], &[2]]), Ok(vec![1, 3]), "acknowledgements have used the other epochs");
        assert_eq!(limit.available_permits(), 1);
        assert_eq!(next(5, [&[], &[]]), Err(KafkaError::InvalidShareSessionEpoch));
        assert_eq!(next(i32::MAX, [&[], &[]]), Ok(vec![1, 3]));
        assert_eq!(next(1, [&[], &[]]), Ok(vec![1, 3]));
        assert_eq!(next(0, [&[4], &[]]), Ok(vec![4]));
        assert_eq!(next(1, [&[5, 6, 7], &[]]), Err(KafkaError::ShareSessionLimitReached));
        drop(session);
        assert_eq!(limit.available_permits(), 3);
    }
}
