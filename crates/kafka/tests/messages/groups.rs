//! Producer ids, and the messages of consumer groups.

use bytes::Bytes;
use carnax_kafka::message::{coordinator, group_admin, group_offsets, membership, producer_id};
use carnax_kafka::{ApiKey, KafkaError};
use kafka_protocol::messages::{self, BrokerId};

use crate::{TOPIC_ID, decode, encode, text, topic_name, versions};

#[test]
fn producer_id_messages() {
    let api = ApiKey::InitProducerId;
    for version in versions::<messages::InitProducerIdRequest>(api) {
        let request = messages::InitProducerIdRequest::default().with_transaction_timeout_ms(1);
        let request = if version >= 3 {
            request.with_producer_id(messages::ProducerId(5)).with_producer_epoch(6)
        } else {
            request
        };
        let decoded: producer_id::InitProducerIdRequest = decode(api, version, &request);
        let expected = if version >= 3 { (5, 6) } else { (-1, -1) };
        assert_eq!((decoded.producer_id, decoded.producer_epoch), expected);
        assert_eq!(decoded.transaction_timeout_ms, 1);
        let response = producer_id::InitProducerIdResponse {
            error: KafkaError::None,
            producer_id: 5,
            producer_epoch: 6,
        };
        let decoded: messages::InitProducerIdResponse = encode(api, version, &response);
        assert_eq!((decoded.producer_id, decoded.producer_epoch), (messages::ProducerId(5), 6));
    }
}

#[test]
fn coordinator_messages() {
    let api = ApiKey::FindCoordinator;
    for version in versions::<messages::FindCoordinatorRequest>(api) {
        let request = messages::FindCoordinatorRequest::default().with_key_type((version >= 1).into());
        let request = match version {
            0..4 => request.with_key(text("g")),
            _ => request.with_coordinator_keys(vec![text("g")]),
        };
        let decoded: coordinator::FindCoordinatorRequest = decode(api, version, &request);
        assert_eq!((decoded.key_type, decoded.keys), ((version >= 1).into(), vec!["g".to_owned()]));
        let found = coordinator::Coordinator {
            key: "g".to_owned(),
            node_id: 5,
            host: "h".to_owned(),
            port: 9092,
            error: KafkaError::None,
            error_message: None,
        };
        let response = coordinator::FindCoordinatorResponse { coordinators: vec![found] };
        let decoded: messages::FindCoordinatorResponse = encode(api, version, &response);
        let (node, port) = match version {
            0..4 => (decoded.node_id, decoded.port),
            _ => (decoded.coordinators[0].node_id, decoded.coordinators[0].port),
        };
        assert_eq!((node, port), (BrokerId(5), 9092));
    }
}

fn group_id() -> messages::GroupId {
    messages::GroupId(text("g"))
}

fn member(version: i16, generation_id: i32) -> membership::GroupMember {
    membership::GroupMember {
        group_id: "g".to_owned(),
        generation_id,
        member_id: "m".to_owned(),
        group_instance_id: (version >= 3).then(|| "i".to_owned()),
    }
}

