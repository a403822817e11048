//! The configuration of topics and brokers, as administration tools write and read it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::record::Compression;
use kafka_protocol::messages::{
    AlterConfigsRequest, CreateTopicsRequest, DeleteRecordsRequest, DescribeConfigsRequest,
    IncrementalAlterConfigsRequest, MetadataRequest, alter_configs_request, create_topics_request,
    delete_records_request, describe_configs_request, incremental_alter_configs_request, metadata_request,
};

use super::client::{KafkaClient, name, produce, text};
use super::{TOO_LARGE, UNKNOWN_TOPIC, on_any_port, start, start_on_cluster};
use crate::frontend::support::batch;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const INVALID_CONFIG: i16 = 40;
const INVALID_REQUEST: i16 = 42;
const POLICY_VIOLATION: i16 = 44;
const AFTER_MAX: &str = "message.timestamp.after.max.ms";
const BEFORE_MAX: &str = "message.timestamp.before.max.ms";
const NO_LIMIT: &str = "9223372036854775807";

/// Values by name, and whether they are set.
struct Described(BTreeMap<String, (String, bool)>);

impl Described {
    fn get(&self, name: &str) -> (&str, bool) {
        let (value, is_set) = &self.0[name];
        (value, *is_set)
    }
}

fn creation(topic: &str, entries: &[(&str, &str)]) -> CreateTopicsRequest {
    let entry = |(name, value): &(&str, &str)| {
        create_topics_request::CreatableTopicConfig::default()
            .with_name(text(name))
            .with_value(Some(text(value)))
    };
    let topic = create_topics_request::CreatableTopic::default()
        .with_name(name(topic))
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_configs(entries.iter().map(entry).collect());
    CreateTopicsRequest::default().with_topics(vec![topic])
}

async fn create(kafka: &mut KafkaClient, topic: &str, entries: &[(&str, &str)]) -> i16 {
    kafka.call(7, &creation(topic, entries)).await.topics[0].error_code
}

/// Sets entries of the topic `t`, or resets those without a value.
async fn alter(kafka: &mut KafkaClient, entries: &[(&str, Option<&str>)]) -> i16 {
    let change = |(name, value): &(&str, Option<&str>)| {
        incremental_alter_configs_request::AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(i8::from(value.is_none()))
            .with_value(value.map(text))
    };
    let resource = incremental_alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("t"))
        .with_configs(entries.iter().map(change).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    kafka.call(1, &request).await.responses[0].error_code
}

fn description(resource_type: i8, resource: &str) -> DescribeConfigsRequest {
    let resource = describe_configs_request::DescribeConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(resource))
        .with_configuration_keys(Some(Vec::new()));
    DescribeConfigsRequest::default().with_resources(vec![resource])
}

async fn describe(kafka: &mut KafkaClient, resource_type: i8, resource: &str) -> Described {
    let response = kafka.call(4, &description(resource_type, resource)).await;
    assert_eq!(response.results[0].error_code, 0);
    let entries = response.results[0].configs.iter().map(|entry| {
        (entry.name.to_string(), (entry.value.as_ref().unwrap().to_string(), entry.config_source == 1))
    });
    Described(entries.collect())
}

