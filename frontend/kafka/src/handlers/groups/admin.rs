//! DescribeGroups, ListGroups and DeleteGroups, for groups of Kafka clients and of other clients. The last two also
//! serve share groups.

use std::collections::BTreeSet;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::Change;
use carnax_kafka::KafkaError;
use carnax_kafka::consumer_protocol::{AssignedPartitions, CONSUMER, encode_assignment, encode_subscription};
use carnax_kafka::message::group_admin::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup,
    DescribedMember, ListGroupsRequest, ListGroupsResponse, ListedGroup,
};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    ClassicMemberDescription, ClassicPhase, DeleteGroup, GroupPhase, GroupSummary, ListGroups,
    MemberDescription, QueueDescription,
};

use super::super::repeated;
use super::consumer::{assignor_name, indexes};
use super::described::{self, Described};
use super::member_id::{sent_id, sent_instance};
use super::response_size::ResponseSize;
use super::share::queues::{self, SHARE};
use super::{consumer_describe, description, failure, possible_group};
use crate::server::KafkaServer;

/// Groups per page of a listing.
const PAGE_GROUPS: u32 = 1_000;
const CLASSIC: &str = "classic";
/// The first version of DescribeGroups in which a missing group is an error.
const NOT_FOUND_VERSION: i16 = 6;

/// Unlike Kafka, it also describes groups without classic members, so that older tools show them.
pub(crate) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    version: i16,
    mut request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let mut size = ResponseSize::default();
    let mut groups = Vec::new();
    repeated::remove(&mut request.groups, Clone::clone);
    for group_id in request.groups {
        let mut group = match described::find(server, caller, &group_id, size).await {
            Ok(Some(found)) => describe_group(group_id, found),
            Ok(None) if version >= NOT_FOUND_VERSION => DescribedGroup {
                error_message: Some(described::not_found(&group_id)),
                ..without_members(group_id, KafkaError::GroupIdNotFound, "Dead")
            },
            Ok(None) => without_members(group_id, KafkaError::None, "Dead"),
            Err(error) => without_members(group_id, error, ""),
        };
        if request.include_authorized_operations && group.error == KafkaError::None {
            group.authorized_operations = Some(described::operations(caller, &group.group_id));
        }
        for member in &group.members {
            let texts = [&member.member_id, &member.client_id, &member.client_host];
            texts.into_iter().chain(&member.group_instance_id).for_each(|text| size.add(text.len()));
            size.add(member.member_metadata.len() + member.member_assignment.len());
        }
        groups.push(group);
    }
    DescribeGroupsResponse { groups }
}

fn without_members(group_id: String, error: KafkaError, state: &str) -> DescribedGroup {
    DescribedGroup { error, group_id, group_state: state.to_owned(), ..Default::default() }
}

fn describe_group(group_id: String, Described { group, protocol_type }: Described) -> DescribedGroup {
    let mut described = without_members(group_id, KafkaError::None, state(group.phase));
    described.protocol_type = protocol_type.unwrap_or_else(|| CONSUMER.to_owned());
    if let Some(classic) = group.classic {
        // During a rebalance, the protocol and its metadata are about to change.
        let is_stable = classic.phase == ClassicPhase::Stable;
        classic_state(classic.phase).clone_into(&mut described.group_state);
        described.protocol_data = classic.protocol.filter(|_| is_stable).unwrap_or_default();
        described.members =
            classic.members.into_iter().map(|member| classic_member(member, is_stable)).collect();
    } else if !group.members.is_empty() {
        assignor_name(group.assignor).clone_into(&mut described.protocol_data);
        described.members = group.members.into_iter().map(member).collect();
    }
    described
}

fn classic_state(phase: ClassicPhase) -> &'static str {
    match phase {
        ClassicPhase::Joining => "PreparingRebalance",
        ClassicPhase::Assigning => "CompletingRebalance",
        ClassicPhase::Stable => "Stable",
    }
}

fn state(phase: GroupPhase) -> &'static str {
    match phase {
        GroupPhase::Empty => "Empty",
        GroupPhase::Rebalancing => "PreparingRebalance",
        GroupPhase::Stable => "Stable",
    }
}

fn member(member: MemberDescription) -> DescribedMember {
    let assigned = member.assigned.into_iter().map(|assigned| AssignedPartitions {
        topic: assigned.topic.to_string(),
        partitions: indexes(&assigned.partitions),
    });
    let topics: Vec<&str> = member.topics.iter().map(|topic| topic.as_str()).collect();
    let kafka = member.kafka;
    DescribedMember {
        member_id: sent_id(&member.member),
        group_instance_id: kafka.as_ref().and_then(|kafka| kafka.instance.as_ref()).map(sent_instance),
        client_id: member.client,
        client_host: kafka.map_or_else(String::new, |kafka| described::host(&kafka.host)),
        member_metadata: encode_subscription(&topics),
        member_assignment: encode_assignment(&assigned.collect::<Vec<_>>()),
    }
}

