//! Counts the dead letters of a queue that were neither sent back nor discarded.

use carnax_core::name::GroupName;
use carnax_rpc::MessageRange;

use crate::State;
use crate::queue::Queue;

/// Counts the unfinished records, except those that other queues have noted as their letters.
pub(super) fn count(state: &State, name: &GroupName, queue: &Queue) -> u64 {
    let (queues, topics) = (&state.groups.queues, &state.topics);
    let Some((id, topic)) = queue.letter_topic(topics).and_then(|id| Some((id, topics.get(id)?))) else {
        return 0;
    };
    let logs = topic.partition_refs(id).map(|known| MessageRange {
        on: known.on,
        from: known.partition.log_start,
        to: known.partition.stable_offset(),
    });
    let parts: Vec<_> = logs.flat_map(|log| queues.unfinished_letters(topics, name, log)).collect();
    if parts.is_empty() {
        return 0;
    }
    let others = queues.by_name.iter().filter(|(other, _)| *other != name).map(|(_, other)| other);
    let others: Vec<_> =
        others.filter(|other| other.letters.0.get_min().is_some_and(|(on, _)| on.topic == id)).collect();
    let mut count = 0;
    for part in parts {
        let offsets = || part.from..part.to;
        // Both are lower bounds: links are exact but limited in number, and spans are joined when letters alternate.
        let noted = others
            .iter()
            .map(|other| other.copies.count_letters(part).max(other.letters.empty_min(part.on, offsets())));
        count += queues.holes.records(part.on, offsets()).saturating_sub(noted.sum());
    }
    count
}
