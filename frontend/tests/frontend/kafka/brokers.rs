//! Goal: several frontends are the brokers of a cluster, and one can stop without an error for its clients. A
//! frontend that cannot work sends its clients to the others.

mod hand_over;
mod lanes;
mod withdrawal;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::record::Compression;
use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest, MetadataResponse};

use super::client::{KafkaClient, fetch, produce, text};
use super::{on_any_port, start_on_cluster, start_with};
use crate::frontend::network;
use crate::frontend::support::{Frontend, batch, wait_until};

async fn metadata(kafka: &mut KafkaClient, client_id: &str) -> MetadataResponse {
    kafka.client_id = Some(text(client_id));
    kafka.call(9, &MetadataRequest::default().with_topics(None)).await
}

fn leaders(metadata: &MetadataResponse) -> Vec<i32> {
    metadata.topics[0].partitions.iter().map(|partition| partition.leader_id.0).collect()
}

pub(super) async fn start_in(zone: &str, first: Option<&Frontend>) -> Frontend {
    let change = |settings: &mut carnax_frontend::Settings| {
        on_any_port(settings);
        settings.kafka.zone = Some(zone.to_owned());
    };
    match first {
        Some(first) => start_on_cluster(first.metadata.clone(), Arc::clone(&first.store), change).await,
        None => start_with(change).await,
    }
}

#[tokio::test(start_paused = true)]
async fn frontends_share_the_partitions_and_leave_without_losing_responses() {
    let first = start_in("a", None).await;
    first.create_topic("t", 32).await;
    let mut kafka = KafkaClient::connect(&first).await;
    let alone = metadata(&mut kafka, "").await;
    assert_eq!(alone.brokers.len(), 1);

    first.metadata.list_frontends();
    let mut second = start_in("b", Some(&first)).await;
    let mut other = KafkaClient::connect(&second).await;
    wait_until("the frontends know each other", async || {
        metadata(&mut kafka, "").await.brokers.len() == 2 && metadata(&mut other, "").await.brokers.len() == 2
    })
    .await;
    let shared = metadata(&mut kafka, "").await;
    assert_eq!(leaders(&shared), leaders(&metadata(&mut other, "").await));
    assert_eq!(leaders(&shared).into_iter().collect::<BTreeSet<_>>().len(), 2);

    // Clients stay in their zone: with all requests if they name it, else with fetches.
    let id_in =
        |zone: &str| shared.brokers.iter().find(|broker| broker.rack == Some(text(zone))).unwrap().node_id;
    assert_eq!(leaders(&metadata(&mut kafka, "x,carnax_az=b").await), [id_in("b").0; 32]);
    let request = FindCoordinatorRequest::default().with_key(text("group"));
    assert_eq!(kafka.call(2, &request).await.node_id, id_in("b"));
    let referred = kafka.call(11, &fetch("t", 0, 1 << 20, 0).with_rack_id(text("b"))).await;
    assert_eq!(referred.responses[0].partitions[0].preferred_read_replica, id_in("b"));
    let local = kafka.call(11, &fetch("t", 0, 1 << 20, 0).with_rack_id(text("a"))).await;
    assert_eq!(local.responses[0].partitions[0].preferred_read_replica.0, -1);

    second.begin_stop();
    wait_until("clients no longer learn the second frontend", async || {
        metadata(&mut kafka, "").await.brokers.len() == 1
    })
    .await;
    // It still serves requests, and closes the connection only after the responses.
    assert_eq!(metadata(&mut other, "").await.brokers[0].node_id, id_in("a"));
    for _ in 0..3 {
        other.send(9, &produce("t", batch(&["last"], Compression::None))).await;
    }
    for offset in 0..3 {
        let produced = other.receive::<kafka_protocol::messages::ProduceRequest>(9).await;
        assert_eq!(produced.responses[0].partition_responses[0].base_offset, offset);
    }
    other.assert_closed().await;
    second.wait_for_exit().await;
    first.stop().await;
}

#[tokio::test(start_paused = true)]
async fn all_frontends_name_the_same_coordinator_until_a_client_keeps_asking() {
    let first = start_in("a", None).await;
    first.metadata.list_frontends();
    let second = start_in("a", Some(&first)).await;
    let request = FindCoordinatorRequest::default().with_key(text("group"));
    let mut named = BTreeSet::new();
    for frontend in [&first, &second] {
        let mut kafka = KafkaClient::connect(frontend).await;
        wait_until("the other is known", async || metadata(&mut kafka, "").await.brokers.len() == 2).await;
        named.insert(kafka.call(2, &request).await.port);
        frontend.clock.advance(Duration::from_secs(2));
        assert_eq!(kafka.call(2, &request).await.port, i32::from(frontend.kafka.unwrap().port()));
    }
    assert_eq!(named.len(), 1, "{named:?}");
}

#[tokio::test(start_paused = true)]
async fn clients_of_the_external_listener_see_one_broker_at_its_address() {
    let first = start_in("a", None).await;
    first.metadata.list_frontends();
    first.create_topic("t", 4).await;
    let external = "127.0.0.1:9093";
    let change = |settings: &mut carnax_frontend::Settings| {
        on_any_port(settings);
        settings.kafka.kafka_external_listen = Some(external.to_owned());
        settings.kafka.kafka_external_advertise = Some("kafka.example:19092".to_owned());
    };
    let second = start_on_cluster(first.metadata.clone(), Arc::clone(&first.store), change).await;
    let mut inside = KafkaClient::connect(&second).await;
    wait_until("the frontends know each other", async || metadata(&mut inside, "").await.brokers.len() == 2)
        .await;
    assert!(metadata(&mut inside, "").await.brokers.iter().all(|broker| broker.host == text("127.0.0.1")));

    let stream = network::connect(external).await;
    let mut outside = KafkaClient { stream, client_id: None };
    let seen = metadata(&mut outside, "x,carnax_az=a").await;
    let [broker] = seen.brokers.as_slice() else { panic!("{:?}", seen.brokers) };
    assert_eq!((broker.host.as_str(), broker.port), ("kafka.example", 19092));
    assert_eq!(leaders(&seen), [broker.node_id.0; 4]);
    let coordinator = outside.call(2, &FindCoordinatorRequest::default().with_key(text("group"))).await;
    assert_eq!(coordinator.host, broker.host);
    let produced = outside.call(9, &produce("t", batch(&["from outside"], Compression::None))).await;
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);

    second.stop().await;
    outside.assert_closed().await;
    first.stop().await;
}
