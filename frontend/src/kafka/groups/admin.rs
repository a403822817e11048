//! DescribeGroups, ListGroups and DeleteGroups, for groups of Kafka clients and of other clients.

use std::collections::BTreeSet;

use bytes::Bytes;
use carnax_core::access::{Operation, Resource};
use carnax_core::error_code::ErrorCode;
use carnax_core::metadata::{
    ClassicMemberDescription, ClassicPhase, DeleteGroup, DescribeGroup, GroupDescription, GroupPhase,
    ListGroups, MemberDescription,
};
use carnax_kafka::KafkaError;
use carnax_kafka::consumer_protocol::{AssignedPartitions, CONSUMER, encode_assignment};
use carnax_kafka::message::group_admin::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup,
    DescribedMember, ListGroupsRequest, ListGroupsResponse, ListedGroup,
};

use super::super::server::{KafkaServer, report};
use super::super::{error, repeated};
use super::member_id::sent_id;
use super::response_size::{NO_ROOM, ResponseSize};
use super::{check_group, consumer_describe};
use crate::access::Caller;
use crate::metadata_client::CommandError;

/// Groups per page of a listing.
const PAGE_GROUPS: u32 = 1_000;
const CLASSIC: &str = "classic";
/// In place of a node id: each key has its own broker.
const NO_BROKER: i32 = -1;

pub(in crate::kafka) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    mut request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let mut size = ResponseSize::default();
    let mut groups = Vec::new();
    repeated::remove(&mut request.groups, Clone::clone);
    for group_id in request.groups {
        let allowed = if size.is_full() {
            Err(NO_ROOM)
        } else {
            check_group(server, caller, Operation::Describe, &group_id).await
        };
        let described = match allowed {
            Ok(group) => server.api.client.query(DescribeGroup { group }).await.map_err(|problem| {
                report(server, "DescribeGroups", &problem);
                problem.code
            }),
            Err(error) => {
                groups.push(without_members(group_id, error, ""));
                continue;
            }
        };
        let group = match described {
            Ok(group) => describe_group(group_id, group),
            Err(ErrorCode::GroupNotFound) => without_members(group_id, KafkaError::None, "Dead"),
            Err(code) => without_members(group_id, error::group(code), ""),
        };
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
    DescribedGroup {
        error,
        group_id,
        group_state: state.to_owned(),
        protocol_type: String::new(),
        protocol_data: String::new(),
        members: Vec::new(),
    }
}

fn describe_group(group_id: String, group: GroupDescription) -> DescribedGroup {
    let Some(classic) = group.classic else {
        let assignor = serde_json::to_value(group.assignor).ok();
        return DescribedGroup {
            error: KafkaError::None,
            group_id,
            group_state: state(group.phase).to_owned(),
            protocol_type: CONSUMER.to_owned(),
            protocol_data: assignor
                .and_then(|assignor| assignor.as_str().map(str::to_owned))
                .unwrap_or_default(),
            members: group.members.into_iter().map(member).collect(),
        };
    };
    let group_state = match classic.phase {
        ClassicPhase::Joining => "PreparingRebalance",
        ClassicPhase::Assigning => "CompletingRebalance",
        ClassicPhase::Stable => "Stable",
    };
    DescribedGroup {
        error: KafkaError::None,
        group_id,
        group_state: group_state.to_owned(),
        protocol_type: classic.protocol_type,
        protocol_data: classic.protocol.unwrap_or_default(),
        members: classic.members.into_iter().map(classic_member).collect(),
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
        partitions: assigned
            .partitions
            .iter()
            .filter_map(|partition| i32::try_from(partition.0).ok())
            .collect(),
    });
    let kafka = member.kafka;
    DescribedMember {
        member_id: sent_id(&member.member),
        group_instance_id: kafka.as_ref().and_then(|kafka| kafka.instance.as_ref()).map(ToString::to_string),
        client_id: member.client,
        client_host: kafka.map_or_else(String::new, |kafka| kafka.host),
        member_metadata: Bytes::new(),
        member_assignment: encode_assignment(&assigned.collect::<Vec<_>>()),
    }
}

fn classic_member(member: ClassicMemberDescription) -> DescribedMember {
    DescribedMember {
        member_id: member.member.to_string(),
        group_instance_id: member.instance.map(|instance| instance.to_string()),
        client_id: member.client,
        client_host: member.host,
        member_metadata: member.metadata,
        member_assignment: member.assignment,
    }
}

pub(in crate::kafka) async fn list(
    server: &KafkaServer,
    caller: &Caller,
    request: &ListGroupsRequest,
) -> ListGroupsResponse {
    let [states, types]: [BTreeSet<String>; 2] = [&request.states_filter, &request.types_filter]
        .map(|filter| filter.iter().map(|wanted| wanted.to_ascii_lowercase()).collect());
    let is_wanted = |filter: &BTreeSet<String>, value: &str| {
        filter.is_empty() || filter.contains(&value.to_ascii_lowercase())
    };
    // Clients ask all brokers, and add up the groups. So each group is listed by one of them.
    let brokers = server.brokers.get().await;
    let is_listed_here =
        |group: &str| brokers.nearest(NO_BROKER, group, None).node_id == server.brokers.node_id();
    let mut query = ListGroups { prefix: String::new(), after: None, limit: PAGE_GROUPS, topic: None };
    let mut groups = Vec::new();
    loop {
        let page = match server.api.client.query(query.clone()).await {
            Ok(page) => page,
            Err(problem) => {
                report(server, "ListGroups", &problem);
                return ListGroupsResponse { error: error::group(problem.code), groups: Vec::new() };
            }
        };
        query.after = page.groups.last().map(|group| group.group.clone());
        let visible = page
            .groups
            .into_iter()
            .filter(|group| is_listed_here(group.group.as_str()))
            .filter(|group| caller.may(Operation::Describe, Resource::Group(group.group.as_str())));
        let listed = visible.map(|group| {
            let is_native = group.protocol_type.is_none() && group.phase != GroupPhase::Empty;
            let group_state =
                if is_native { consumer_describe::state(group.phase) } else { state(group.phase) };
            ListedGroup {
                group_id: group.group.to_string(),
                protocol_type: group.protocol_type.unwrap_or_else(|| CONSUMER.to_owned()),
                group_state: group_state.to_owned(),
                group_type: if is_native { CONSUMER } else { CLASSIC }.to_owned(),
            }
        });
        groups.extend(
            listed.filter(|group| {
                is_wanted(&states, &group.group_state) && is_wanted(&types, &group.group_type)
            }),
        );
        if !page.more {
            return ListGroupsResponse { error: KafkaError::None, groups };
        }
    }
}

pub(in crate::kafka) async fn delete(
    server: &KafkaServer,
    caller: &Caller,
    mut request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut results = Vec::new();
    repeated::remove(&mut request.groups_names, Clone::clone);
    for name in request.groups_names {
        let error = match check_group(server, caller, Operation::Group, &name).await {
            Ok(group) => {
                let deleted = server.api.client.command(DeleteGroup { group }).await;
                deleted.map_err(CommandError::into_problem).err().map_or(KafkaError::None, |problem| {
                    report(server, "DeleteGroups", &problem);
                    error::group(problem.code)
                })
            }
            Err(error) => error,
        };
        results.push((name, error));
    }
    DeleteGroupsResponse { results }
}
