//! Snapshots: large states, damaged files, and files with valid checksums but impossible content.

use std::collections::BTreeMap;

use carnax_core::id::TopicId;
use carnax_core::name::{IdempotencyKey, ProducerId};
use carnax_core::offset::Offset;
use carnax_metadata_state::snapshot::{self, ReadError};
use carnax_metadata_state::{State, invariant};
use carnax_rpc::FetchFrom;
use proptest::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::formats::golden_files::{cluster_with_jobs, cluster_with_producers};
use crate::support::{Cluster, START, read_snapshot, segment, slice, snapshot_bytes, trim};

/// Rows of the tables `producers` and `keys`.
type Reply = (u128, i64, Vec<(TopicId, u32, u64, u32)>);
type Epoch = (u32, Option<u128>, Vec<(u128, Reply)>);
type Producer = (ProducerId, Epoch, Option<Epoch>, i64);
type Key = (String, IdempotencyKey, Reply);
/// A change of the rows of a table, and a description of the result.
type Change<T> = (fn(&mut Vec<T>), &'static str);

/// The contents of all frames except the last one, which contains the checksum.
pub(super) fn frames_of(bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut frames = Vec::new();
    let mut rest = &bytes[12..];
    while let Some((header, following)) = rest.split_at_checked(8) {
        let length = u32::from_be_bytes(header[..4].try_into().unwrap()) as usize;
        frames.push(following[..length].to_vec());
        rest = &following[length..];
    }
    frames.pop();
    frames
}

/// A snapshot with these frames and valid checksums.
pub(super) fn snapshot_of(frames: &[Vec<u8>]) -> Vec<u8> {
    #[derive(Serialize)]
    struct End {
        frames: u64,
        checksum: u32,
    }
    let checksum = frames.iter().fold(0, |sum, frame| crc32c::crc32c_append(sum, frame));
    let end = BTreeMap::from([("end", End { frames: frames.len() as u64, checksum })]);
    let end = rmp_serde::to_vec_named(&end).unwrap();
    let mut bytes = b"CARNAXST\0\0\0\x01".to_vec();
    for frame in frames.iter().chain([&end]) {
        bytes.extend(u32::try_from(frame.len()).unwrap().to_be_bytes());
        bytes.extend(crc32c::crc32c(frame).to_be_bytes());
        bytes.extend(frame);
    }
    bytes
}

fn index_of(frames: &[Vec<u8>], name: &str) -> usize {
    // A frame is a map with one entry, whose key is a short string.
    let has_name = |frame: &Vec<u8>| frame.get(2..2 + name.len()) == Some(name.as_bytes());
    frames.iter().position(has_name).unwrap_or_else(|| panic!("no frame {name}"))
}

fn assert_refused(frames: &[Vec<u8>], description: &str) {
    let result = read_snapshot(&snapshot_of(frames)).map(|_| "accepted");
    assert!(matches!(result, Err(ReadError::Contradiction { .. })), "{description}: {result:?}");
}

/// Checks that a snapshot is refused after a change of the rows of a table.
fn assert_change_refused<T: Serialize + DeserializeOwned>(
    table: &str,
    change: fn(&mut Vec<T>),
    description: &str,
) {
    let mut frames = frames_of(&snapshot_bytes(&cluster_with_producers().state));
    let index = index_of(&frames, table);
    let mut rows: BTreeMap<String, Vec<T>> = rmp_serde::from_slice(&frames[index]).unwrap();
    let unchanged = rmp_serde::to_vec_named(&rows).unwrap();
    assert!(unchanged == frames[index], "the row type does not match table {table}");
    change(rows.get_mut(table).unwrap());
    frames[index] = rmp_serde::to_vec_named(&rows).unwrap();
    assert!(frames[index] != unchanged, "{description}: nothing changed");
    assert_refused(&frames, description);
}

#[test]
fn a_partition_with_many_slices_is_restored_from_several_frames() {
    let mut cluster = Cluster::new();
    let topic = cluster.create("flights", 1, 2);
    let session = cluster.open_session();
    for number in 1..=40_u64 {
        let slices = (0..100).map(|index| slice(topic, 1, index * 20, 10, 1, 5)).collect();
        let segments = vec![segment(cluster.segment(number.into()), slices)];
        cluster.commit(session, number, segments).unwrap();
    }
    cluster.apply(trim("flights", 1, 150)).unwrap();
    let bytes = snapshot_bytes(&cluster.state);
    cluster.state = read_snapshot(&bytes).unwrap();
    assert_eq!(invariant::check(&cluster.state), Vec::<String>::new());
    assert!(snapshot_bytes(&cluster.state) == bytes);
    let plan = cluster.plan("flights", 1, FetchFrom::Offset(Offset(3_333))).unwrap();
    assert_eq!(plan.slices[0].base_offset, Offset(3_333));
    assert_eq!(plan.slices.len(), 667);
}

#[test]
fn an_empty_state_is_restored() {
    let bytes = snapshot_bytes(&State::default());
    assert!(snapshot_bytes(&read_snapshot(&bytes).unwrap()) == bytes);
}

#[test]
#[ignore = "heavy"]
fn heavy_truncated_and_damaged_snapshots_are_refused() {
    let bytes = snapshot_bytes(&cluster_with_jobs().state);
    for length in 0..bytes.len() {
        assert!(read_snapshot(&bytes[..length]).unwrap_err().is_damage(), "truncated to {length} bytes");
    }
    // One or two bits of every byte.
    for bit in (0..bytes.len() * 8).step_by(7) {
        let mut damaged = bytes.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(read_snapshot(&damaged).unwrap_err().is_damage(), "bit {bit} changed");
    }
    let mut longer = bytes;
    longer.push(0);
    assert!(matches!(read_snapshot(&longer), Err(ReadError::Contradiction { .. })));
    assert!(matches!(read_snapshot(b"CARNAXST\0\0\0\x02"), Err(ReadError::UnknownVersion { version: 2 })));
}

#[test]
fn the_size_of_a_snapshot_is_limited() {
    let bytes = snapshot_bytes(&cluster_with_jobs().state);
    let limits = snapshot::Limits { bytes_max: 100 };
    assert!(matches!(snapshot::read(&mut &bytes[..], limits), Err(ReadError::TooLarge { limit: 100 })));
    let mut huge_frame = bytes[..12].to_vec();
    huge_frame.extend([0x0f, 0xff, 0xff, 0xff, 0, 0, 0, 0, 1]);
    let result = read_snapshot(&huge_frame).map(|_| "accepted");
    assert!(matches!(result, Err(ReadError::Io(_))), "a length must not cause an allocation: {result:?}");
}

#[test]
fn repeated_and_misplaced_frames_are_refused() {
    let bytes = snapshot_bytes(&cluster_with_producers().state);
    let frames = frames_of(&bytes);
    assert!(snapshot_of(&frames) == bytes);
    for name in ["head", "producers", "keys", "tokens", "sessions"] {
        let mut repeated = frames.clone();
        let index = index_of(&frames, name);
        repeated.insert(index, frames[index].clone());
        assert_refused(&repeated, name);
    }
    let mut misplaced = frames.clone();
    let tokens = misplaced.remove(index_of(&frames, "tokens"));
    misplaced.insert(1, tokens);
    assert_refused(&misplaced, "fencing tokens before their topic");
}

#[test]
fn a_table_without_rows_has_no_frame() {
    let mut frames = frames_of(&snapshot_bytes(&cluster_with_producers().state));
    frames.remove(index_of(&frames, "settings"));
    frames.retain(|frame| frame.get(2..11) != Some(b"producers"));
    let state = read_snapshot(&snapshot_of(&frames)).unwrap();
    assert!(snapshot_bytes(&state) == snapshot_of(&frames));
}

#[test]
fn impossible_producers_are_refused() {
    let changes: [Change<Producer>; 9] = [
        (|rows| rows.reverse(), "wrong order"),
        (|rows| rows[0].3 = START + 1_000_000, "last seen after log time"),
        (|rows| rows[0].3 = 0, "expired"),
        (|rows| rows[1].1.1 = None, "replies without a last sequence"),
        (|rows| rows[1].1.1 = Some(7), "last sequence differs from the last reply"),
        (|rows| rows[2].1.0 += 1, "epoch does not follow the previous one"),
        (|rows| rows[2].2 = None, "raised epoch without a previous one"),
        (|rows| rows[2].2.as_mut().unwrap().2.reverse(), "replies in the wrong order"),
        (
            |rows| {
                let replies = &mut rows[2].2.as_mut().unwrap().2;
                let first = replies[0].1.clone();
                replies.insert(0, (0, first));
            },
            "nine replies",
        ),
    ];
    for (change, description) in changes {
        assert_change_refused("producers", change, description);
    }
}

#[test]
fn impossible_idempotency_keys_and_fencing_tokens_are_refused() {
    let changes: [Change<Key>; 5] = [
        (|rows| rows.reverse(), "wrong order"),
        (|rows| rows[0].0 = "alice".to_owned(), "repeated key"),
        (|rows| rows[1].2.1 = START + 1_000_000, "accepted after log time"),
        (|rows| rows[0].2.1 = 0, "expired"),
        (|rows| rows[0].0 = "x".repeat(300), "principal too long"),
    ];
    for (change, description) in changes {
        assert_change_refused("keys", change, description);
    }
    assert_change_refused::<(u32, String)>("tokens", |rows| rows[0].0 = 99, "token of an unknown partition");
}

proptest! {
    #[test]
    fn random_bytes_are_refused(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        prop_assert!(read_snapshot(&bytes).is_err());
    }
}