#[tokio::test(start_paused = true)]
async fn entries_are_described_with_kafkas_defaults_and_sources_also_if_they_have_no_effect() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let entries = [("segment.bytes", "1048576"), ("max.compaction.lag.ms", "86400000"), (BEFORE_MAX, "-1")];
    assert_eq!(create(&mut kafka, "t", &entries).await, 0);
    let described = describe(&mut kafka, TOPIC, "t").await;
    assert_eq!(described.get("segment.bytes"), ("1048576", true));
    assert_eq!(described.get("max.compaction.lag.ms"), ("86400000", true));
    assert_eq!(described.get(BEFORE_MAX), (NO_LIMIT, true));
    assert_eq!(described.get("min.insync.replicas"), ("1", false));
    assert_eq!(described.get("compression.type"), ("producer", false));
    assert_eq!(described.get(AFTER_MAX), ("3600000", false));

    assert_eq!(alter(&mut kafka, &[(AFTER_MAX, Some("5")), ("compression.type", Some("zstd"))]).await, 0);
    assert_eq!(describe(&mut kafka, TOPIC, "t").await.get(AFTER_MAX), ("5", true));
    let resets =
        [AFTER_MAX, "segment.bytes", "max.compaction.lag.ms", "of.a.later.kafka"].map(|name| (name, None));
    assert_eq!(alter(&mut kafka, &resets).await, 0);
    let described = describe(&mut kafka, TOPIC, "t").await;
    assert_eq!(described.get(AFTER_MAX), ("3600000", false));
    assert_eq!(described.get("segment.bytes"), ("1073741824", false));
    assert_eq!(described.get("max.compaction.lag.ms"), (NO_LIMIT, false));
    assert_eq!(described.get("compression.type"), ("zstd", true));

    let node_id = kafka.call(12, &MetadataRequest::default()).await.brokers[0].node_id.0;
    let broker = describe(&mut kafka, BROKER, &node_id.to_string()).await;
    for (name, value) in [
        ("message.max.bytes", "1048588"),
        ("min.insync.replicas", "1"),
        ("delete.topic.enable", "true"),
        ("log.retention.ms", "604800000"),
        ("offsets.retention.minutes", "10080"),
        ("producer.id.expiration.ms", "86400000"),
        ("group.initial.rebalance.delay.ms", "500"),
    ] {
        assert_eq!(broker.get(name).0, value, "{name}");
    }
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn all_spellings_of_kafka_are_accepted_and_invalid_values_are_not() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    assert_eq!(create(&mut kafka, "t", &[]).await, 0);
    for (name, given, stored) in [
        ("cleanup.policy", "delete , compact,delete", "delete,compact"),
        ("min.cleanable.dirty.ratio", ".5", "0.5"),
        ("min.cleanable.dirty.ratio", "1.0E-4", "1.0E-4"),
        ("min.cleanable.dirty.ratio", "0.000015", "1.5E-5"),
        ("min.cleanable.dirty.ratio", "1", "1.0"),
        ("max.message.bytes", "10485760", "10485760"),
        ("retention.bytes", "-5", "-5"),
        ("retention.ms", " 7 ", "7"),
        ("remote.log.copy.disable", "True", "true"),
        ("max.compaction.lag.ms", "10", "10"),
    ] {
        assert_eq!(alter(&mut kafka, &[(name, Some(given))]).await, 0, "{name}={given}");
        assert_eq!(describe(&mut kafka, TOPIC, "t").await.get(name), (stored, true));
    }
    let both = [("message.timestamp.difference.max.ms", Some("9")), (AFTER_MAX, Some("8"))];
    assert_eq!(alter(&mut kafka, &both).await, 0);
    let described = describe(&mut kafka, TOPIC, "t").await;
    assert_eq!([described.get(BEFORE_MAX), described.get(AFTER_MAX)], [("9", true), ("8", true)]);
    for (name, value) in [
        ("cleanup.policy", "compact,keep"),
        ("min.cleanable.dirty.ratio", "NaN"),
        ("max.message.bytes", "-1"),
        ("min.insync.replicas", "0"),
        ("segment.minutes", "1"),
        ("min.compaction.lag.ms", "11"),
    ] {
        assert_eq!(alter(&mut kafka, &[(name, Some(value))]).await, INVALID_CONFIG, "{name}={value}");
    }

    let validated = kafka.call(7, &creation("u", &[]).with_validate_only(true)).await;
    assert_eq!((validated.topics[0].error_code, validated.topics[0].num_partitions), (0, 1));
    let created = kafka.call(7, &creation("v", &[("segment.ms", "5")])).await;
    for (response, expected) in [(validated, vec![]), (created, vec![text("segment.ms")])] {
        let configs = response.topics[0].configs.as_ref().unwrap();
        assert!(configs.iter().any(|entry| entry.name == text("retention.ms")));
        let set = configs.iter().filter(|entry| entry.config_source == 1).map(|entry| entry.name.clone());
        assert_eq!(set.collect::<Vec<_>>(), expected);
    }
    frontend.get("/v1/topics/u").await.problem("topic_not_found");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_small_limit_of_batches_has_its_effect_and_http_shows_the_nearest_values() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    for (topic, bytes, error, shown) in [("t", "100", TOO_LARGE, "1024"), ("u", "10485760", 0, "8388608")] {
        assert_eq!(create(&mut kafka, topic, &[("max.message.bytes", bytes)]).await, 0);
        let produced = kafka.call(9, &produce(topic, batch(&[&"x".repeat(200)], Compression::None))).await;
        assert_eq!(produced.responses[0].partition_responses[0].error_code, error);
        let described = frontend.get(&format!("/v1/topics/{topic}")).await.ok();
        assert_eq!(described["config"]["max.message.bytes"], shown);
    }
    frontend.append("t", &"x".repeat(200)).await.unwrap_err().problem("too_large");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_change_applies_on_other_frontends_after_ten_seconds() {
    let first = start().await;
    let second = start_on_cluster(first.metadata.clone(), Arc::clone(&first.store), on_any_port).await;
    let (mut admin, mut producer) = (KafkaClient::connect(&first).await, KafkaClient::connect(&second).await);
    let request = produce("t", batch(&[&"x".repeat(200)], Compression::None));
    assert_eq!(create(&mut admin, "t", &[]).await, 0);
    assert_eq!(producer.call(9, &request).await.responses[0].partition_responses[0].error_code, 0);

    assert_eq!(alter(&mut admin, &[("max.message.bytes", Some("100"))]).await, 0);
    second.clock.advance(Duration::from_secs(10));
    assert_eq!(producer.call(9, &request).await.responses[0].partition_responses[0].error_code, TOO_LARGE);
}

