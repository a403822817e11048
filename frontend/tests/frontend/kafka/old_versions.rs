//! Goal: the oldest versions that Kafka 3 serves work as well.
//! Method: the crate `kafka-protocol` does not know them, so requests and expected responses are written as bytes.

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::client::KafkaClient;
use super::refusals::changed;
use super::start;

const ONE: &[u8] = &1i32.to_be_bytes();
const ZERO: &[u8] = &0i32.to_be_bytes();
const NO_ERROR: &[u8] = &0i16.to_be_bytes();
const NULL: &[u8] = &(-1i16).to_be_bytes();
const TOPIC: &[u8] = b"\0\x01t";

async fn call(kafka: &mut KafkaClient, key: i16, version: i16, body: &[&[u8]]) -> Bytes {
    let request = [&key.to_be_bytes(), &version.to_be_bytes(), ZERO, NULL, &body.concat()].concat();
    kafka.stream.write_i32(i32::try_from(request.len()).unwrap()).await.unwrap();
    kafka.stream.write_all(&request).await.unwrap();
    let mut response = vec![0; kafka.stream.read_u32().await.unwrap() as usize];
    kafka.stream.read_exact(&mut response).await.unwrap();
    Bytes::from(response).split_off(ZERO.len())
}

#[tokio::test]
async fn a_topic_is_created_described_read_and_deleted() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let (create_topics, describe_configs, list_offsets, offset_commit, delete_topics) = (19, 32, 2, 8, 20);
    let topic: &[u8] = &[ONE, TOPIC, ONE, &1i16.to_be_bytes(), ZERO, ZERO, ONE].concat();
    let validated = call(&mut kafka, create_topics, 1, &[topic, &[1]]).await;
    assert_eq!(validated, [ONE, TOPIC, NO_ERROR, NULL].concat());
    assert_eq!(call(&mut kafka, create_topics, 0, &[topic]).await, [ONE, TOPIC, NO_ERROR].concat());

    let name: &[u8] = b"\0\x0ecleanup.policy";
    let described = call(&mut kafka, describe_configs, 0, &[ONE, &[2], TOPIC, ONE, name]).await;
    // The value is not read-only, is the default, and is not sensitive.
    let entry: &[u8] = &[name, b"\0\x06delete", &[0, 1, 0]].concat();
    assert_eq!(described, [ZERO, ONE, NO_ERROR, NULL, &[2], TOPIC, ONE, entry].concat());

    frontend.append("t", "x").await.unwrap();
    let partition: &[u8] = &[ONE, TOPIC, ONE, ZERO].concat();
    let (none, latest, offset) = ((-1i32).to_be_bytes(), (-1i64).to_be_bytes(), 1i64.to_be_bytes());
    let listed = call(&mut kafka, list_offsets, 0, &[&none, partition, &latest, ONE]).await;
    assert_eq!(listed, [partition, NO_ERROR, ONE, &offset].concat());

    let listed = call(&mut kafka, list_offsets, 0, &[&none, partition, &i64::MAX.to_be_bytes(), ONE]).await;
    assert_eq!(listed, [partition, NO_ERROR, ONE, &offset].concat(), "no record is as late");

    let (produce, magic, unsupported_for_message_format) = (0, 16, 43i16.to_be_bytes());
    let messages = changed(magic, 1);
    let length = i32::try_from(messages.len()).unwrap().to_be_bytes();
    let produced = call(&mut kafka, produce, 0, &[NULL, ONE, partition, &length, &messages]).await;
    assert_eq!(produced, [partition, &unsupported_for_message_format, &latest].concat());

    let commit: [&[u8]; 7] = [b"\0\x01g", &none, b"\0\0", partition, &offset, &latest, b"\0\x01m"];
    assert_eq!(call(&mut kafka, offset_commit, 1, &commit).await, [partition, NO_ERROR].concat());
    assert_eq!(frontend.get("/v1/groups/g/offsets").await.ok()["offsets"][0]["offset"], 1);

    assert_eq!(call(&mut kafka, delete_topics, 0, &[ONE, TOPIC, ONE]).await, [ONE, TOPIC, NO_ERROR].concat());
    frontend.stop().await;
}
