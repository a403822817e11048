//! The expected results of offset commits.

use super::*;

impl Model {
    /// Applies an accepted offset commit.
    pub(super) fn commit(&mut self, on: TopicPartition, offset: Option<u64>, now: i64) {
        self.last_active = now;
        if let Some(offset) = offset {
            self.group_exists = true;
            self.committed.insert(on, offset);
        } else {
            self.committed.remove(&on);
        }
    }

    /// Whether an offset commit is ignored, or why it is refused.
    pub(super) fn expected_commit(
        &self,
        member: Option<(usize, u32)>,
        on: TopicPartition,
        offset: Option<u64>,
        from: CommittedNow,
        number: Option<u64>,
    ) -> Result<bool, ErrorCode> {
        if let Some((member, epoch)) = member {
            let client = self.clients.get(&member).filter(|_| self.members.contains_key(&member));
            let client =
                client.filter(|_| member != STATIC || !self.is_away).ok_or(ErrorCode::UnknownMember)?;
            let is_valid = match member {
                // The epoch of a client that has not received its first assignment, minus one.
                FIRST_KAFKA.. => epoch != u32::MAX,
                _ => client.epoch == epoch,
            };
            if !is_valid {
                return Err(ErrorCode::Fenced);
            }
            if number.is_some() && number <= client.number {
                return Ok(true);
            }
        }
        let (topic, _) = self.ids.iter().find(|(_, id)| *id == on.topic).unwrap();
        let (id, partitions) = self.topics.get(topic).ok_or(ErrorCode::TopicNotFound)?;
        if *id != on.topic {
            return Err(ErrorCode::TopicRecreated);
        }
        if on.partition.0 >= *partitions {
            return Err(ErrorCode::PartitionNotFound);
        }
        if offset.is_some_and(|offset| offset > self.records.get(&on).copied().unwrap_or(0)) {
            return Err(ErrorCode::OffsetAboveHighWatermark);
        }
        let owner = self.owners.get(&on).copied();
        let may_commit = match member {
            Some((FIRST_KAFKA.., _)) if owner.is_none() => true,
            Some((member @ FIRST_KAFKA.., epoch)) => {
                let is_current = self.assignment_epochs[&member] == u64::from(epoch);
                owner == Some(member) && self.received[&on] <= u64::from(epoch)
                    || is_current && owner >= Some(FIRST_KAFKA)
            }
            member => owner == member.map(|(member, _)| member),
        };
        if !may_commit {
            return Err(ErrorCode::NotOwner);
        }
        let current = self.committed.get(&on).copied();
        let is_met = match from {
            CommittedNow::Any => true,
            CommittedNow::Nothing => current.is_none(),
            CommittedNow::Offset(from) => current == Some(from.0),
        };
        if is_met { Ok(false) } else { Err(ErrorCode::ConditionFailed) }
    }
}
