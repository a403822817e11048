//! Goal: requests of a producer are released in order of sequence, exactly once, and within the time limit.
//! Method: scenarios with plain values, then random arrival orders and outcomes.

use carnax_core::time::Timestamp;
use carnax_rpc::AppendedSlice;
use proptest::prelude::*;

use super::*;

const HOLD: Duration = Duration::from_millis(200);

fn at(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn of(producer: &str, epoch: u32, sequence: u128) -> ProducerStamp {
    let mode = SequenceMode::Contiguous;
    ProducerStamp { producer: producer.parse().unwrap(), epoch, sequence, mode, body_hash: [0; 16] }
}

fn stamp(sequence: u128) -> ProducerStamp {
    of("p", 0, sequence)
}

fn accepted() -> UnitOutcome {
    UnitOutcome::Accepted { slices: Vec::<AppendedSlice>::new(), append_time: Timestamp::EPOCH }
}

fn refused(code: ErrorCode, expected: Option<u128>) -> UnitOutcome {
    let expected = expected.map(|expected| expected.to_string());
    UnitOutcome::Refused(Problem::new(code, "test").with(|facts| facts.expected = expected))
}

/// A sequencer that has released these sequences.
fn after(sequences: impl IntoIterator<Item = u128>) -> Sequencer<u128> {
    let mut sequencer = Sequencer::new(HOLD);
    for sequence in sequences {
        assert_eq!(sequencer.arrive(&stamp(sequence), sequence, at(0)), [sequence]);
    }
    sequencer
}

#[test]
fn a_request_is_held_until_its_predecessor_arrives() {
    let mut sequencer = after([0]);
    assert!(sequencer.arrive(&stamp(3), 3, at(10)).is_empty());
    assert!(sequencer.arrive(&stamp(2), 2, at(20)).is_empty());
    assert!(sequencer.arrive(&stamp(5), 5, at(30)).is_empty());
    assert_eq!(sequencer.arrive(&stamp(1), 1, at(40)), [1, 2, 3]);
    assert_eq!(sequencer.next_deadline(), Some(at(230)), "only 5 is held");
    assert_eq!(sequencer.arrive(&stamp(1), 1, at(50)), [1], "a retry is released at once");
    assert!(sequencer.expire(at(229)).is_empty());
    assert_eq!(sequencer.expire(at(230)), [5]);
    assert_eq!(sequencer.arrive(&stamp(6), 6, at(240)), [6], "its successor is not held");
    assert!(sequencer.is_empty() && sequencer.next_deadline().is_none());
}

#[test]
fn a_request_is_released_on_timeout_with_its_held_predecessors_and_successors() {
    let mut sequencer = after([0]);
    for (sequence, millis) in [(4, 0), (3, 50), (5, 60), (9, 70)] {
        assert!(sequencer.arrive(&stamp(sequence), sequence, at(millis)).is_empty());
    }
    assert_eq!(sequencer.expire(at(200)), [3, 4, 5]);
    assert_eq!(sequencer.next_deadline(), Some(at(270)));
    assert_eq!(sequencer.release_all(), [9]);
    assert!(sequencer.is_empty());
}

#[test]
fn producers_and_epochs_are_independent_and_unknown_producers_are_not_held() {
    let mut sequencer = Sequencer::new(HOLD);
    assert_eq!(sequencer.arrive(&stamp(17), 17, at(0)), [17]);
    assert!(sequencer.arrive(&stamp(19), 19, at(0)).is_empty());
    assert_eq!(sequencer.arrive(&of("q", 0, 13), 113, at(0)), [113], "another producer");
    assert!(sequencer.arrive(&of("p", 1, 1), 201, at(0)).is_empty(), "a new epoch starts at 0");
    assert_eq!(sequencer.arrive(&of("p", 1, 0), 200, at(1)), [200, 201]);
    assert_eq!(sequencer.arrive(&stamp(21), 21, at(2)), [21], "an old epoch is not held");
    let increasing = ProducerStamp { mode: SequenceMode::Increasing, ..of("p", 1, 50) };
    assert_eq!(sequencer.arrive(&increasing, 250, at(2)), [250]);
    assert_eq!(sequencer.expire(at(200)), [19], "held since before the new epoch");
    assert_eq!(sequencer.arrive(&of("p", 1, 2), 202, at(300)), [202], "the new epoch is still known");
}

#[test]
fn the_first_requests_of_a_producer_are_held_until_their_predecessor_arrives_or_is_stored() {
    let mut sequencer = Sequencer::new(HOLD);
    assert!(sequencer.arrive(&stamp(2), 2, at(0)).is_empty());
    assert!(sequencer.arrive(&stamp(1), 1, at(0)).is_empty());
    assert_eq!(sequencer.arrive(&stamp(0), 0, at(0)), [0, 1, 2]);
    assert!(sequencer.arrive(&of("q", 0, 3), 3, at(0)).is_empty());
    assert_eq!(sequencer.stored(&of("q", 0, 2)), [3], "its predecessor went to another frontend");
}

#[test]
fn outcomes_correct_the_expected_sequence() {
    let mut sequencer = after([0, 1, 2]);
    // Another frontend accepted 3 and 4, which is known here only after a retry.
    assert!(sequencer.arrive(&stamp(5), 5, at(0)).is_empty());
    let duplicate = UnitOutcome::Duplicate { slices: Vec::new(), append_time: Timestamp::EPOCH };
    assert_eq!(sequencer.decided(&stamp(4), &duplicate), [5]);

    // 6 was rejected with a gap: 4 is expected again, and 5 is held until it arrives.
    assert!(sequencer.decided(&stamp(6), &refused(ErrorCode::SequenceGap, Some(4))).is_empty());
    assert!(sequencer.arrive(&stamp(5), 5, at(0)).is_empty());
    assert_eq!(sequencer.arrive(&stamp(4), 4, at(0)), [4, 5]);

    // After a definite failure, the sequence is expected again; after an unknown outcome, it is not.
    sequencer.failed(&stamp(5), &Problem::new(ErrorCode::ObjectStoreUnavailable, "test"));
    assert!(sequencer.arrive(&stamp(6), 6, at(0)).is_empty());
    assert_eq!(sequencer.arrive(&stamp(5), 5, at(0)), [5, 6]);
    sequencer.failed(&stamp(5), &Problem::new(ErrorCode::OutcomeUnknown, "test"));
    assert_eq!(sequencer.arrive(&stamp(7), 7, at(0)), [7]);
    assert!(sequencer.decided(&stamp(7), &refused(ErrorCode::ConditionFailed, None)).is_empty());
    assert!(sequencer.arrive(&stamp(8), 8, at(0)).is_empty());
    assert_eq!(sequencer.decided(&stamp(7), &accepted()), [8]);

    sequencer.decided(&stamp(8), &refused(ErrorCode::UnknownProducer, Some(0)));
    assert_eq!(sequencer.arrive(&stamp(40), 40, at(0)), [40], "the producer was removed");
}

#[test]
fn held_requests_and_tracked_producers_are_limited() {
    let mut sequencer = after([0]);
    for sequence in 0..HELD_MAX as u128 {
        assert!(sequencer.arrive(&stamp(2 + sequence), sequence, at(0)).is_empty());
    }
    assert_eq!(sequencer.arrive(&stamp(1 << 70), 7, at(0)), [7], "no room to hold it");
    assert_eq!(sequencer.arrive(&stamp(1), 1, at(0)).len(), HELD_MAX + 1);
    for number in 0..PRODUCERS_MAX {
        sequencer.arrive(&of(&format!("q{number}"), 0, 0), 0, at(0));
    }
    assert_eq!(sequencer.producers.by_id.len(), PRODUCERS_MAX);
    assert_eq!(sequencer.producers.by_use.len(), PRODUCERS_MAX);
    assert_eq!(sequencer.arrive(&stamp(1 << 80), 9, at(0)), [9], "the least recently used one was dropped");
    assert_eq!(sequencer.arrive(&stamp(u128::MAX), 8, at(0)).len() + sequencer.release_all().len(), 1);
    assert_eq!(sequencer.arrive(&stamp(u128::MAX), 8, at(0)), [8], "the highest sequence can be retried");
}

/// An event for one of two producers, or the passage of time.
#[derive(Debug, Clone)]
enum Step {
    Arrive { producer: bool, sequence: u8 },
    Decided { producer: bool, sequence: u8, outcome: u8 },
    Pass(u8),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (any::<bool>(), 0..12_u8).prop_map(|(producer, sequence)| Step::Arrive { producer, sequence }),
        2 => (any::<bool>(), 0..12_u8, 0..5_u8)
            .prop_map(|(producer, sequence, outcome)| Step::Decided { producer, sequence, outcome }),
        1 => (0..120_u8).prop_map(Step::Pass),
    ]
}