#[test]
fn join_and_sync_messages() {
    let api = ApiKey::JoinGroup;
    for version in versions::<messages::JoinGroupRequest>(api) {
        let protocol = messages::join_group_request::JoinGroupRequestProtocol::default()
            .with_name(text("range"))
            .with_metadata(Bytes::from_static(b"topics"));
        let request = messages::JoinGroupRequest::default()
            .with_group_id(group_id())
            .with_session_timeout_ms(1)
            .with_rebalance_timeout_ms(if version >= 1 { 2 } else { -1 })
            .with_member_id(text("m"))
            .with_group_instance_id((version >= 5).then(|| text("i")))
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol]);
        let decoded: membership::JoinGroupRequest = decode(api, version, &request);
        assert_eq!(
            (decoded.session_timeout_ms, decoded.rebalance_timeout_ms),
            (1, 1 + i32::from(version >= 1))
        );
        assert_eq!((decoded.member_id.as_str(), decoded.group_instance_id.is_some()), ("m", version >= 5));
        assert_eq!(decoded.protocols[0].metadata, b"topics".as_slice());
        let joined = membership::JoinedMember {
            member_id: "m".to_owned(),
            group_instance_id: Some("i".to_owned()),
            metadata: Bytes::from_static(b"topics"),
        };
        let response = membership::JoinGroupResponse {
            error: KafkaError::None,
            generation_id: 4,
            protocol_type: Some("consumer".to_owned()),
            protocol_name: Some("range".to_owned()),
            leader: "l".to_owned(),
            skip_assignment: true,
            member_id: "m".to_owned(),
            members: vec![joined],
        };
        let decoded: messages::JoinGroupResponse = encode(api, version, &response);
        assert_eq!((decoded.generation_id, decoded.protocol_name), (4, Some(text("range"))));
        assert_eq!((decoded.leader, decoded.member_id), (text("l"), text("m")));
        assert_eq!(decoded.members[0].metadata, b"topics".as_slice());
    }
    let api = ApiKey::SyncGroup;
    for version in versions::<messages::SyncGroupRequest>(api) {
        let assignment = messages::sync_group_request::SyncGroupRequestAssignment::default()
            .with_member_id(text("m"))
            .with_assignment(Bytes::from_static(b"all"));
        let request = messages::SyncGroupRequest::default()
            .with_group_id(group_id())
            .with_generation_id(4)
            .with_member_id(text("m"))
            .with_group_instance_id((version >= 3).then(|| text("i")))
            .with_assignments(vec![assignment]);
        let decoded: membership::SyncGroupRequest = decode(api, version, &request);
        assert_eq!(decoded.member, member(version, 4));
        assert_eq!(decoded.assignments[0].assignment, b"all".as_slice());
        let response = membership::SyncGroupResponse {
            error: KafkaError::None,
            protocol_type: Some("consumer".to_owned()),
            protocol_name: Some("range".to_owned()),
            assignment: Bytes::from_static(b"all"),
        };
        let decoded: messages::SyncGroupResponse = encode(api, version, &response);
        assert_eq!(decoded.assignment, b"all".as_slice());
    }
}

#[test]
fn heartbeat_and_leave_messages() {
    let api = ApiKey::Heartbeat;
    for version in versions::<messages::HeartbeatRequest>(api) {
        let request = messages::HeartbeatRequest::default()
            .with_group_id(group_id())
            .with_generation_id(4)
            .with_member_id(text("m"))
            .with_group_instance_id((version >= 3).then(|| text("i")));
        let decoded: membership::HeartbeatRequest = decode(api, version, &request);
        assert_eq!(decoded.member, member(version, 4));
        let response = membership::HeartbeatResponse { error: KafkaError::RebalanceInProgress };
        let decoded: messages::HeartbeatResponse = encode(api, version, &response);
        assert_eq!(decoded.error_code, 27);
    }
    let api = ApiKey::LeaveGroup;
    for version in versions::<messages::LeaveGroupRequest>(api) {
        let request = messages::LeaveGroupRequest::default().with_group_id(group_id());
        let leaving = messages::leave_group_request::MemberIdentity::default().with_member_id(text("m"));
        let request = if version >= 3 {
            request.with_members(vec![leaving])
        } else {
            request.with_member_id(text("m"))
        };
        let decoded: membership::LeaveGroupRequest = decode(api, version, &request);
        let leaving = membership::LeavingMember { member_id: "m".to_owned(), group_instance_id: None };
        assert_eq!(decoded.members, std::slice::from_ref(&leaving));
        let members = vec![(leaving, KafkaError::UnknownMemberId)];
        let response = membership::LeaveGroupResponse { error: KafkaError::None, members };
        let decoded: messages::LeaveGroupResponse = encode(api, version, &response);
        assert_eq!(decoded.members.len(), usize::from(version >= 3));
        assert!(decoded.members.iter().all(|member| member.error_code == 25));
    }
}

