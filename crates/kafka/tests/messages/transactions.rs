//! The messages of transactions.

use carnax_kafka::message::group_offsets::{CommitPartition, CommitTopic, OffsetTopic};
use carnax_kafka::message::transaction::{self, TransactionalProducer};
use carnax_kafka::{ApiKey, KafkaError};
use kafka_protocol::messages::{self, GroupId, ProducerId, TransactionalId};

use crate::{decode, encode, text, topic_name, versions};

fn id() -> TransactionalId {
    TransactionalId(text("x"))
}

fn producer() -> TransactionalProducer {
    TransactionalProducer { transactional_id: "x".to_owned(), producer_id: 5, producer_epoch: 6 }
}

#[test]
fn add_partitions_messages() {
    let api = ApiKey::AddPartitionsToTxn;
    let topic = messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic::default()
        .with_name(topic_name("a"))
        .with_partitions(vec![4]);
    for version in 0..=3 {
        let request = messages::AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(id())
            .with_v3_and_below_producer_id(ProducerId(5))
            .with_v3_and_below_producer_epoch(6)
            .with_v3_and_below_topics(vec![topic.clone()]);
        let decoded: transaction::AddPartitionsToTxnRequest = decode(api, version, &request);
        assert_eq!((decoded.producer, decoded.topics), (producer(), vec![("a".to_owned(), vec![4])]));
        let topics = vec![("a".to_owned(), vec![(4, KafkaError::ProducerFenced)])];
        let response = transaction::AddPartitionsToTxnResponse { error: KafkaError::None, topics };
        let decoded: messages::AddPartitionsToTxnResponse = encode(api, version, &response);
        let partition = &decoded.results_by_topic_v3_and_below[0].results_by_partition[0];
        assert_eq!((partition.partition_index, partition.partition_error_code), (4, 90));
    }
    for version in 4..=api.last_version() {
        let checked = messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction::default()
            .with_topics(vec![topic.clone()]);
        let request = messages::AddPartitionsToTxnRequest::default().with_transactions(vec![checked; 2]);
        assert_eq!(decode::<transaction::AddPartitionsToTxnRequest>(api, version, &request).topics, []);
        let error = KafkaError::ClusterAuthorizationFailed;
        let response = transaction::AddPartitionsToTxnResponse { error, topics: Vec::new() };
        assert_eq!(encode::<messages::AddPartitionsToTxnResponse>(api, version, &response).error_code, 31);
    }
}

#[test]
fn add_offsets_messages() {
    let api = ApiKey::AddOffsetsToTxn;
    for version in versions::<messages::AddOffsetsToTxnRequest>(api) {
        let request = messages::AddOffsetsToTxnRequest::default()
            .with_transactional_id(id())
            .with_producer_id(ProducerId(5))
            .with_producer_epoch(6)
            .with_group_id(GroupId(text("g")));
        let decoded: transaction::AddOffsetsToTxnRequest = decode(api, version, &request);
        assert_eq!((decoded.producer, decoded.group_id.as_str()), (producer(), "g"));
        let response = transaction::AddOffsetsToTxnResponse { error: KafkaError::InvalidProducerIdMapping };
        assert_eq!(encode::<messages::AddOffsetsToTxnResponse>(api, version, &response).error_code, 49);
    }
}

#[test]
fn end_messages() {
    let api = ApiKey::EndTxn;
    for version in versions::<messages::EndTxnRequest>(api) {
        let request = messages::EndTxnRequest::default()
            .with_transactional_id(id())
            .with_producer_id(ProducerId(5))
            .with_producer_epoch(6)
            .with_committed(true);
        let decoded: transaction::EndTxnRequest = decode(api, version, &request);
        assert_eq!((decoded.producer, decoded.committed), (producer(), true));
        let error = KafkaError::InvalidTxnState;
        let response = transaction::EndTxnResponse { error, producer_id: 5, producer_epoch: 7 };
        let decoded: messages::EndTxnResponse = encode(api, version, &response);
        let expected = if version >= 5 { (48, 5, 7) } else { (48, -1, -1) };
        assert_eq!((decoded.error_code, decoded.producer_id.0, decoded.producer_epoch), expected);
    }
}

