//! The receives and settlements of many workers in one call.

use std::collections::BTreeMap;

use bytes::Bytes;
use carnax_core::id::TopicPartition;
use carnax_core::problem::Problem;
use serde::{Deserialize, Serialize};

use crate::{
    Callers, LeasedRange, MessagesReceived, MessagesSettled, ReceiveMessages, SettleMessages, StreamCall,
};

/// Calls in one [`CombinedCalls`].
pub const COMBINED_CALLS_MAX: usize = 256;

/// Makes independent calls at the leader, in any order. Each gets one reply as soon as that is known, with its position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CombinedCalls {
    pub calls: Vec<WorkerCall>,
    /// Always true: the caller restores [`RepeatedSlices`]. Nodes of release 0.7 omit none without it.
    #[serde(default)]
    pub restores_slices: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkerCall {
    Receive(ReceiveMessages),
    Settle(SettleMessages),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkerReply {
    Received(MessagesReceived),
    Settled(MessagesSettled),
}

impl StreamCall for CombinedCalls {
    const NAME: &'static str = "CombinedCalls";
    const CALLERS: Callers = Callers::Frontends;
    type Item = (usize, Result<WorkerReply, Problem>);
}

/// The last attached inline slice of each partition in the replies to one [`CombinedCalls`].
///
/// Workers that take single messages get them from the same slice. It is sent once, and then with empty bytes, which no real
/// slice is. Both ends must pass all replies through this type, in the order of the stream.
#[derive(Debug, Default)]
pub struct RepeatedSlices(BTreeMap<TopicPartition, Bytes>);

impl RepeatedSlices {
    /// Removes the bytes of the slices that the receiver has.
    pub fn omit(&mut self, mut reply: WorkerReply) -> WorkerReply {
        self.visit(&mut reply, |bytes, last| {
            if bytes == last {
                *bytes = Bytes::new();
            } else {
                last.clone_from(bytes);
            }
        });
        reply
    }

    /// Reverses [`omit`](Self::omit). Complete replies stay as they are.
    pub fn restore(&mut self, mut reply: WorkerReply) -> WorkerReply {
        self.visit(&mut reply, |bytes, last| {
            if bytes.is_empty() {
                bytes.clone_from(last);
            } else {
                last.clone_from(bytes);
            }
        });
        reply
    }

    fn visit(&mut self, reply: &mut WorkerReply, visit: fn(&mut Bytes, &mut Bytes)) {
        let WorkerReply::Received(received) = reply else { return };
        for LeasedRange { messages, .. } in &mut received.leased {
            let inline = messages.plan.iter_mut().flat_map(|plan| &mut plan.inline);
            for bytes in inline.flat_map(|slice| &mut slice.bytes) {
                visit(bytes, self.0.entry(messages.range.on).or_default());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::id::{LogIndex, PartitionIndex, TopicId};
    use carnax_core::offset::Offset;

    use super::*;
    use crate::{FetchPlan, InlineSlice, MessageRange, ReadableRange};

    fn reply((partition, bytes): (u32, &'static str)) -> WorkerReply {
        let on = TopicPartition { topic: TopicId::from_bytes([1; 16]), partition: PartitionIndex(partition) };
        let plan = FetchPlan {
            topic_id: on.topic,
            log_start: Offset::ZERO,
            high_watermark: Offset(1),
            start: Offset::ZERO,
            slices: Vec::new(),
            page: None,
            applied: LogIndex(1),
            inline: vec![InlineSlice { base_offset: Offset::ZERO, bytes: Some(bytes.into()) }],
        };
        let range = MessageRange { on, from: Offset::ZERO, to: Offset(1) };
        let messages = ReadableRange { topic: "t".parse().unwrap(), range, plan: Some(plan) };
        WorkerReply::Received(MessagesReceived {
            settled: MessagesSettled::default(),
            jobs: crate::JobIds::default(),
            leased: vec![LeasedRange { messages, deliveries: 1 }],
            lease_ms: 1,
            read_ahead: Vec::new(),
            due_in_ms: None,
            refusal: None,
            unread: Vec::new(),
        })
    }

    #[test]
    fn a_repeated_slice_is_sent_once_and_restored() {
        let replies = [(0, "a"), (1, "b"), (0, "a"), (0, "a"), (0, "b"), (1, "b"), (0, "a")].map(reply);
        let mut sender = RepeatedSlices::default();
        let sent = replies.clone().map(|reply| sender.omit(reply));
        assert_eq!(sent, [(0, "a"), (1, "b"), (0, ""), (0, ""), (0, "b"), (1, ""), (0, "a")].map(reply));
        for received in [sent, replies.clone()] {
            let mut receiver = RepeatedSlices::default();
            assert_eq!(received.map(|reply| receiver.restore(reply)), replies);
        }
    }
}
