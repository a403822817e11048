//! The usage of small appends, whose records pass through the metadata nodes.

use carnax_core::http::UsageMonth;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

/// Topics in one answer.
pub const INLINE_USAGE_TOPICS_MAX: usize = 100;

/// Returns the bytes that were appended inline in a month.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeInlineUsage {
    pub month: UsageMonth,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InlineUsage {
    /// The bytes of all topics, including deleted ones.
    pub bytes: u64,
    /// The topics with the most bytes, in descending order.
    pub topics: Vec<(TopicName, u64)>,
    /// The number of nodes that store each byte.
    pub nodes: u32,
    /// Nanodollars for one GB from one zone to another.
    pub zone_gb_price: u64,
    /// Nanodollars for one PUT request.
    pub put_price: u64,
}

calls! {
    made by Frontends:
    DescribeInlineUsage => InlineUsage;
}
