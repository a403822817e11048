//! Golden files of JSON documents.

use std::fmt::Debug;

use carnax_core::cluster_document::{self, Former, IncarnationDocument};
use carnax_core::http::{CommitEvent, CommittedRange};
use carnax_core::id::{ClusterId, Incarnation, LogIndex, PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::golden;

/// Checks that a document can be read from its golden file, also with an unknown field.
fn check_json<T: Serialize + DeserializeOwned + PartialEq + Debug>(name: &str, document: &T) {
    let current = serde_json::to_vec_pretty(document).unwrap();
    let stored = golden(&format!("json-v1/{name}.json"), &current);
    assert_eq!(&serde_json::from_slice::<T>(&stored).unwrap(), document, "{name}");
    let newer = String::from_utf8(stored.to_vec()).unwrap().replacen('{', "{\"added_later\": [1],", 1);
    assert_eq!(&serde_json::from_str::<T>(&newer).unwrap(), document, "{name} with an unknown field");
}

fn time(millis: i64) -> Timestamp {
    Timestamp::from_millis(millis)
}

#[test]
fn the_event_of_a_wakeup_matches_its_golden_file() {
    let event = CommitEvent {
        topic: "flights".parse().unwrap(),
        topic_id: TopicId::from_parts(time(1_600_000_000_000), 7),
        wakeup: "reports".parse().unwrap(),
        log_index: LogIndex(99),
        partitions: vec![CommittedRange { partition: PartitionIndex(3), from: Offset(41), to: Offset(44) }],
    };
    check_json("CommitEvent", &event);
}

#[test]
fn the_incarnation_document_matches_its_golden_file() {
    let cluster = |random| ClusterId::from_parts(time(1_600_000_000_000), random);
    let document = IncarnationDocument {
        format_version: cluster_document::FORMAT_VERSION,
        cluster: cluster(3),
        incarnation: Incarnation(3),
        former: vec![
            Former { cluster: cluster(2), incarnation: Incarnation(2) },
            Former { cluster: cluster(1), incarnation: Incarnation(1) },
        ],
    };
    check_json("cluster-incarnation", &document);
    let stored = golden("json-v1/cluster-incarnation.json", b"");
    assert_eq!(cluster_document::parse::<IncarnationDocument>(&stored), Ok(document));
}