#[test]
fn offset_messages() {
    let api = ApiKey::TxnOffsetCommit;
    let named = || OffsetTopic::Name("a".to_owned());
    for version in versions::<messages::TxnOffsetCommitRequest>(api) {
        let partition = messages::txn_offset_commit_request::TxnOffsetCommitRequestPartition::default()
            .with_partition_index(4)
            .with_committed_offset(41)
            .with_committed_metadata(Some(text("note")));
        let topic = messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name("a"))
            .with_partitions(vec![partition]);
        let mut request = messages::TxnOffsetCommitRequest::default()
            .with_transactional_id(id())
            .with_group_id(GroupId(text("g")))
            .with_producer_id(ProducerId(5))
            .with_producer_epoch(6)
            .with_topics(vec![topic]);
        if version >= 3 {
            request = request
                .with_generation_id_or_member_epoch(7)
                .with_member_id(text("m"))
                .with_group_instance_id(Some(text("i")));
        }
        let decoded: transaction::TxnOffsetCommitRequest = decode(api, version, &request);
        let member = &decoded.member;
        assert_eq!((&decoded.producer, member.group_id.as_str()), (&producer(), "g"));
        assert_eq!(
            (member.generation_id, member.member_id.as_str(), member.group_instance_id.as_deref()),
            if version >= 3 { (7, "m", Some("i")) } else { (-1, "", None) }
        );
        let committed_metadata = Some("note".to_owned());
        let partition = CommitPartition { partition_index: 4, committed_offset: 41, committed_metadata };
        assert_eq!(decoded.topics, [CommitTopic { topic: named(), partitions: vec![partition] }]);

        let topics = vec![(named(), vec![(4, KafkaError::TransactionAbortable)])];
        let response = transaction::TxnOffsetCommitResponse { topics };
        let decoded: messages::TxnOffsetCommitResponse = encode(api, version, &response);
        let partition = &decoded.topics[0].partitions[0];
        assert_eq!((partition.partition_index, partition.error_code), (4, 120));
    }
}

#[test]
fn describe_messages() {
    let api = ApiKey::DescribeTransactions;
    let request = messages::DescribeTransactionsRequest::default().with_transactional_ids(vec![id()]);
    assert_eq!(decode::<transaction::DescribeTransactionsRequest>(api, 0, &request).transactional_ids, ["x"]);
    let described = transaction::DescribedTransaction {
        error: KafkaError::None,
        transactional_id: "x".to_owned(),
        transaction_state: "Ongoing",
        transaction_timeout_ms: 3,
        transaction_start_time_ms: 4,
        producer_id: 5,
        producer_epoch: 6,
        topics: vec![("a".to_owned(), vec![7])],
    };
    let response = transaction::DescribeTransactionsResponse { transaction_states: vec![described] };
    let decoded: messages::DescribeTransactionsResponse = encode(api, 0, &response);
    let state = &decoded.transaction_states[0];
    assert_eq!((&state.transactional_id, &state.transaction_state), (&id(), &text("Ongoing")));
    assert_eq!((state.transaction_timeout_ms, state.transaction_start_time_ms), (3, 4));
    assert_eq!((state.producer_id.0, state.producer_epoch), (5, 6));
    assert_eq!((&state.topics[0].topic, &state.topics[0].partitions), (&topic_name("a"), &vec![7]));
}

#[test]
fn list_messages() {
    let api = ApiKey::ListTransactions;
    for version in versions::<messages::ListTransactionsRequest>(api) {
        let duration_filter = if version >= 1 { 9 } else { -1 };
        let request = messages::ListTransactionsRequest::default()
            .with_state_filters(vec![text("Empty")])
            .with_producer_id_filters(vec![ProducerId(5)])
            .with_duration_filter(duration_filter)
            .with_transactional_id_pattern((version >= 2).then(|| text("x.*")));
        let expected = transaction::ListTransactionsRequest {
            state_filters: vec!["Empty".to_owned()],
            producer_id_filters: vec![5],
            duration_filter,
            transactional_id_pattern: (version >= 2).then(|| "x.*".to_owned()),
        };
        assert_eq!(decode::<transaction::ListTransactionsRequest>(api, version, &request), expected);
        let listed = transaction::ListedTransaction {
            transactional_id: "x".to_owned(),
            producer_id: 5,
            transaction_state: "Empty",
        };
        let response = transaction::ListTransactionsResponse {
            error: KafkaError::None,
            unknown_state_filters: vec!["other".to_owned()],
            transaction_states: vec![listed],
        };
        let decoded: messages::ListTransactionsResponse = encode(api, version, &response);
        assert_eq!(decoded.unknown_state_filters, [text("other")]);
        let state = &decoded.transaction_states[0];
        assert_eq!((&state.transactional_id, state.producer_id.0), (&id(), 5));
        assert_eq!(state.transaction_state, text("Empty"));
    }
}
