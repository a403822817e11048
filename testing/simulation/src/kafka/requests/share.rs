//! The requests of the members of share groups.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use carnax_kafka::message::consumer_group::TopicIdPartitions;
use carnax_kafka::{ApiKey, DecodeError, KafkaError, Reader, Writer};

use super::super::wire::Request;
use super::groups::{Assigned, read_assigned};
use super::{FETCH_BYTES_MAX, first_error, millis, read_error};
use crate::history::pipeline::Position;

const WAIT: Duration = Duration::from_millis(500);
const RECORDS_MAX: i32 = 3;
/// The errors after which a member opens another session.
const SESSION_ERRORS: &[KafkaError] = &[KafkaError::ShareSessionNotFound, KafkaError::InvalidRecordState];

/// A member that reads one topic.
pub(in crate::kafka) struct ShareMember {
    pub(in crate::kafka) queue: &'static str,
    pub(in crate::kafka) topic: &'static str,
    pub(in crate::kafka) id: String,
}

/// A partition in the response to ShareFetch.
pub(in crate::kafka) struct Acquired {
    pub(in crate::kafka) partition: u32,
    pub(in crate::kafka) batches: Bytes,
    /// The leased offsets, with their counts of deliveries.
    pub(in crate::kafka) ranges: Vec<(RangeInclusive<u64>, u32)>,
}

impl ShareMember {
    pub(in crate::kafka) fn heartbeat(&self, epoch: i32) -> Request<Assigned> {
        let encode = |writer: &mut Writer| {
            self.write(writer, epoch);
            writer.nullable_string(None); // rack
            writer.array(&[self.topic], |writer, topic| writer.string(topic));
        };
        Request::new(ApiKey::ShareGroupHeartbeat, 1, encode, read_assigned)
    }

    pub(in crate::kafka) fn fetch(&self, epoch: i32, topics: &[TopicIdPartitions]) -> Request<Vec<Acquired>> {
        let encode = |writer: &mut Writer| {
            self.write(writer, epoch);
            writer.i32(millis(WAIT));
            writer.i32(1); // minimum bytes
            writer.i32(FETCH_BYTES_MAX);
            writer.i32(RECORDS_MAX);
            writer.i32(RECORDS_MAX); // batch size
            writer.structs(topics, |writer, topic| {
                writer.uuid(&topic.topic_id);
                writer.structs(&topic.partitions, |writer, partition| {
                    writer.i32(*partition);
                    writer.empty_array(); // acknowledgements
                });
            });
            writer.empty_array(); // forgotten topics
        };
        let request = Request::new(ApiKey::ShareFetch, 1, encode, |reader| {
            let (error, _message, _lease) = (read_error(reader)?, reader.nullable_string()?, reader.i32()?);
            read_results(reader, error, |reader, partition| {
                let (_acknowledge_error, _message) = (reader.i16()?, reader.nullable_string()?);
                skip_leader(reader)?;
                let batches = reader.nullable_bytes()?.unwrap_or_default();
                let ranges = reader.structs(|reader| {
                    let offsets = reader.i64()?.cast_unsigned()..=reader.i64()?.cast_unsigned();
                    Ok((offsets, u32::from(reader.i16()?.cast_unsigned())))
                })?;
                Ok(Acquired { partition, batches, ranges })
            })
        });
        request.waiting(WAIT).expecting(SESSION_ERRORS)
    }

    pub(in crate::kafka) fn acknowledge(
        &self,
        epoch: i32,
        topics: &[TopicIdPartitions],
        message: Position,
        kind: u8,
    ) -> Request<()> {
        let encode = |writer: &mut Writer| {
            self.write(writer, epoch);
            writer.structs(topics, |writer, topic| {
                writer.uuid(&topic.topic_id);
                writer.structs(&[message.log.index], |writer, partition| {
                    writer.i32(partition.cast_signed());
                    writer.structs(&[message.offset.cast_signed()], |writer, offset| {
                        writer.i64(*offset);
                        writer.i64(*offset);
                        writer.array(&[kind], |writer, kind| writer.i8(kind.cast_signed()));
                    });
                });
            });
        };
        let request = Request::new(ApiKey::ShareAcknowledge, 1, encode, |reader| {
            let (error, _message) = (read_error(reader)?, reader.nullable_string()?);
            Ok((read_results(reader, error, |reader, _| skip_leader(reader))?.0, ()))
        });
        request.expecting(SESSION_ERRORS)
    }

    fn write(&self, writer: &mut Writer, epoch: i32) {
        writer.string(self.queue);
        writer.string(&self.id);
        writer.i32(epoch);
    }
}

/// Reads the partitions of a response with the error `error`. Returns the first of all errors.
fn read_results<T>(
    reader: &mut Reader,
    mut error: i16,
    read: fn(&mut Reader, u32) -> Result<T, DecodeError>,
) -> Result<(i16, Vec<T>), DecodeError> {
    let topics = reader.structs(|reader| {
        reader.uuid()?;
        reader.structs(|reader| {
            let (partition, own_error, _message) = (reader.i32()?, reader.i16()?, reader.nullable_string()?);
            error = first_error([error, own_error].into_iter());
            read(reader, partition.cast_unsigned())
        })
    })?;
    Ok((error, topics.into_iter().flatten().collect()))
}

fn skip_leader(reader: &mut Reader) -> Result<(), DecodeError> {
    let (_id, _epoch) = (reader.i32()?, reader.i32()?);
    reader.skip_tags()
}