#[tokio::test(start_paused = true)]
async fn a_replacement_resets_other_entries_and_synonyms_have_the_names_of_brokers() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    assert_eq!(create(&mut kafka, "t", &[("segment.ms", "5"), (AFTER_MAX, "5")]).await, 0);
    let entry = alter_configs_request::AlterableConfig::default().with_name(text("retention.ms"));
    let resource = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("t"));
    for (entries, error) in [
        (vec![entry.clone().with_value(None)], INVALID_REQUEST),
        (vec![entry.clone().with_value(Some(text("7"))); 2], INVALID_REQUEST),
        (vec![entry.with_value(Some(text("7")))], 0),
    ] {
        let request =
            AlterConfigsRequest::default().with_resources(vec![resource.clone().with_configs(entries)]);
        assert_eq!(kafka.call(2, &request).await.responses[0].error_code, error);
    }
    let mut described = describe(&mut kafka, TOPIC, "t").await.0;
    described.retain(|_, (_, is_set)| *is_set);
    assert_eq!(described.into_keys().collect::<Vec<_>>(), ["retention.ms"]);

    let mut request = description(TOPIC, "t");
    request.resources[0].configuration_keys = Some(vec![text("retention.ms")]);
    assert_eq!(kafka.call(4, &request).await.results[0].configs[0].synonyms, []);
    let synonyms = kafka
        .call(4, &request.with_include_synonyms(true))
        .await
        .results
        .remove(0)
        .configs
        .remove(0)
        .synonyms;
    let synonyms: Vec<_> =
        synonyms.into_iter().map(|one| (one.name, one.value.unwrap(), one.source)).collect();
    assert_eq!(
        synonyms,
        [(text("retention.ms"), text("7"), 1), (text("log.retention.ms"), text("604800000"), 5)]
    );
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn each_kind_of_resource_has_kafkas_result() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let group = 32;
    for (resource_type, resource, error, entries) in [
        (TOPIC, "missing", UNKNOWN_TOPIC, 0),
        (TOPIC, "a b", 17, 0),
        (BROKER, "", 0, 0),
        (BROKER, "one", INVALID_REQUEST, 0),
        (group, "g", 0, 8),
        (group, "", INVALID_REQUEST, 0),
        (3, "x", INVALID_REQUEST, 0),
    ] {
        let result = kafka.call(4, &description(resource_type, resource)).await.results.remove(0);
        assert_eq!((result.error_code, result.configs.len()), (error, entries), "{resource_type} {resource}");
    }
    assert_eq!(alter(&mut kafka, &[("retention.ms", Some("7"))]).await, UNKNOWN_TOPIC);
    assert_eq!(alter(&mut kafka, &[("retention.ms", Some("x"))]).await, INVALID_CONFIG);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn records_of_a_topic_that_is_only_compacted_cannot_be_deleted() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    kafka.call(9, &produce("t", batch(&["a", "b"], Compression::None))).await;
    let partition = delete_records_request::DeleteRecordsPartition::default().with_offset(1);
    let topic = delete_records_request::DeleteRecordsTopic::default()
        .with_name(name("t"))
        .with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]);
    for (policy, expected, start) in [("compact", (POLICY_VIOLATION, -1), 0), ("compact,delete", (0, 1), 1)] {
        assert_eq!(alter(&mut kafka, &[("cleanup.policy", Some(policy))]).await, 0);
        let deleted = kafka.call(2, &request).await.topics.remove(0).partitions.remove(0);
        assert_eq!((deleted.error_code, deleted.low_watermark), expected);
        assert_eq!(
            frontend.get("/v1/topics/t").await.ok()["partition_offsets"][0]["log_start_offset"],
            start
        );
    }
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn tools_read_back_the_replication_factor_and_a_default_that_they_have_set() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let mut request = creation("t", &[(AFTER_MAX, "3600000")]);
    request.topics[0].replication_factor = 3;
    assert_eq!(kafka.call(7, &request).await.topics[0].replication_factor, 3);
    let set = |described: Described| -> Vec<String> {
        described.0.into_iter().filter(|(_, (_, is_set))| *is_set).map(|(name, _)| name).collect()
    };
    assert_eq!(set(describe(&mut kafka, TOPIC, "t").await), [AFTER_MAX]);
    let same = frontend.call("PUT", "/v1/topics/t", &[], r#"{"partitions":1}"#).await.ok();
    assert!(!same["config"].to_string().contains("kafka."), "{same}");

    let resource = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("t"));
    kafka.call(2, &AlterConfigsRequest::default().with_resources(vec![resource])).await;
    assert!(set(describe(&mut kafka, TOPIC, "t").await).is_empty());
    assert_eq!(alter(&mut kafka, &[(AFTER_MAX, Some("3600000"))]).await, 0);
    assert_eq!(set(describe(&mut kafka, TOPIC, "t").await), [AFTER_MAX]);
    let metadata = kafka.call(9, &MetadataRequest::default().with_topics(None)).await;
    let partition = &metadata.topics[0].partitions[0];
    assert_eq!(partition.replica_nodes, [partition.leader_id; 3]);
    assert_eq!(partition.isr_nodes, partition.replica_nodes);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn kafkas_internal_topics_are_not_created() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    for internal in ["__consumer_offsets", "__transaction_state", "__cluster_metadata"] {
        assert_eq!(create(&mut kafka, internal, &[]).await, INVALID_REQUEST);
        let topic = metadata_request::MetadataRequestTopic::default().with_name(Some(name(internal)));
        let request =
            MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(true);
        assert_eq!(kafka.call(9, &request).await.topics[0].error_code, UNKNOWN_TOPIC);
    }
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn retention_counts_from_the_append_of_a_batch_with_old_timestamps() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    kafka.call(9, &produce("t", batch(&["of 1970"], Compression::None))).await;
    frontend.clock.advance(Duration::from_mins(30));

    for (minutes, expired) in [(31, 0), (29, 1)] {
        let change = serde_json::json!({"config": {"retention.ms": (minutes * 60_000).to_string()}});
        let plan = frontend.call("PATCH", "/v1/topics/t?dry_run=true", &[], change.to_string()).await.json();
        assert_eq!(plan["removes"]["records"], expired, "{plan}");
    }
}
