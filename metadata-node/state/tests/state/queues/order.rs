//! Order per partition and per key.

use std::ops::Range;

use carnax_core::error_code::ErrorCode;
use carnax_core::offset::Offset;
use carnax_metadata_state::Command;
use carnax_rpc::MessageChange::Cancel;
use carnax_rpc::SettleAction::{self, Acknowledge, Reject};
use carnax_rpc::UnsettledReason::LeaseLost;
use carnax_rpc::{KeyHashes, ReceiveMessages};

use super::{LEASE, WITH_DEAD_LETTERS, Workers, leased, put, range, settlement};
use crate::support::code;
use crate::writer::alter_settings;

/// Receives with the keys of some offsets: a letter each, `-` for a record without a key, and a space for none.
fn receive_with(workers: &mut Workers, lease: u64, from: u64, keys: &str) -> Vec<(u32, Range<u64>, u32)> {
    let records = (from..).zip(keys.bytes()).filter(|(_, key)| *key != b' ');
    let records =
        records.map(|(offset, key)| (Offset(offset), (key != b'-').then(|| KeyHashes::hash(&[key]))));
    let keys =
        vec![KeyHashes { range: range(0, from..from + keys.len() as u64), records: records.collect() }];
    let request = ReceiveMessages { keys, ..workers.request(lease, 10) };
    leased(&workers.call(&request).unwrap())
}

#[test]
fn one_lease_at_a_time_has_the_oldest_messages_of_a_partition() {
    let mut workers = Workers::new(2, &[("order", "partition"), WITH_DEAD_LETTERS]);
    workers.append(0, 10);
    workers.append(1, 1);
    assert_eq!(workers.receive(1, 3), [(0, 0..3, 1)]);
    assert_eq!(workers.receive(2, 3), [(1, 0..1, 1)]);
    workers.settle(1, 0..1, SettleAction::Release { delay_ms: 1_000 });
    workers.wait(1_000);
    assert_eq!(workers.receive(3, 3), [], "the first lease has later messages");
    workers.settle(1, 1..3, Reject);
    assert_eq!(workers.woken, [0]);
    assert_eq!(workers.receive(3, 3), [(0, 0..1, 2), (0, 3..5, 1)]);
    workers.acknowledge_in_unit(3, range(0, 0..1)).unwrap();
    workers.acknowledge_in_unit(3, range(0, 3..5)).unwrap();
    assert_eq!(workers.woken, [0]);
    assert_eq!(workers.receive(4, 1), [(0, 5..6, 1)]);
}

#[test]
fn a_former_holder_cannot_settle_messages_after_those_of_its_successor() {
    let mut workers = Workers::new(1, &[("order", "partition")]);
    workers.append(0, 4);
    workers.receive(1, 4);
    workers.wait(LEASE);
    assert_eq!(workers.receive(2, 1), [(0, 0..1, 2)]);
    assert_eq!(workers.settle(1, 1..4, Acknowledge), [(1..4, LeaseLost)]);
}

#[test]
fn a_message_waits_only_for_earlier_ones_with_its_key() {
    let mut workers = Workers::new(1, &[("order", "key"), ("deliveries.max", "1")]);
    workers.append(0, 7);
    let (index, request) = (workers.writer.cluster.index, workers.request(1, 10));
    let received = workers.call(&request).unwrap();
    assert_eq!((received.read_ahead[0].range, leased(&received)), (range(0, 0..7), vec![]));
    assert_eq!(workers.writer.cluster.index, index);
    assert_eq!(receive_with(&mut workers, 1, 1, "b"), [], "the key of offset 0 is missing");
    assert_eq!(receive_with(&mut workers, 1, 0, "aba"), [(0, 0..2, 1)]);
    assert_eq!(receive_with(&mut workers, 2, 0, "aba --b"), [(0, 4..6, 1)]);
    workers.settle(1, 0..1, Acknowledge);
    assert_eq!(workers.woken, [0]);
    workers.wait(1);
    assert_eq!(workers.receive(3, 10), [(0, 2..3, 1)]);
    workers.wait(LEASE - 1);
    assert_eq!(workers.receive(4, 10), []);
    assert!(workers.expire_leases());
    assert_eq!(workers.woken, [0]);
    assert_eq!(workers.receive(4, 10), [(0, 6..7, 1)]);
}

#[test]
fn keys_count_as_unfinished_messages() {
    let mut workers = Workers::new(1, &[("order", "key")]);
    workers.apply(alter_settings(&[("queue.unfinished.max", Some("3"))])).unwrap();
    workers.append(0, 5);
    assert_eq!(receive_with(&mut workers, 1, 0, "aaabb"), [(0, 0..1, 1)]);
    let request = workers.request(2, 10);
    let received = workers.call(&request).unwrap();
    assert_eq!((received.read_ahead, received.refusal.unwrap().code), (vec![], ErrorCode::TooManyRequests));
    assert_eq!(code(workers.apply(Command::PutQueue(put(None, &[("order", "none")])))), ErrorCode::Conflict);
}

#[test]
fn each_end_of_a_job_wakes_the_polls_of_a_full_queue() {
    let endings: [fn(&mut Workers); 5] = [
        |workers| drop(workers.settle(1, 0..1, Acknowledge)),
        |workers| drop(workers.acknowledge_in_unit(1, range(0, 0..1))),
        |workers| {
            let settlements = vec![settlement(1, range(0, 0..1), Acknowledge)];
            workers.call(&ReceiveMessages { settlements, ..workers.request(2, 1) }).unwrap();
        },
        |workers| drop(workers.change(&[0], Cancel)),
        |workers| {
            workers.wait(LEASE);
            workers.expire_leases();
        },
    ];
    for (number, end) in endings.into_iter().enumerate() {
        for (order, limit) in [("key", "3"), ("none", "3"), ("none", "100")] {
            let mut workers = Workers::new(1, &[("order", order), ("deliveries.max", "1")]);
            workers.apply(alter_settings(&[("queue.unfinished.max", Some(limit))])).unwrap();
            workers.append(0, 50);
            if order == "key" {
                receive_with(&mut workers, 1, 0, "aaaaa");
            } else {
                workers.receive(1, 3);
            }
            end(&mut workers);
            assert_eq!(workers.woken == [0], limit == "3", "ending {number}, order {order}");
        }
    }
}

#[test]
fn the_hash_of_a_key_never_changes() {
    assert_eq!(KeyHashes::hash(b""), 0x99aa_06d3_0147_98d8, "the high half of XXH3-128");
}