fn offset_topic(version: i16) -> group_offsets::OffsetTopic {
    match version {
        ..10 => group_offsets::OffsetTopic::Name("a".to_owned()),
        _ => group_offsets::OffsetTopic::Id(TOPIC_ID),
    }
}

#[test]
fn group_offset_messages() {
    let api = ApiKey::OffsetCommit;
    for version in versions::<messages::OffsetCommitRequest>(api) {
        let partition = messages::offset_commit_request::OffsetCommitRequestPartition::default()
            .with_partition_index(4)
            .with_committed_offset(41)
            .with_committed_metadata(Some(text("note")));
        let topic = messages::offset_commit_request::OffsetCommitRequestTopic::default()
            .with_name(topic_name("a"))
            .with_topic_id(TOPIC_ID.to_vec().try_into().unwrap())
            .with_partitions(vec![partition]);
        let request = messages::OffsetCommitRequest::default()
            .with_group_id(group_id())
            .with_generation_id_or_member_epoch(3)
            .with_member_id(text("m"))
            .with_topics(vec![topic]);
        let decoded: group_offsets::OffsetCommitRequest = decode(api, version, &request);
        assert_eq!(decoded.member.generation_id, 3);
        let partition = group_offsets::CommitPartition {
            partition_index: 4,
            committed_offset: 41,
            committed_metadata: Some("note".to_owned()),
        };
        assert_eq!(decoded.topics[0].partitions, [partition]);
        let topics = vec![(offset_topic(version), vec![(4, KafkaError::IllegalGeneration)])];
        let response = group_offsets::OffsetCommitResponse { topics };
        let decoded: messages::OffsetCommitResponse = encode(api, version, &response);
        let partition = &decoded.topics[0].partitions[0];
        assert_eq!((partition.partition_index, partition.error_code), (4, 22));
    }
    let api = ApiKey::OffsetFetch;
    for version in versions::<messages::OffsetFetchRequest>(api) {
        let request = if version >= 8 {
            let topic = messages::offset_fetch_request::OffsetFetchRequestTopics::default()
                .with_name(topic_name("a"))
                .with_topic_id(TOPIC_ID.to_vec().try_into().unwrap())
                .with_partition_indexes(vec![4]);
            let group = messages::offset_fetch_request::OffsetFetchRequestGroup::default()
                .with_group_id(group_id())
                .with_topics(Some(vec![topic]));
            messages::OffsetFetchRequest::default().with_groups(vec![group])
        } else {
            let topic = messages::offset_fetch_request::OffsetFetchRequestTopic::default()
                .with_name(topic_name("a"))
                .with_partition_indexes(vec![4]);
            messages::OffsetFetchRequest::default().with_group_id(group_id()).with_topics(Some(vec![topic]))
        };
        let request = request.with_require_stable(version >= 7);
        let decoded: group_offsets::OffsetFetchRequest = decode(api, version, &request);
        assert_eq!(decoded.require_stable, version >= 7);
        assert_eq!(decoded.groups[0].topics, Some(vec![(offset_topic(version), vec![4])]));
        let offset = group_offsets::CommittedOffset {
            partition_index: 4,
            committed_offset: 41,
            metadata: Some("note".to_owned()),
            error: KafkaError::None,
        };
        let group = group_offsets::FetchedGroupOffsets {
            group_id: "g".to_owned(),
            error: KafkaError::None,
            topics: vec![(offset_topic(version), vec![offset])],
        };
        let response = group_offsets::OffsetFetchResponse { groups: vec![group] };
        let decoded: messages::OffsetFetchResponse = encode(api, version, &response);
        let offset = match version {
            0..8 => decoded.topics[0].partitions[0].committed_offset,
            _ => decoded.groups[0].topics[0].partitions[0].committed_offset,
        };
        assert_eq!(offset, 41);
    }
}

