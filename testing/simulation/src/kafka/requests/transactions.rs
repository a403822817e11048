//! The requests of transactional producers, and of readers with an isolation level.

use std::time::Duration;

use bytes::Bytes;
use carnax_kafka::{ApiKey, KafkaError, Writer};

use super::super::wire::Request;
use super::groups::{Caller, Group};
use super::{
    find_coordinator, first_error, millis, read_error, read_errors, read_partition, read_partitions,
    read_produced, write_partition,
};
use crate::history::pipeline::{Isolation, Log};

/// The errors of a producer whose epoch is over. After a restore, its id may be unknown.
pub(in crate::kafka) const FENCED: &[KafkaError] =
    &[KafkaError::ProducerFenced, KafkaError::InvalidProducerEpoch, KafkaError::InvalidProducerIdMapping];

/// A producer id with its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::kafka) struct Pair {
    pub(in crate::kafka) producer: i64,
    pub(in crate::kafka) epoch: i16,
}

impl Pair {
    /// The producer id and epoch of a new process.
    pub(in crate::kafka) const NONE: Self = Self { producer: -1, epoch: -1 };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::kafka) enum Protocol {
    V1,
    /// KIP-890: requests add their partitions and groups, and each transaction has its own epoch.
    V2,
}

/// The sender of the requests of a transaction.
#[derive(Debug, Clone)]
pub(in crate::kafka) struct Sender {
    pub(in crate::kafka) id: String,
    pub(in crate::kafka) pair: Pair,
    pub(in crate::kafka) protocol: Protocol,
    pub(in crate::kafka) timeout: Duration,
}

impl Sender {
    /// Returns the host of the coordinator.
    pub(in crate::kafka) fn find_coordinator(&self) -> Request<String> {
        find_coordinator(&self.id, 1)
    }

    /// Returns the next pair.
    pub(in crate::kafka) fn init(&self) -> Request<Pair> {
        let encode = |writer: &mut Writer| {
            writer.string(&self.id);
            writer.i32(millis(self.timeout));
            writer.i64(self.pair.producer);
            writer.i16(self.pair.epoch);
        };
        let request = Request::new(ApiKey::InitProducerId, 4, encode, |reader| {
            Ok((read_error(reader)?, Pair { producer: reader.i64()?, epoch: reader.i16()? }))
        });
        request.expecting(if self.pair == Pair::NONE { &[] } else { FENCED })
    }

    /// The logs belong to different topics.
    pub(in crate::kafka) fn add_partitions(&self, logs: &[Log]) -> Request<()> {
        let encode = |writer: &mut Writer| {
            self.write(writer);
            writer.structs(logs, |writer, log| {
                writer.string(log.topic);
                writer.array(&[log.index], |writer, index| writer.i32(index.cast_signed()));
            });
        };
        Request::new(ApiKey::AddPartitionsToTxn, 3, encode, read_errors).expecting(FENCED)
    }

    pub(in crate::kafka) fn add_offsets(&self, group: Group) -> Request<()> {
        let encode = |writer: &mut Writer| {
            self.write(writer);
            writer.string(group.name);
        };
        Request::new(ApiKey::AddOffsetsToTxn, 3, encode, |reader| Ok((read_error(reader)?, ())))
            .expecting(FENCED)
    }

    /// Returns the offset of the batch, unless it is a duplicate whose offset is forgotten.
    pub(in crate::kafka) fn produce(&self, log: Log, batch: &Bytes) -> Request<Option<u64>> {
        self.produce_to_all(log.topic, &[log.index], batch)
    }

    /// Sends a copy of the batch to each partition. Fails if any is refused.
    pub(in crate::kafka) fn produce_to_all(
        &self,
        topic: &str,
        partitions: &[u32],
        batch: &Bytes,
    ) -> Request<Option<u64>> {
        let encode = |writer: &mut Writer| {
            writer.string(&self.id);
            writer.i16(-1); // acks: all
            writer.i32(millis(self.timeout));
            writer.structs(&[topic], |writer, topic| {
                writer.string(topic);
                writer.structs(partitions, |writer, partition| {
                    writer.i32(partition.cast_signed());
                    writer.bytes(batch);
                });
            });
        };
        let request = Request::new(ApiKey::Produce, self.version(11, 12), encode, |reader| {
            let results = read_partitions(reader, |reader| {
                let result = read_produced(reader)?;
                reader.i64()?; // log start offset
                reader.structs(|reader| Ok((reader.i32()?, reader.nullable_string()?)))?; // record errors
                reader.nullable_string()?; // message
                Ok(result)
            })?;
            let error = first_error(results.iter().map(|(_, (error, _))| *error));
            Ok((error, results.first().and_then(|(_, (_, offset))| *offset)))
        });
        request.expecting(FENCED)
    }

