//! Fencing tokens, which restrict appends to the current writer of a partition.

use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::name::FencingToken;
use carnax_core::offset::Offset;
use serde::{Deserialize, Serialize};

use crate::TopicRef;

/// Sets or removes the fencing token of a partition. Appends with another token are rejected from then on; appends
/// without a token are not affected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetFencingToken {
    pub topic: TopicRef,
    pub partition: PartitionIndex,
    /// The new token; `None` removes the token.
    pub token: Option<FencingToken>,
    /// The expected current token.
    #[serde(default)]
    pub from: TokenNow,
}

/// The expected current token of a partition. If it does not match, the change fails with `condition_failed`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TokenNow {
    /// Any token, or none.
    #[default]
    Any,
    /// No token.
    Nothing,
    Token(FencingToken),
}

/// Returns the fencing token of a partition (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeFencingToken {
    pub topic: TopicRef,
    pub partition: PartitionIndex,
}

/// The fencing token of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionFence {
    pub topic_id: TopicId,
    /// The token, if there is one.
    pub token: Option<FencingToken>,
    /// One past the last committed offset: all lower offsets were committed before the reply.
    pub high_watermark: Offset,
}

calls! {
    made by Frontends:
    SetFencingToken => PartitionFence;
    DescribeFencingToken => PartitionFence;
}
