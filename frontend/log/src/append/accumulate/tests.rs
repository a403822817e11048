//! Goal: a segment is closed when it is full or has waited, and not before. Method: call the policy with plain values.

use carnax_rpc::{ProducerStamp, SequenceMode};

use super::*;

const SEGMENT_BYTES: u64 = 8 << 20;

#[test]
fn a_segment_is_closed_when_it_is_full_or_has_waited_and_never_while_empty() {
    let wait = Duration::from_millis(150);
    let fill = FillLevel { bytes: 1, units: 1, commit_bytes: 300 };
    let decide = |fill, wait, slot_free| when_to_close(fill, SEGMENT_BYTES, wait, slot_free);
    assert_eq!(decide(FillLevel::default(), Duration::ZERO, true), CloseDecision::Wait);
    assert_eq!(decide(fill, wait, true), CloseDecision::After(wait));
    assert_eq!(decide(fill, Duration::ZERO, true), CloseDecision::Now);
    assert_eq!(decide(fill, Duration::ZERO, false), CloseDecision::Wait, "no free upload slot");
    for full in [
        FillLevel { bytes: SEGMENT_BYTES, ..fill },
        FillLevel { units: limits::SEGMENT_UNITS_MAX, ..fill },
        FillLevel { commit_bytes: limits::SEGMENT_COMMIT_BYTES_MAX, ..fill },
    ] {
        assert_eq!(decide(full, wait, false), CloseDecision::Now);
    }
}

/// The original positions of units after sorting. Each unit has a producer, epoch and sequence, or `None`.
fn sorted(units: &[Option<(&str, u32, u128)>]) -> Vec<usize> {
    let unit = |(position, stamp): (usize, &Option<(&str, u32, u128)>)| {
        let producer = stamp.map(|(producer, epoch, sequence)| ProducerStamp {
            producer: producer.parse().unwrap(),
            epoch,
            sequence,
            mode: SequenceMode::Contiguous,
            body_hash: [0; 16],
        });
        let routing = vec![Routing {
            topic: TopicId::from_bytes([0; 16]),
            partition_count: u32::try_from(position).unwrap(),
        }];
        let commit = UnitCommit { producer, routing, ..UnitCommit::default() };
        let content = UnitContent { commit, batches: UnitBatches::Complete(Vec::new()) };
        OpenUnit { content, ack: UnitAck { is_one_request: true, producer: None, requests: Vec::new() } }
    };
    let units = units.iter().enumerate().map(unit).collect();
    let position = |unit: OpenUnit| unit.content.commit.routing[0].partition_count as usize;
    sort_by_sequence(units).into_iter().map(position).collect()
}

#[test]
fn the_units_of_each_producer_are_sorted_and_others_are_not_moved() {
    let p = |sequence| Some(("p", 0, sequence));
    let q = |sequence| Some(("q", 0, sequence));
    assert_eq!(sorted(&[p(1), None, q(5), p(0), None, q(4)]), [3, 1, 5, 0, 4, 2]);
    assert_eq!(sorted(&[p(0), q(1), None, p(1), p(1)]), [0, 1, 2, 3, 4], "retries keep their order");
    assert_eq!(sorted(&[Some(("p", 1, 0)), p(7), p(6)]), [0, 2, 1], "epochs are sorted separately");
    assert_eq!(sorted(&[None, None]), [0, 1]);
}