#[test]
fn offset_delete_messages() {
    let api = ApiKey::OffsetDelete;
    for version in versions::<messages::OffsetDeleteRequest>(api) {
        let partition = messages::offset_delete_request::OffsetDeleteRequestPartition::default();
        let topic = messages::offset_delete_request::OffsetDeleteRequestTopic::default()
            .with_name(topic_name("a"))
            .with_partitions(vec![partition.with_partition_index(4)]);
        let request =
            messages::OffsetDeleteRequest::default().with_group_id(group_id()).with_topics(vec![topic]);
        let decoded: group_offsets::OffsetDeleteRequest = decode(api, version, &request);
        let wanted = vec![(offset_topic(version), vec![4])];
        assert_eq!(decoded, group_offsets::OffsetDeleteRequest { group_id: "g".to_owned(), topics: wanted });
        let topics = vec![(offset_topic(version), vec![(4, KafkaError::GroupSubscribedToTopic)])];
        let response = group_offsets::OffsetDeleteResponse { error: KafkaError::GroupIdNotFound, topics };
        let decoded: messages::OffsetDeleteResponse = encode(api, version, &response);
        let partition = &decoded.topics[0].partitions[0];
        assert_eq!((decoded.error_code, partition.partition_index, partition.error_code), (69, 4, 86));
    }
}

#[test]
fn group_admin_messages() {
    let api = ApiKey::DescribeGroups;
    for version in versions::<messages::DescribeGroupsRequest>(api) {
        let request = messages::DescribeGroupsRequest::default().with_groups(vec![group_id()]);
        let decoded: group_admin::DescribeGroupsRequest = decode(api, version, &request);
        assert_eq!(decoded.groups, ["g"]);
        let member = group_admin::DescribedMember {
            member_id: "m".to_owned(),
            group_instance_id: None,
            client_id: "c".to_owned(),
            client_host: "h".to_owned(),
            member_metadata: Bytes::from_static(b"topics"),
            member_assignment: Bytes::from_static(b"all"),
        };
        let group = group_admin::DescribedGroup {
            error: KafkaError::None,
            error_message: Some("why".to_owned()),
            group_id: "g".to_owned(),
            group_state: "Stable".to_owned(),
            protocol_type: "consumer".to_owned(),
            protocol_data: "range".to_owned(),
            members: vec![member],
            authorized_operations: None,
        };
        let response = group_admin::DescribeGroupsResponse { groups: vec![group] };
        let decoded: messages::DescribeGroupsResponse = encode(api, version, &response);
        assert_eq!(decoded.groups[0].error_message, (version >= 6).then(|| text("why")));
        assert_eq!(decoded.groups[0].members[0].member_assignment, b"all".as_slice());
    }
    let api = ApiKey::ListGroups;
    for version in versions::<messages::ListGroupsRequest>(api) {
        let states = if version >= 4 { vec![text("Stable")] } else { Vec::new() };
        let request = messages::ListGroupsRequest::default().with_states_filter(states);
        let decoded: group_admin::ListGroupsRequest = decode(api, version, &request);
        assert_eq!(decoded.states_filter.len(), usize::from(version >= 4));
        let group = group_admin::ListedGroup {
            group_id: "g".to_owned(),
            protocol_type: "consumer".to_owned(),
            group_state: "Stable".to_owned(),
            group_type: "classic".to_owned(),
        };
        let response = group_admin::ListGroupsResponse { error: KafkaError::None, groups: vec![group] };
        let decoded: messages::ListGroupsResponse = encode(api, version, &response);
        assert_eq!(decoded.groups[0].group_id, group_id());
    }
    let api = ApiKey::DeleteGroups;
    for version in versions::<messages::DeleteGroupsRequest>(api) {
        let request = messages::DeleteGroupsRequest::default().with_groups_names(vec![group_id()]);
        let decoded: group_admin::DeleteGroupsRequest = decode(api, version, &request);
        assert_eq!(decoded.groups_names, ["g"]);
        let response =
            group_admin::DeleteGroupsResponse { results: vec![("g".to_owned(), KafkaError::NonEmptyGroup)] };
        let decoded: messages::DeleteGroupsResponse = encode(api, version, &response);
        assert_eq!(decoded.results[0].error_code, 68);
    }
}
