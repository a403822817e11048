//! The requests for groups, each in one version.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use carnax_kafka::frame::LENGTH_BYTES;
use carnax_kafka::message::consumer_group::TopicIdPartitions;
use carnax_kafka::{ApiKey, DecodeError, KafkaError, Reader, Writer, consumer_protocol};

use super::super::wire::Request;
use super::{find_coordinator, first_error, millis, read_error, read_errors, read_partitions};

/// How long a member may need to join again, or to release partitions.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(4);

/// A group and the topic that it reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::kafka) struct Group {
    pub(in crate::kafka) name: &'static str,
    pub(in crate::kafka) topic: &'static str,
    pub(in crate::kafka) partitions: u32,
}

/// A member with its generation or epoch.
#[derive(Debug, Clone, Copy)]
pub(in crate::kafka) struct Caller<'a> {
    pub(in crate::kafka) member: &'a str,
    pub(in crate::kafka) generation: i32,
}

impl Caller<'_> {
    pub(in crate::kafka) const NO_MEMBER: Self = Self { member: "", generation: -1 };
}

/// The response to JoinGroup.
#[derive(Debug)]
pub(in crate::kafka) struct Joined {
    /// None if the caller has to join again with its new id.
    pub(in crate::kafka) generation: Option<i32>,
    pub(in crate::kafka) member: String,
    /// The members of the group, which only its leader receives.
    pub(in crate::kafka) members: Vec<String>,
}

/// A ConsumerGroupHeartbeat.
#[derive(Debug, Clone, Copy)]
pub(in crate::kafka) struct ConsumerHeartbeat<'a> {
    pub(in crate::kafka) caller: Caller<'a>,
    pub(in crate::kafka) instance: Option<&'a str>,
    /// Whether it repeats the subscription and the rebalance timeout.
    pub(in crate::kafka) is_full: bool,
    /// None if unchanged.
    pub(in crate::kafka) owned: Option<&'a [TopicIdPartitions]>,
}

/// The response to a [`ConsumerHeartbeat`].
#[derive(Debug)]
pub(in crate::kafka) struct Assigned {
    pub(in crate::kafka) epoch: i32,
    /// None if unchanged.
    pub(in crate::kafka) partitions: Option<Vec<TopicIdPartitions>>,
}

impl Group {
    /// Returns the host of the coordinator.
    pub(in crate::kafka) fn find_coordinator(self) -> Request<String> {
        find_coordinator(self.name, 0)
    }

    /// `member` is empty for a new one.
    pub(in crate::kafka) fn join(self, member: &str, session_timeout: Duration) -> Request<Joined> {
        let mut subscription = Writer::new(0, false);
        subscription.i16(0); // version
        subscription.array(&[self.topic], |writer, topic| writer.string(topic));
        subscription.i32(-1); // no user data
        let subscription = Bytes::from(subscription.finish().concat()).slice(LENGTH_BYTES..);
        let encode = |writer: &mut Writer| {
            writer.string(self.name);
            writer.i32(millis(session_timeout));
            writer.i32(millis(REBALANCE_TIMEOUT));
            writer.string(member);
            writer.string(consumer_protocol::CONSUMER);
            writer.structs(&["modulo"], |writer, assignor| {
                writer.string(assignor);
                writer.bytes(&subscription);
            });
        };
        let request = Request::new(ApiKey::JoinGroup, 4, encode, |reader| {
            let (error, generation) = (read_error(reader)?, reader.i32()?);
            let (_assignor, _leader, member) = (reader.string()?, reader.string()?, reader.string()?);
            let members = reader.structs(|reader| Ok((reader.string()?, reader.bytes()?).0))?;
            Ok(match error == KafkaError::MemberIdRequired.code() {
                true => (KafkaError::None.code(), Joined { generation: None, member, members }),
                false => (error, Joined { generation: Some(generation), member, members }),
            })
        });
        request.waiting(REBALANCE_TIMEOUT)
    }

    /// Returns the partitions of the caller.
    pub(in crate::kafka) fn sync(
        self,
        caller: Caller<'_>,
        assigned: &[(String, Vec<i32>)],
    ) -> Request<Vec<u32>> {
        let encode = |writer: &mut Writer| {
            self.write_caller(writer, caller);
            writer.structs(assigned, |writer, (member, partitions)| {
                let (topic, partitions) = (self.topic.to_owned(), partitions.clone());
                let assignment = [consumer_protocol::AssignedPartitions { topic, partitions }];
                writer.string(member);
                writer.bytes(&consumer_protocol::encode_assignment(&assignment));
            });
        };
        let request = Request::new(ApiKey::SyncGroup, 2, encode, |reader| {
            let error = read_error(reader)?;
            let topics = consumer_protocol::decode_assignment(reader.bytes()?)?;
            Ok((
                error,
                topics.into_iter().flat_map(|topic| topic.partitions).map(i32::cast_unsigned).collect(),
            ))
        });
        request.waiting(REBALANCE_TIMEOUT)
    }