    /// Commits the offset of the first partition in the transaction.
    pub(in crate::kafka) fn commit_offset(
        &self,
        group: Group,
        caller: Caller<'_>,
        offset: u64,
    ) -> Request<()> {
        let encode = |writer: &mut Writer| {
            writer.string(&self.id);
            writer.string(group.name);
            writer.i64(self.pair.producer);
            writer.i16(self.pair.epoch);
            writer.i32(caller.generation);
            writer.string(caller.member);
            writer.nullable_string(None); // instance id
            write_partition(writer, group.topic, 0, |writer| {
                writer.i64(offset.cast_signed());
                writer.i32(-1); // leader epoch
                writer.nullable_string(None); // metadata
            });
        };
        Request::new(ApiKey::TxnOffsetCommit, self.version(3, 5), encode, read_errors).expecting(FENCED)
    }

    /// Returns the next pair in V2.
    pub(in crate::kafka) fn end(&self, commits: bool) -> Request<Option<Pair>> {
        let encode = |writer: &mut Writer| {
            self.write(writer);
            writer.bool(commits);
        };
        let request = Request::new(ApiKey::EndTxn, self.version(3, 5), encode, |reader| {
            let error = read_error(reader)?;
            if reader.version() < 5 {
                return Ok((error, None));
            }
            Ok((error, Some(Pair { producer: reader.i64()?, epoch: reader.i16()? })))
        });
        request.expecting(FENCED)
    }

    fn write(&self, writer: &mut Writer) {
        writer.string(&self.id);
        writer.i64(self.pair.producer);
        writer.i16(self.pair.epoch);
    }

    const fn version(&self, of_v1: i16, of_v2: i16) -> i16 {
        match self.protocol {
            Protocol::V1 => of_v1,
            Protocol::V2 => of_v2,
        }
    }
}

/// Returns the committed offset of the first partition, or 0, unless a transaction is about to move it.
pub(in crate::kafka) fn fetch_stable_offset(group: Group) -> Request<u64> {
    let encode = |writer: &mut Writer| {
        writer.string(group.name);
        writer.structs(&[group.topic], |writer, topic| {
            writer.string(topic);
            writer.array(&[0], |writer, partition| writer.i32(*partition));
        });
        writer.bool(true); // require stable
    };
    Request::new(ApiKey::OffsetFetch, 7, encode, |reader| {
        reader.i32()?; // throttle time
        let partitions = read_partitions(reader, |reader| {
            let (offset, _leader_epoch, _metadata) =
                (reader.i64()?, reader.i32()?, reader.nullable_string()?);
            Ok((reader.i16()?, u64::try_from(offset).unwrap_or(0)))
        })?;
        let (error, offset) = partitions.first().map_or((0, 0), |(_, result)| *result);
        Ok((first_error([reader.i16()?, error].into_iter()), offset))
    })
}

/// Returns the end of a log, including open transactions.
pub(in crate::kafka) fn list_end(log: Log) -> Request<u64> {
    list_offset(log, -1)
}

pub(in crate::kafka) fn list_start(log: Log) -> Request<u64> {
    list_offset(log, -2)
}

fn list_offset(log: Log, timestamp: i64) -> Request<u64> {
    let encode = |writer: &mut Writer| {
        writer.i32(-1); // replica id
        writer.i8(level(Isolation::ReadUncommitted));
        write_partition(writer, log.topic, log.index, |writer| writer.i64(timestamp));
    };
    Request::new(ApiKey::ListOffsets, 2, encode, |reader| {
        reader.i32()?; // throttle time
        read_partition(reader, |reader| {
            let (error, _timestamp, offset) = (reader.i16()?, reader.i64()?, reader.i64()?);
            Ok((error, offset.cast_unsigned()))
        })
    })
}

/// The isolation level on the wire.
pub(in crate::kafka) fn level(isolation: Isolation) -> i8 {
    i8::from(isolation != Isolation::ReadUncommitted)
}
