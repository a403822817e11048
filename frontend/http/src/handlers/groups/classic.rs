//! Describes the members of a group that use the Kafka protocol.

use std::collections::BTreeMap;

use carnax_core::http::MemberResponse;
use carnax_core::id::PartitionIndex;
use carnax_core::topic::TopicName;
use carnax_frontend_base::metadata_client::topics::WantedTopic;
use carnax_frontend_services::Services;
use carnax_kafka::consumer_protocol::{self, AssignedPartitions, CONSUMER};
use carnax_rpc::{AssignedTopic, ClassicDescription, ClassicMemberDescription};

/// The members in order of their ids. Only consumers have topics and partitions that can be shown.
pub(super) async fn members(
    services: &Services,
    group: ClassicDescription,
    epoch: u32,
) -> Vec<MemberResponse> {
    let is_consumer = group.protocol_type == CONSUMER;
    let mut members = Vec::with_capacity(group.members.len());
    for member in group.members {
        let (subscribed, assigned) = if is_consumer { decode(&member) } else { Default::default() };
        let wanted = WantedTopic::by_names(assigned.keys());
        let found = services.topics.get_all(wanted).await;
        // A topic may have been deleted since.
        let assignment = assigned.into_iter().zip(found).filter_map(|((topic, partitions), found)| {
            Some(AssignedTopic { topic_id: found.ok()?.id, topic, partitions })
        });
        members.push(MemberResponse {
            member: member.member,
            epoch,
            assignment_epoch: epoch.into(),
            client: format!("{} ({})", member.client, member.host),
            topics: subscribed,
            patterns: Vec::new(),
            session_timeout_ms: member.session_timeout_millis,
            assignment: assignment.collect(),
            releasing: Vec::new(),
            awaiting: Vec::new(),
        });
    }
    members
}

/// The subscribed topics and the assigned partitions. Invalid data of a client counts as none.
fn decode(member: &ClassicMemberDescription) -> (Vec<TopicName>, BTreeMap<TopicName, Vec<PartitionIndex>>) {
    let subscribed = consumer_protocol::decode_subscription(member.metadata.clone()).unwrap_or_default();
    let assigned = consumer_protocol::decode_assignment(member.assignment.clone()).unwrap_or_default();
    let assigned = assigned.into_iter().filter_map(|AssignedPartitions { topic, partitions }| {
        let partitions = partitions.into_iter().filter_map(|partition| u32::try_from(partition).ok());
        Some((topic.parse().ok()?, partitions.map(PartitionIndex).collect()))
    });
    (subscribed.iter().filter_map(|topic| topic.parse().ok()).collect(), assigned.collect())
}
