//! A Kafka client that encodes its messages with the crate `kafka-protocol`.

use bytes::{Bytes, BytesMut};
use carnax_platform::network::Connection;
use kafka_protocol::messages::{
    FetchRequest, ProduceRequest, RequestHeader, ResponseHeader, SaslAuthenticateRequest,
    SaslHandshakeRequest, TopicName, fetch_request, produce_request,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::frontend::network;
use crate::frontend::support::{Frontend, in_time};

pub(crate) struct KafkaClient {
    pub(super) stream: Connection,
    pub(super) client_id: Option<StrBytes>,
}

impl KafkaClient {
    pub(crate) async fn connect(frontend: &Frontend) -> Self {
        let stream = network::connect(frontend.kafka.unwrap()).await;
        Self { stream, client_id: None }
    }

    pub(super) async fn logged_in(frontend: &Frontend, token: &str) -> Self {
        let mut kafka = Self::connect(frontend).await;
        kafka.call(1, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN"))).await;
        let login = SaslAuthenticateRequest::default().with_auth_bytes(format!("\0user\0{token}").into());
        assert_eq!(kafka.call(2, &login).await.error_code, 0);
        kafka
    }

    pub(crate) async fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.send(version, request).await;
        self.receive::<R>(version).await
    }

    pub(super) async fn send<R: Request>(&mut self, version: i16, request: &R) {
        let mut bytes = BytesMut::new();
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_client_id(self.client_id.clone());
        header.encode(&mut bytes, R::header_version(version)).unwrap();
        request.encode(&mut bytes, version).unwrap();
        self.stream.write_i32(i32::try_from(bytes.len()).unwrap()).await.unwrap();
        self.stream.write_all(&bytes).await.unwrap();
    }

    pub(super) async fn receive<R: Request>(&mut self, version: i16) -> R::Response {
        let receiving = async {
            let length = self.stream.read_i32().await.unwrap();
            let mut bytes = vec![0; usize::try_from(length).unwrap()];
            self.stream.read_exact(&mut bytes).await.unwrap();
            Bytes::from(bytes)
        };
        let mut bytes = in_time("the response arrives", receiving).await;
        ResponseHeader::decode(&mut bytes, R::Response::header_version(version)).unwrap();
        R::Response::decode(&mut bytes, version).unwrap()
    }

    pub(crate) async fn assert_closed(&mut self) {
        let read = in_time("the connection ends", self.stream.read_u8()).await;
        assert!(read.is_err(), "{read:?}");
    }
}

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(super) fn name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// An append to partition 0.
pub(super) fn produce(topic: &str, records: Bytes) -> ProduceRequest {
    let partition = produce_request::PartitionProduceData::default().with_records(Some(records));
    let topic = produce_request::TopicProduceData::default()
        .with_name(name(topic))
        .with_partition_data(vec![partition]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic])
}

/// A fetch from partition 0.
pub(super) fn fetch(topic: &str, offset: i64, max_bytes: i32, wait_ms: i32) -> FetchRequest {
    let partition = fetch_request::FetchPartition::default()
        .with_fetch_offset(offset)
        .with_partition_max_bytes(max_bytes);
    let topic = fetch_request::FetchTopic::default().with_topic(name(topic)).with_partitions(vec![partition]);
    FetchRequest::default()
        .with_max_wait_ms(wait_ms)
        .with_min_bytes(1)
        .with_max_bytes(max_bytes)
        .with_topics(vec![topic])
}
