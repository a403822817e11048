//! Golden files of feature level 10: segments that the metadata nodes store themselves.

use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, FeatureLevel, InlineMark};
use carnax_rpc::SegmentCommit;

use crate::support::{Cluster, START, commit, create, segment, slice, topic_id};
use crate::writer::alter_settings;

fn topic() -> Command {
    create("orders", topic_id(1), 2, &[("append.durability", "quorum")])
}

/// A segment of two partitions, for a cluster without other commits.
fn inline_segment(cluster: &Cluster) -> SegmentCommit {
    let slices = vec![slice(topic_id(1), 0, 8, 100, 3, 5), slice(topic_id(1), 1, 108, 50, 1, 5)];
    let content: Vec<u8> = (0..200).collect();
    SegmentCommit { size: 200, content: Some(content.into()), ..segment(cluster.segment(1), slices) }
}

pub(crate) fn golden_entry() -> Entry {
    let mut cluster = Cluster::with_inline();
    let session = cluster.open_session();
    let time = Timestamp::from_millis(START);
    let commands = vec![
        topic(),
        alter_settings(&[("inline.bytes", Some("1000000"))]),
        commit(session, 1, vec![inline_segment(&cluster)]),
        Command::NoteArchived { inline: Some(InlineMark { offsets: 4, growths: 0, time }) },
        Command::NoteArchived { inline: None },
    ];
    Entry { level: FeatureLevel(10), log_time: time, commands }
}

pub(crate) fn golden_cluster() -> Cluster {
    let mut cluster = Cluster::with_inline();
    cluster.apply(topic()).unwrap();
    let session = cluster.open_session();
    let segment = inline_segment(&cluster);
    cluster.commit(session, 1, vec![segment]).unwrap();
    cluster
}
