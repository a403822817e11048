//! Transactions over the Kafka protocol. The mirror in `features.rs` is a Kafka consumer.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::Bytes;
use carnax_core::record::{BatchBuilder, Compression, NewRecord};
use carnax_core::time::Timestamp;
use carnax_kafka::{ApiKey, Reader, Writer};

use crate::features::start;

const ID: &str = "transfer";

/// A transactional producer for the first partition of the topic `t`.
struct Producer {
    connection: TcpStream,
    id: i64,
    epoch: i16,
    sequence: i32,
}

impl Producer {
    fn start(mut connection: TcpStream) -> Self {
        let mut response = call(&mut connection, ApiKey::InitProducerId, 1, |writer| {
            writer.string(ID);
            writer.i32(60_000); // timeout
        });
        let (_throttle, error) = (response.i32().unwrap(), response.i16().unwrap());
        assert_eq!(error, 0);
        Self { connection, id: response.i64().unwrap(), epoch: response.i16().unwrap(), sequence: 0 }
    }

    /// Begins a transaction with one record.
    fn send(&mut self, value: &str) {
        self.call_coordinator(ApiKey::AddPartitionsToTxn, |writer| {
            writer.structs(&["t"], |writer, topic| {
                writer.string(topic);
                writer.array(&[0], |writer, partition| writer.i32(*partition));
            });
        });

        let batch = self.batch(value);
        let mut response = call(&mut self.connection, ApiKey::Produce, 7, |writer| {
            writer.string(ID);
            writer.i16(-1); // acks: all
            writer.i32(60_000); // timeout
            writer.structs(&["t"], |writer, topic| {
                writer.string(topic);
                writer.structs(&[0], |writer, partition| {
                    writer.i32(*partition);
                    writer.bytes(&batch);
                });
            });
        });
        let _up_to_the_error = (response.i32(), response.string(), response.i32(), response.i32());
        assert_eq!(response.i16().unwrap(), 0);
        self.sequence += 1;
    }

    fn end(&mut self, commits: bool) {
        let mut response = self.call_coordinator(ApiKey::EndTxn, |writer| writer.bool(commits));
        let (_throttle, error) = (response.i32().unwrap(), response.i16().unwrap());
        assert_eq!(error, 0);
    }

    fn call_coordinator(&mut self, api: ApiKey, write: impl FnOnce(&mut Writer)) -> Reader {
        call(&mut self.connection, api, 1, |writer| {
            writer.string(ID);
            writer.i64(self.id);
            writer.i16(self.epoch);
            write(writer);
        })
    }

    /// The positions are those of `docs/reference/formats.md`.
    fn batch(&self, value: &str) -> Bytes {
        let mut builder = BatchBuilder::new(1_000);
        let timestamp = Timestamp::from_millis(1_700_000_000_000);
        builder
            .push(&NewRecord { timestamp, key: None, value: Some(value.as_bytes()), headers: &[] })
            .unwrap();
        let mut batch = builder.build(Compression::None).to_vec();

        batch[22] |= 1 << 4; // transactional
        batch[43..51].copy_from_slice(&self.id.to_be_bytes());
        batch[51..53].copy_from_slice(&self.epoch.to_be_bytes());
        batch[53..57].copy_from_slice(&self.sequence.to_be_bytes());
        let checksum = crc32c::crc32c(&batch[21..]);
        batch[17..21].copy_from_slice(&checksum.to_be_bytes());
        batch.into()
    }
}

/// Sends a request in a version without tagged fields, and returns the body of its response.
fn call(connection: &mut TcpStream, api: ApiKey, version: i16, write: impl FnOnce(&mut Writer)) -> Reader {
    let mut writer = Writer::new(version, false);
    writer.i16(api.key());
    writer.i16(version);
    writer.i32(0); // correlation id
    writer.string("test");
    write(&mut writer);
    connection.write_all(&writer.finish().concat()).unwrap();

    let mut length = [0; 4];
    connection.read_exact(&mut length).unwrap();
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    connection.read_exact(&mut frame).unwrap();
    Reader::new(Bytes::from(frame).slice(4..), version, false)
}

#[test]
fn readers_see_a_kafka_transaction_only_after_its_commit_and_never_after_its_abort() {
    let (_cluster, frontend) = start();
    let mut producer = Producer::start(TcpStream::connect(frontend.kafka).unwrap());

    producer.send("aborted");
    producer.end(false);
    producer.send("committed");
    assert_eq!(frontend.values("t"), [""; 0]);

    producer.end(true);
    assert_eq!(frontend.values("t"), ["committed"]);
}