proptest! {
    #[test]
    fn each_request_is_released_once_in_order_and_in_time(steps in proptest::collection::vec(step(), 1..80)) {
        let mut sequencer = Sequencer::new(HOLD);
        let mut now = at(0);
        let mut waiting: BTreeMap<usize, (bool, u8, Duration)> = BTreeMap::new();
        for (number, step) in steps.into_iter().enumerate() {
            let name = |producer: bool| if producer { "p" } else { "q" };
            let released = match step {
                Step::Arrive { producer, sequence } => {
                    waiting.insert(number, (producer, sequence, now));
                    sequencer.arrive(&of(name(producer), 0, sequence.into()), number, now)
                }
                Step::Decided { producer, sequence, outcome } => {
                    let outcome = match outcome {
                        0 | 1 => accepted(),
                        2 => refused(ErrorCode::SequenceGap, Some(u128::from(sequence / 2))),
                        3 => refused(ErrorCode::ConditionFailed, None),
                        _ => refused(ErrorCode::UnknownProducer, Some(0)),
                    };
                    sequencer.decided(&of(name(producer), 0, sequence.into()), &outcome)
                }
                Step::Pass(millis) => {
                    now += at(millis.into());
                    sequencer.expire(now)
                }
            };
            let released: Vec<_> = released.iter().map(|number| waiting.remove(number)).collect();
            prop_assert!(released.iter().all(Option::is_some), "a request was released twice");
            for producer in [false, true] {
                let of_producer = released.iter().flatten().filter(|request| request.0 == producer);
                prop_assert!(of_producer.map(|request| request.1).is_sorted(), "{released:?}");
            }
            prop_assert!(waiting.values().all(|(_, _, since)| now < *since + HOLD || !matches!(step, Step::Pass(_))));
            prop_assert_eq!(waiting.len(), sequencer.deadlines.len());
            prop_assert_eq!(waiting.len(), sequencer.held.values().map(BTreeMap::len).sum::<usize>());
        }
        prop_assert_eq!(sequencer.release_all().len(), waiting.len());
        prop_assert!(sequencer.is_empty() && sequencer.held.is_empty());
    }

    #[test]
    fn all_requests_are_released_in_order_if_none_times_out(
        window in 2..6_usize, picks in proptest::collection::vec(any::<u8>(), 40),
    ) {
        let mut sequencer = after([0]);
        let mut in_flight: Vec<u128> = Vec::new();
        let mut next = 1;
        let mut released = Vec::new();
        for pick in picks {
            while in_flight.len() < window {
                in_flight.push(next);
                next += 1;
            }
            // The oldest one is picked regularly, so that it does not time out.
            let position = if released.len() % 3 == 0 { 0 } else { usize::from(pick) % in_flight.len() };
            let sequence = in_flight.remove(position);
            released.extend(sequencer.arrive(&stamp(sequence), sequence, at(0)));
        }
        in_flight.sort_unstable();
        for sequence in in_flight {
            released.extend(sequencer.arrive(&stamp(sequence), sequence, at(0)));
        }
        prop_assert_eq!(released, (1..next).collect::<Vec<_>>());
        prop_assert!(sequencer.is_empty());
    }
}