fn classic_member(member: ClassicMemberDescription, is_stable: bool) -> DescribedMember {
    DescribedMember {
        member_id: member.member.to_string(),
        group_instance_id: member.instance.as_ref().map(sent_instance),
        client_id: member.client,
        client_host: described::host(&member.host),
        member_metadata: if is_stable { member.metadata } else { Bytes::new() },
        member_assignment: member.assignment,
    }
}

pub(crate) async fn list(
    server: &KafkaServer,
    caller: &Caller,
    request: &ListGroupsRequest,
) -> ListGroupsResponse {
    match wanted_groups(server, caller, request).await {
        Ok(groups) => ListGroupsResponse { error: KafkaError::None, groups },
        Err(error) => ListGroupsResponse { error, groups: Vec::new() },
    }
}

async fn wanted_groups(
    server: &KafkaServer,
    caller: &Caller,
    request: &ListGroupsRequest,
) -> Result<Vec<ListedGroup>, KafkaError> {
    let [states, types]: [BTreeSet<String>; 2] = [&request.states_filter, &request.types_filter]
        .map(|filter| filter.iter().map(|wanted| wanted.trim().to_ascii_lowercase()).collect());
    let is_wanted = |filter: &BTreeSet<String>, value: &str| {
        filter.is_empty() || filter.contains(&value.to_ascii_lowercase())
    };
    // Clients ask all brokers, and add up the groups. So each group is listed by one of them.
    let brokers = server.brokers.get().await;
    let sees_all = caller.may_by_acl(Operation::Describe, Resource::Cluster);
    let is_listed = |group: &str| {
        brokers.coordinator(group, None).node_id == server.brokers.node_id()
            && (sees_all || caller.may(Operation::Describe, Resource::Group(group)))
    };
    let mut groups = Vec::new();
    if is_wanted(&types, SHARE) {
        let share_group = |queue: &QueueDescription| {
            (is_listed(queue.queue.as_str()) && is_wanted(&states, queues::state(queue))).then(|| {
                ListedGroup {
                    group_id: queue.queue.to_string(),
                    protocol_type: SHARE.to_owned(),
                    group_state: queues::state(queue).to_owned(),
                    group_type: SHARE.to_owned(),
                }
            })
        };
        let listed = queues::list(server, share_group).await;
        groups = listed.map_err(|problem| failure(server, "ListGroups", &problem))?;
    }
    let mut query = ListGroups { prefix: String::new(), after: None, limit: PAGE_GROUPS, topic: None };
    loop {
        let page = server.services.client.query(query.clone()).await;
        let page = page.map_err(|problem| failure(server, "ListGroups", &problem))?;
        query.after = page.groups.last().map(|group| group.group.clone());
        for group in page.groups {
            if !is_listed(group.group.as_str()) {
                continue;
            }
            let group = listed(server, group).await?;
            if is_wanted(&states, &group.group_state) && is_wanted(&types, &group.group_type) {
                groups.push(group);
            }
        }
        if !page.more {
            return Ok(groups);
        }
    }
}

async fn listed(server: &KafkaServer, group: GroupSummary) -> Result<ListedGroup, KafkaError> {
    let (group_type, group_state) = match (&group.protocol_type, group.phase) {
        (None, phase) => (CONSUMER, consumer_describe::state(phase)),
        (Some(_), GroupPhase::Rebalancing) => {
            // Only a description tells the two phases of a rebalance apart.
            let classic = description(server, &group.group).await?.and_then(|group| group.classic);
            (CLASSIC, classic.map_or(state(GroupPhase::Empty), |classic| classic_state(classic.phase)))
        }
        (Some(_), phase) => (CLASSIC, state(phase)),
    };
    Ok(ListedGroup {
        group_id: group.group.to_string(),
        protocol_type: group.protocol_type.unwrap_or_else(|| CONSUMER.to_owned()),
        group_state: group_state.to_owned(),
        group_type: group_type.to_owned(),
    })
}

pub(crate) async fn delete(
    server: &KafkaServer,
    caller: &Caller,
    mut request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut results = Vec::new();
    repeated::remove(&mut request.groups_names, Clone::clone);
    for name in request.groups_names {
        let change = Change::new("group.delete", format_args!("group/{name}"));
        let error = match possible_group(caller, Operation::Delete, &name) {
            Ok(Some(group)) => {
                match server.services.change(caller, change, delete_group(server, group)).await {
                    Ok(()) => KafkaError::None,
                    Err(problem) => failure(server, "DeleteGroups", &problem),
                }
            }
            Ok(None) => KafkaError::GroupIdNotFound,
            Err(error) => error,
        };
        results.push((name, error));
    }
    if results.iter().any(|(_, error)| *error == KafkaError::None) {
        server.services.client.wait_for_backup().await;
    }
    DeleteGroupsResponse { results }
}

async fn delete_group(server: &KafkaServer, group: GroupName) -> Result<(), Problem> {
    let Err(error) = server.services.client.command(DeleteGroup { group: group.clone() }).await else {
        return Ok(());
    };
    match error.into_problem() {
        problem if problem.code == ErrorCode::GroupNotFound => queues::delete(server, group).await,
        problem => Err(problem),
    }
}
