//! OffsetDelete.

use std::collections::BTreeSet;

use carnax_core::access::{Operation, Resource};
use carnax_core::metadata::{CommitOffsets, DescribeGroup, GroupDescription};
use carnax_core::name::TopicPattern;
use carnax_kafka::KafkaError;
use carnax_kafka::consumer_protocol::{CONSUMER, decode_subscription};
use carnax_kafka::message::group_offsets::{
    CommitPartition, CommitTopic, OffsetDeleteRequest, OffsetDeleteResponse,
};

use super::super::check_group;
use super::super::membership::Client;
use super::{NO_OFFSET, commit_all, replace_errors};
use crate::access::Caller;
use crate::kafka::error;
use crate::kafka::server::{KafkaServer, report};

/// What any member of a group subscribes to.
#[derive(Default)]
struct Subscribed {
    topics: BTreeSet<String>,
    patterns: BTreeSet<TopicPattern>,
}

/// Removes committed offsets of topics to which no member subscribes.
pub(in crate::kafka) async fn delete(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let found = async {
        let group = check_group(server, caller, Operation::Group, &request.group_id).await?;
        let described =
            server.api.client.query(DescribeGroup { group: group.clone() }).await.map_err(|problem| {
                report(server, "OffsetDelete", &problem);
                error::group(problem.code)
            })?;
        Ok::<_, KafkaError>((group, Subscribed::of(described)?))
    };
    let (group, subscribed) = match found.await {
        Ok(found) => found,
        Err(error) => return OffsetDeleteResponse { error, topics: Vec::new() },
    };
    let (refused, unread): (Vec<_>, Vec<_>) = request.topics.into_iter().partition(|(name, _)| {
        caller.may(Operation::Read, Resource::Topic(name)) && subscribed.contains(name)
    });
    let removed = |partition_index| CommitPartition {
        partition_index,
        committed_offset: NO_OFFSET,
        committed_metadata: None,
    };
    let unread = unread.into_iter().map(|(name, partitions)| CommitTopic {
        name,
        partitions: partitions.into_iter().map(removed).collect(),
    });
    let command = CommitOffsets {
        group,
        member: None,
        instance: None,
        number: None,
        only_if_empty: false,
        past_end: true,
        offsets: Vec::new(),
    };
    let mut topics = commit_all(server, caller, client, command, unread.collect()).await;
    // A member has subscribed in the meantime, or the feature level is too low for groups with classic members.
    for error in [KafkaError::UnknownMemberId, KafkaError::StaleMemberEpoch] {
        replace_errors(&mut topics, error, KafkaError::GroupSubscribedToTopic);
    }
    topics.extend(refused.into_iter().map(|(name, partitions)| {
        (name, partitions.into_iter().map(|index| (index, KafkaError::GroupSubscribedToTopic)).collect())
    }));
    OffsetDeleteResponse { error: KafkaError::None, topics }
}

impl Subscribed {
    /// # Errors
    /// `NonEmptyGroup` if the members are no consumers.
    fn of(group: GroupDescription) -> Result<Self, KafkaError> {
        let mut subscribed = Self::default();
        for member in group.members {
            subscribed.topics.extend(member.topics.iter().map(ToString::to_string));
            subscribed.patterns.extend(member.patterns);
        }
        let Some(classic) = group.classic else { return Ok(subscribed) };
        if classic.protocol_type != CONSUMER {
            return Err(KafkaError::NonEmptyGroup);
        }
        for member in classic.members {
            subscribed.topics.extend(decode_subscription(member.metadata).unwrap_or_default());
        }
        Ok(subscribed)
    }

    fn contains(&self, topic: &str) -> bool {
        self.topics.contains(topic) || self.patterns.iter().any(|pattern| pattern.matches(topic))
    }
}
