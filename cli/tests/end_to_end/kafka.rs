//! Transactions and groups over the Kafka protocol. The mirror in `features.rs` is a Kafka consumer.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::Bytes;
use carnax_core::record::{BatchBuilder, Compression, NewRecord};
use carnax_core::time::Timestamp;
use carnax_kafka::{ApiKey, Reader, Writer};
use carnax_test_support::DEADLINE;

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
        let mut added = self.call_coordinator(ApiKey::AddPartitionsToTxn, |writer| {
            write_partition(writer, |_| {});
        });
        let _throttle = added.i32();
        assert_eq!(partition_error(&mut added), 0);

        let batch = self.batch(value);
        let mut response = call(&mut self.connection, ApiKey::Produce, 7, |writer| {
            writer.string(ID);
            writer.i16(-1); // acks: all
            writer.i32(60_000); // timeout
            write_partition(writer, |writer| writer.bytes(&batch));
        });
        assert_eq!(partition_error(&mut response), 0);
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

    /// The positions are those of `docs/dev/formats.md`.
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
    connection.set_read_timeout(Some(DEADLINE)).unwrap();
    connection.write_all(&writer.finish().concat()).unwrap();

    let mut length = [0; 4];
    connection.read_exact(&mut length).unwrap();
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    connection.read_exact(&mut frame).unwrap();
    Reader::new(Bytes::from(frame).slice(4..), version, false)
}

/// Writes the list of topics of a request, with the first partition of `t` and its fields.
fn write_partition(writer: &mut Writer, write: impl Fn(&mut Writer)) {
    writer.structs(&["t"], |writer, topic| {
        writer.string(topic);
        writer.structs(&[0], |writer, partition| {
            writer.i32(*partition);
            write(writer);
        });
    });
}

/// Reads the list of topics of a response, up to the error code of its first partition.
fn partition_error(response: &mut Reader) -> i16 {
    let (_topics, _name, _partitions, _index) =
        (response.i32(), response.string(), response.i32(), response.i32());
    response.i16().unwrap()
}

#[test]
fn a_member_of_a_kafka_group_gets_its_assignment_and_commits_an_offset() {
    let (_cluster, frontend) = start();
    frontend.append("t", "read");
    let connection = &mut TcpStream::connect(frontend.kafka).unwrap();

    let mut joined = call(connection, ApiKey::JoinGroup, 0, |writer| {
        writer.string("readers");
        writer.i32(60_000); // session timeout
        writer.string(""); // no member id yet
        writer.string("consumer");
        writer.structs(&["range"], |writer, protocol| {
            writer.string(protocol);
            // Version 0 of a subscription to `t`, without user data.
            writer.bytes(&Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff"));
        });
    });
    assert_eq!(joined.i16().unwrap(), 0);
    let (generation, _protocol, leader) = (joined.i32().unwrap(), joined.string(), joined.string().unwrap());
    let write_member = |writer: &mut Writer| {
        writer.string("readers");
        writer.i32(generation);
        writer.string(&leader);
    };

    let assignment = Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\xff\xff\xff\xff");
    let mut synced = call(connection, ApiKey::SyncGroup, 0, |writer| {
        write_member(writer);
        writer.structs(&[&leader], |writer, member| {
            writer.string(member);
            writer.bytes(&assignment);
        });
    });
    assert_eq!((synced.i16().unwrap(), synced.bytes().unwrap()), (0, assignment));

    let mut committed = call(connection, ApiKey::OffsetCommit, 2, |writer| {
        write_member(writer);
        writer.i64(-1); // default retention
        write_partition(writer, |writer| {
            writer.i64(1);
            writer.string(""); // metadata
        });
    });
    assert_eq!(partition_error(&mut committed), 0);
    assert_eq!(frontend.get("/v1/groups/readers/offsets").json()["offsets"][0]["offset"], 1);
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
