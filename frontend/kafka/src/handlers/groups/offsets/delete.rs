//! OffsetDelete.

use std::collections::BTreeSet;

use carnax_core::name::TopicPattern;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::Change;
use carnax_kafka::KafkaError;
use carnax_kafka::consumer_protocol::{CONSUMER, decode_subscription};
use carnax_kafka::message::group_offsets::{
    CommitPartition, CommitTopic, OffsetDeleteRequest, OffsetDeleteResponse, OffsetTopic,
};
use carnax_rpc::GroupDescription;
use carnax_rpc::acl::Operation;
use serde_json::json;

use super::super::membership::Client;
use super::super::{check_group, description};
use super::{NO_OFFSET, commit_all, replace_errors, without_member};
use crate::error;
use crate::server::KafkaServer;

/// What any member of a group subscribes to.
#[derive(Default)]
struct Subscribed {
    topics: BTreeSet<String>,
    patterns: BTreeSet<TopicPattern>,
}

/// Removes committed offsets of topics to which no member subscribes.
pub(crate) async fn delete(
    server: &KafkaServer,
    caller: &Caller,
    client: Client<'_>,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let found = async {
        let group = check_group(caller, Operation::Delete, &request.group_id)?;
        let described = description(server, &group).await?.ok_or(KafkaError::GroupIdNotFound)?;
        let subscribed = Subscribed::of(described)?;
        let topics: Vec<_> = request
            .topics
            .iter()
            .filter_map(|(topic, _)| match topic {
                OffsetTopic::Name(name) => Some(name),
                OffsetTopic::Id(_) => None,
            })
            .collect();
        let change = Change::new("group.reset", format_args!("group/{group}"))
            .with(json!({"to": null, "topics": topics}));
        let attempt =
            server.services.attempt(caller, change).await.map_err(|problem| error::group(problem.code))?;
        Ok::<_, KafkaError>((group, subscribed, attempt))
    };
    let (group, subscribed, attempt) = match found.await {
        Ok(found) => found,
        Err(error) => return OffsetDeleteResponse { error, topics: Vec::new() },
    };
    let removed = |partition_index| CommitPartition {
        partition_index,
        committed_offset: NO_OFFSET,
        committed_metadata: None,
    };
    let requested = request.topics.into_iter().map(|(topic, partitions)| CommitTopic {
        topic,
        partitions: partitions.into_iter().map(removed).collect(),
    });
    let (command, requested) = (without_member(caller, group), requested.collect::<Vec<_>>());
    let mut topics =
        commit_all(server, caller, client, &command, &requested, |name| subscribed.contains(name)).await;
    // A member has subscribed in the meantime.
    for error in [KafkaError::UnknownMemberId, KafkaError::StaleMemberEpoch] {
        replace_errors(&mut topics, error, KafkaError::GroupSubscribedToTopic);
    }
    error::conclude(attempt, topics.iter().flat_map(|(_, partitions)| partitions).map(|(_, error)| *error));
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
