//! Goal: a closed segment has the units of each producer in the order of their sequences. Method: sort plain units.

use carnax_rpc::{ProducerStamp, SequenceMode};

use super::*;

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
