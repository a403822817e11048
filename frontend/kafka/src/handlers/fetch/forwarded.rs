//! The ends in the fetch responses of a forwarding mirror.
//!
//! Applications that load their state until librdkafka reports the end of a partition rely on these ends.
//!
//! Design: `docs/dev/design/mirrors.md`.

use carnax_core::offset::Offset;
use carnax_kafka::client::records::WantedOffset;
use carnax_kafka::message::IsolationLevel;
use carnax_kafka::message::list_offsets::ListOffsetsRequest;

use super::poll::Results;
use crate::server::KafkaServer;

/// Gives the partitions that were read to the end of their copy the end of the source.
///
/// Reads continue while the source does not answer. The end is then one offset after the reader, so that it keeps waiting.
pub(super) async fn raise_ends(server: &KafkaServer, isolation: IsolationLevel, results: &mut Results) {
    let mut at_end = Vec::new();
    for (slot, result) in results {
        if let Ok((topic, fetched)) = result
            && topic.may_lack_forwarded_records()
            && fetched.next_offset >= fetched.high_watermark
        {
            at_end.push((slot, &**topic, fetched));
        }
    }
    if at_end.is_empty() {
        return;
    }

    at_end.sort_unstable_by_key(|(slot, ..)| *slot);
    let timestamp = ListOffsetsRequest::LATEST;
    let wanted = Vec::from_iter(at_end.iter().map(|(slot, topic, _)| {
        (*topic, WantedOffset { partition: slot.index, current_leader_epoch: -1, timestamp })
    }));
    let answers = server.engines.source_offsets(&wanted, isolation).await;

    for ((.., fetched), answer) in at_end.into_iter().zip(answers) {
        let end = answer.ok().and_then(|listed| u64::try_from(listed.offset).ok());
        let end = Offset(end.unwrap_or(fetched.next_offset.0.saturating_add(1))).min(Offset::MAX);
        fetched.end_offset = fetched.end_offset.max(end);
        if isolation == IsolationLevel::ReadCommitted {
            fetched.stable_offset = fetched.stable_offset.max(end);
        }
    }
}
