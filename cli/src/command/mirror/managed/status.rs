//! Mirrors as text.

use std::time::Duration;

use carnax::admin::{Mirror, MirrorState, MirroredTopic};

use crate::output::{printable, table};
use crate::words::duration;

pub(super) const HEADING: [&str; 7] =
    ["mirror", "state", "topics", "lag s", "lag offsets", "stopped partitions", "problems"];

pub(super) fn row(mirror: &Mirror) -> Vec<String> {
    let Mirror { topic_count, lag_seconds, lag_offsets, stopped_partitions, .. } = *mirror;
    let counts = [topic_count, lag_seconds, lag_offsets, stopped_partitions, mirror.problems.len() as u64];
    [mirror.name.clone(), word(mirror.state)]
        .into_iter()
        .chain(counts.map(|count| count.to_string()))
        .collect()
}

pub(super) fn describe(mirror: &Mirror) -> String {
    let lag = duration(Duration::from_secs(mirror.lag_seconds));
    let mut text = format!("mirror {}: {}, lag {lag}\n", mirror.name, word(mirror.state));
    let rows = mirror.topics.iter().map(|topic| {
        let MirroredTopic { name, phase, lag_seconds, lag_offsets, .. } = topic;
        vec![name.clone(), word(*phase), lag_seconds.to_string(), lag_offsets.to_string(), notes(topic)]
    });
    text += &table(&["topic", "phase", "lag s", "lag offsets", "notes"], rows);
    let mut lines = Vec::from_iter(mirror.problems.iter().map(|problem| format!("problem: {problem}")));
    for MirroredTopic { name, partitions, failure, surplus_offsets, diverged, .. } in &mirror.topics {
        lines.extend(failure.iter().map(|failure| format!("promotion of {name} given up: {failure}")));
        for one in partitions {
            let index = one.partition;
            lines.extend(one.stopped.iter().map(|reason| format!("stopped: {name}/{index}: {reason}")));
            lines.extend(one.skipped_from.zip(one.skipped_to).map(|(from, to)| {
                format!("skipped: {name}/{index}: the source deleted offsets within {from}..{to} before they were copied")
            }));
            let surplus =
                one.copied_end.filter(|copied| *surplus_offsets > 0 && !diverged && *copied < one.source_end);
            lines.extend(surplus.map(|copied| {
                format!("only at the source: {name}/{index}, offsets {copied}..{}", one.source_end)
            }));
        }
    }
    text.extend(lines.iter().map(|line| printable(line) + "\n"));
    text
}

fn notes(topic: &MirroredTopic) -> String {
    let is_promoted = topic.phase == MirrorState::Promoted;
    let notes = [
        (topic.complete_at.is_none() && !is_promoted, "first copy"),
        (topic.has_direct_writers, "has writers at the source"),
        (topic.forced, "forced"),
        (topic.diverged, "the source has other records"),
        (topic.fence_pending && is_promoted, "source not fenced yet"),
        (topic.fence_pending && !is_promoted, "source may still be fenced"),
    ];
    Vec::from_iter(notes.into_iter().filter_map(|(applies, note)| applies.then_some(note))).join(", ")
}

fn word(state: MirrorState) -> String {
    format!("{state:?}").to_lowercase()
}
