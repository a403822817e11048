//! CreateTopics and DeleteTopics.

use super::configs::{ConfigType, DescribedConfig};
use super::replicas::{Replicas, WithReplicas};
use super::{Message, Response};
use crate::Uuid;
use crate::error_code::KafkaError;
use crate::read::{DecodeError, Reader};
use crate::schema::ReadField;
use crate::write::Writer;

/// Creates topics, each independently of the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTopicsRequest {
    pub topics: Vec<CreateTopic>,
    /// Checks the request without creating topics.
    pub validate_only: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTopic {
    pub name: String,
    /// The number of partitions; −1 for the default, or if there are assignments.
    pub num_partitions: i32,
    /// The partitions of a manual assignment to brokers.
    pub assigned_partitions: Vec<i32>,
    /// The configuration.
    pub configs: Vec<TopicConfigEntry>,
}

requests! {
    /// An entry of a topic configuration.
    pub struct TopicConfigEntry {
        pub name: String,
        /// The value; `None` for the default.
        pub value: Option<String>,
    }

    pub struct DeleteTopic {
        pub name: Option<String>,
        /// The id, if the name is absent.
        pub topic_id: Uuid,
    }
}

responses! {
    /// The results of a [`DeleteTopicsRequest`].
    pub struct DeleteTopicsResponse {
        (throttle_time_ms: i32 [1..] = 0),
        /// The topics of the request.
        pub topics: Vec<DeletedTopic>,
    }

    /// The result for a topic.
    pub struct DeletedTopic {
        /// The name; `None` if the request has an unknown id.
        pub name: Option<String> [6..],
        (name: &str [..6] = name.as_deref().unwrap_or_default()),
        /// The id, since version 6.
        pub topic_id: Uuid [6..],
        pub error: KafkaError,
        /// The reason of the error, since version 5.
        pub error_message: Option<String> [5..],
    }
}

/// The results of a [`CreateTopicsRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTopicsResponse {
    /// The topics of the request.
    pub topics: Vec<CreatedTopic>,
}

/// A response whose configurations are computed while it is encoded, as in [`LazyConfigs`](super::configs::LazyConfigs).
#[derive(Debug)]
pub struct WithConfigs<F> {
    pub response: CreateTopicsResponse,
    /// Returns the entries of the topic with an index, in place of its `configs`.
    pub configs: F,
    /// In the order of the topics.
    pub replication_factors: Vec<i16>,
}

/// A created topic, or the reason why it was not created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedTopic {
    pub name: String,
    /// The id, since version 7.
    pub topic_id: Uuid,
    pub error: KafkaError,
    /// The reason of the error.
    pub error_message: Option<String>,
    /// The number of partitions, since version 5; −1 if unknown.
    pub num_partitions: i32,
    /// The configuration, since version 5.
    pub configs: Vec<TopicConfigEntry>,
}

/// Deletes topics, each independently of the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteTopicsRequest {
    pub topics: Vec<DeleteTopic>,
}

impl Message for CreateTopicsRequest {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(WithReplicas::<Self>::read(reader)?.request)
    }
}

impl Message for WithReplicas<CreateTopicsRequest> {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        let topics = reader.structs(|reader| {
            let (name, num_partitions, factor) = (reader.string()?, reader.i32()?, reader.i16()?);
            let assignments = reader.structs(|reader| Ok((reader.i32()?, reader.array(Reader::i32)?)))?;
            let (assigned_partitions, assigned): (_, Vec<_>) = assignments.into_iter().unzip();
            let configs = Vec::read_field(reader)?;
            let replicas = Replicas { factor, assigned: (!assigned.is_empty()).then_some(assigned) };
            Ok((CreateTopic { name, num_partitions, assigned_partitions, configs }, replicas))
        })?;
        let (topics, replicas) = topics.into_iter().unzip();
        // The timeout.
        reader.i32()?;
        let validate_only = reader.since(1, Reader::bool)?;
        Ok(Self { request: CreateTopicsRequest { topics, validate_only }, replicas })
    }
}

impl Response for CreateTopicsResponse {
    fn encode(&self, writer: &mut Writer) {
        let described = |entry: &TopicConfigEntry| DescribedConfig {
            name: entry.name.clone(),
            value: entry.value.clone().unwrap_or_default(),
            default: String::new(),
            is_set: entry.value.is_some(),
            read_only: false,
            config_type: ConfigType::String,
        };
        self.encode_with(writer, &[], &|index| self.topics[index].configs.iter().map(described).collect());
    }
}

impl<F: Fn(usize) -> Vec<DescribedConfig>> Response for WithConfigs<F> {
    fn encode(&self, writer: &mut Writer) {
        self.response.encode_with(writer, &self.replication_factors, &self.configs);
    }
}

impl CreateTopicsResponse {
    fn encode_with(
        &self,
        writer: &mut Writer,
        replication_factors: &[i16],
        configs: &dyn Fn(usize) -> Vec<DescribedConfig>,
    ) {
        writer.since(2, |writer| writer.i32(0));
        let mut index: usize = 0;
        writer.structs(&self.topics, |writer, topic| {
            writer.string(&topic.name);
            writer.since(7, |writer| writer.uuid(&topic.topic_id));
            writer.i16(topic.error.code());
            writer.since(1, |writer| writer.nullable_string(topic.error_message.as_deref()));
            writer.since(5, |writer| {
                writer.i32(topic.num_partitions);
                let factor = replication_factors.get(index).copied().unwrap_or(1);
                writer.i16(if topic.num_partitions < 0 { -1 } else { factor });
                writer.structs(&configs(index), |writer, entry| {
                    writer.string(&entry.name);
                    writer.string(&entry.value);
                    writer.bool(entry.read_only);
                    writer.i8(entry.source(super::configs::ConfigResource::TOPIC));
                    // Not sensitive.
                    writer.bool(false);
                });
            });
            index += 1;
        });
    }
}

impl Message for DeleteTopicsRequest {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        let topics = if reader.version() >= 6 {
            Vec::read_field(reader)?
        } else {
            let topic = |name| DeleteTopic { name: Some(name), topic_id: Uuid::default() };
            reader.array(Reader::string)?.into_iter().map(topic).collect()
        };
        // The timeout.
        reader.i32()?;
        Ok(Self { topics })
    }
}