    pub(in crate::kafka) fn heartbeat(self, caller: Caller<'_>) -> Request<()> {
        let encode = |writer: &mut Writer| self.write_caller(writer, caller);
        Request::new(ApiKey::Heartbeat, 2, encode, |reader| Ok((read_error(reader)?, ())))
    }

    pub(in crate::kafka) fn leave(self, member: &str) -> Request<()> {
        let encode = |writer: &mut Writer| {
            writer.string(self.name);
            writer.string(member);
        };
        Request::new(ApiKey::LeaveGroup, 2, encode, |reader| Ok((read_error(reader)?, ())))
    }

    pub(in crate::kafka) fn consumer_heartbeat(self, heartbeat: ConsumerHeartbeat<'_>) -> Request<Assigned> {
        let encode = |writer: &mut Writer| {
            writer.string(self.name);
            writer.string(heartbeat.caller.member);
            writer.i32(heartbeat.caller.generation);
            writer.nullable_string(heartbeat.instance);
            writer.nullable_string(None); // rack
            if heartbeat.is_full {
                writer.i32(millis(REBALANCE_TIMEOUT));
                writer.array(&[self.topic], |writer, topic| writer.string(topic));
            } else {
                writer.i32(-1);
                writer.null_array();
            }
            writer.nullable_string(None); // pattern
            writer.nullable_string(None); // assignor
            let Some(owned) = heartbeat.owned else { return writer.null_array() };
            writer.structs(owned, |writer, topic| {
                writer.uuid(&topic.topic_id);
                writer.array(&topic.partitions, |writer, partition| writer.i32(*partition));
            });
        };
        Request::new(ApiKey::ConsumerGroupHeartbeat, 1, encode, read_assigned)
    }

    /// Fails if any of the offsets is refused.
    pub(in crate::kafka) fn commit(self, caller: Caller<'_>, offsets: &[(u32, u64)]) -> Request<()> {
        let encode = |writer: &mut Writer| {
            self.write_caller(writer, caller);
            writer.nullable_string(None); // instance id
            writer.structs(&[self.topic], |writer, topic| {
                writer.string(topic);
                writer.structs(offsets, |writer, (partition, offset)| {
                    writer.i32(partition.cast_signed());
                    writer.i64(offset.cast_signed());
                    writer.i32(-1); // leader epoch
                    writer.nullable_string(None); // metadata
                });
            });
        };
        Request::new(ApiKey::OffsetCommit, 9, encode, read_errors)
    }

    /// Returns the committed offset of each partition that has one.
    pub(in crate::kafka) fn fetch_offsets(self) -> Request<BTreeMap<u32, u64>> {
        let partitions: Vec<u32> = (0..self.partitions).collect();
        let encode = |writer: &mut Writer| {
            writer.string(self.name);
            writer.structs(&[self.topic], |writer, topic| {
                writer.string(topic);
                writer.array(&partitions, |writer, partition| writer.i32(partition.cast_signed()));
            });
        };
        Request::new(ApiKey::OffsetFetch, 4, encode, |reader| {
            reader.i32()?; // throttle time
            let partitions = read_partitions(reader, |reader| {
                let (offset, _metadata, error) = (reader.i64()?, reader.nullable_string()?, reader.i16()?);
                Ok((u64::try_from(offset).ok(), error))
            })?;
            let errors = partitions.iter().map(|(_, (_, error))| *error).chain([reader.i16()?]);
            let offsets =
                partitions.iter().filter_map(|(partition, (offset, _))| Some((*partition, (*offset)?)));
            Ok((first_error(errors), offsets.collect()))
        })
    }

    fn write_caller(self, writer: &mut Writer, caller: Caller<'_>) {
        writer.string(self.name);
        writer.i32(caller.generation);
        writer.string(caller.member);
    }
}

pub(super) fn read_assigned(reader: &mut Reader) -> Result<(i16, Assigned), DecodeError> {
    let error = read_error(reader)?;
    let (_message, _member) = (reader.nullable_string()?, reader.nullable_string()?);
    let (epoch, _interval, has_assignment) = (reader.i32()?, reader.i32()?, reader.i8()? >= 0);
    let topic = |reader: &mut Reader| {
        Ok(TopicIdPartitions { topic_id: reader.uuid()?, partitions: reader.array(Reader::i32)? })
    };
    let partitions = has_assignment.then(|| reader.structs(topic)).transpose()?;
    Ok((error, Assigned { epoch, partitions }))
}
