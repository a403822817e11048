//! The topics and partitions of a fetch as the client names them. They need not exist.

use std::sync::Arc;

use carnax_core::id::TopicId;
use carnax_kafka::Uuid;
use carnax_kafka::message::fetch::FetchedTopic;

use crate::handlers::topic_lookup::TopicKey;

/// A partition of a consumer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Slot {
    pub(super) topic: Key,
    pub(super) index: i32,
}

/// A [`TopicKey`] that outlives its request.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Key {
    Name(Arc<str>),
    Id(TopicId),
}

impl Key {
    pub(super) fn new(name: &str, id: Option<Uuid>) -> Self {
        id.map_or_else(|| Self::Name(name.into()), |id| Self::Id(TopicId::from_bytes(id)))
    }

    pub(super) fn borrowed(&self) -> TopicKey<'_> {
        match self {
            Self::Name(name) => TopicKey::Name(name),
            Self::Id(id) => TopicKey::Id(*id),
        }
    }

    pub(super) fn name_bytes(&self) -> usize {
        match self {
            Self::Name(name) => name.len(),
            Self::Id(_) => 0,
        }
    }

    /// An entry of a response, without partitions.
    pub(super) fn entry(&self) -> FetchedTopic {
        let partitions = Vec::new();
        match self {
            Self::Name(name) => FetchedTopic { topic: name.to_string(), topic_id: None, partitions },
            Self::Id(id) => FetchedTopic { topic: String::new(), topic_id: Some(id.to_bytes()), partitions },
        }
    }
}
