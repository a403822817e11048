//! Idempotent Kafka producers: the table of answers, expiry, limits, and ids.

use std::panic::{AssertUnwindSafe, catch_unwind};

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{Incarnation, KafkaProducerId, TopicId};
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::restore::{NewCluster, begin};
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, answer, due, invariant, snapshot};
use carnax_rpc::{
    AlterSettings, BatchStamp, FindAppend, ListKafkaProducers, OpenKafkaProducer, UnitCommit, UnitOutcome,
};

use crate::support::{Cluster, code, read_snapshot, slice, snapshot_bytes, topic_id, topic_ref, unit};
use crate::writer::{Writer, offsets};

pub(crate) mod interruptions;
pub(crate) mod links;
mod model;

const HOUR: i64 = 60 * 60 * 1_000;

pub(crate) fn batch(
    producer: KafkaProducerId,
    (topic, partition): (TopicId, u32),
    epoch: i16,
    sequence: i32,
    records: u32,
) -> UnitCommit {
    let batch = Some(BatchStamp { producer, epoch, sequence });
    UnitCommit { batch, ..unit(vec![slice(topic, partition, 0, 10, records, 5)]) }
}

impl Writer {
    pub(crate) fn open_kafka_producer(&mut self) -> Result<KafkaProducerId, Problem> {
        match self.cluster.apply(Command::OpenKafkaProducer(OpenKafkaProducer {}))? {
            Reply::KafkaProducerOpened(opened) => Ok(opened.producer),
            other => panic!("{other:?}"),
        }
    }

    /// Appends a batch to partition 0 of topic 1. Returns the name of the outcome with its offset.
    fn send(&mut self, producer: KafkaProducerId, epoch: i16, sequence: i32, records: u32) -> String {
        describe(self.append(batch(producer, (topic_id(1), 0), epoch, sequence, records)))
    }
}

fn describe(outcome: UnitOutcome) -> String {
    match outcome {
        UnitOutcome::Accepted { slices, .. } => format!("accepted {}", offsets(&slices)[0]),
        UnitOutcome::Duplicate { slices, .. } if slices.is_empty() => "duplicate".to_owned(),
        UnitOutcome::Duplicate { slices, .. } => format!("duplicate {}", offsets(&slices)[0]),
        UnitOutcome::Refused(problem) => problem.code.to_string(),
    }
}

fn writer() -> Writer {
    let mut writer = Writer::new();
    writer.cluster.create("t", 1, 2);
    writer.wait(1);
    writer
}

#[test]
fn a_batch_is_compared_with_the_accepted_ones() {
    let mut writer = writer();
    let producer = writer.open_kafka_producer().unwrap();
    assert_eq!(writer.send(producer, 0, 3, 1), "sequence_gap", "the first batch is missing");
    for number in 0..7 {
        assert_eq!(writer.send(producer, 0, number * 10, 10), format!("accepted {}", number * 10));
    }
    writer.cluster.state = read_snapshot(&snapshot_bytes(&writer.cluster.state)).unwrap();
    for (sequence, records, expected) in [
        (60, 10, "duplicate 60"),
        (20, 10, "duplicate 20"),
        (10, 10, "duplicate"),
        (0, 10, "duplicate"),
        (35, 5, "duplicate"),
        (65, 10, "sequence_gap"),
        (71, 1, "sequence_gap"),
        (i32::MAX, 1, "sequence_gap"),
    ] {
        assert_eq!(writer.send(producer, 0, sequence, records), expected, "{sequence} + {records}");
    }
    assert_eq!(writer.send(producer, 1, 70, 1), "sequence_gap", "a new epoch starts at 0");
    assert_eq!(writer.send(producer, 1, 0, 1), "accepted 70");
    assert_eq!(writer.send(producer, 0, 60, 10), "fenced");
    assert_eq!(writer.send(producer, 1, 0, 1), "duplicate 70");
    // The epoch belongs to the partition.
    let other = batch(producer, (topic_id(1), 1), 0, 0, 1);
    assert_eq!(writer.accepted(other).0, [0]);
}

#[test]
fn sequence_numbers_start_again_after_the_highest() {
    let mut writer = writer();
    let unknown = KafkaProducerId(7);
    assert_eq!(writer.send(unknown, 0, i32::MAX - 4, 3), "accepted 0");
    assert_eq!(writer.send(unknown, 0, i32::MAX - 1, 4), "accepted 3");
    assert_eq!(writer.send(unknown, 0, 2, 1), "accepted 7");
    assert_eq!(writer.send(unknown, 0, i32::MAX - 1, 4), "duplicate 3");
    assert_eq!(writer.send(unknown, 0, i32::MAX, 1), "duplicate");
    assert_eq!(writer.send(unknown, 0, i32::MAX - 5, 1), "sequence_gap", "older than the first known batch");
}

#[test]
fn an_expired_producer_continues_with_any_sequence() {
    let mut writer = writer();
    let producer = writer.open_kafka_producer().unwrap();
    writer.send(producer, 0, 0, 5);
    writer.wait(23 * HOUR);
    writer.renew_session();
    assert_eq!(writer.send(producer, 0, 5, 5), "accepted 5", "extends the window");
    writer.wait(23 * HOUR);
    writer.renew_session();
    assert_eq!(writer.send(producer, 0, 99, 5), "sequence_gap");
    writer.wait(HOUR);
    writer.renew_session();
    assert_eq!(writer.send(producer, 0, 99, 5), "accepted 10");
    assert_eq!(writer.send(producer, 0, 99, 5), "duplicate 10");
    let other = batch(producer, (topic_id(1), 1), 0, 42, 1);
    assert_eq!(writer.accepted(other).0, [0], "its other partitions have expired as well");
}

#[test]
fn a_producer_continues_in_a_topic_that_was_created_again() {
    let mut writer = writer();
    let producer = writer.open_kafka_producer().unwrap();
    writer.send(producer, 0, 0, 5);
    writer.cluster.delete_and_purge("t");
    writer.wait(1);
    writer.cluster.create("t", 2, 1);
    assert_eq!(writer.accepted(batch(producer, (topic_id(2), 0), 0, 5, 1)).0, [0]);
    writer.wait(1);
    let newer = writer.open_kafka_producer().unwrap();
    assert_eq!(writer.refused(batch(newer, (topic_id(2), 0), 0, 5, 1)).code, ErrorCode::SequenceGap);
}

#[test]
fn a_full_table_refuses_new_entries_only() {
    let mut writer = writer();
    let first = writer.open_kafka_producer().unwrap();
    writer.send(first, 0, 0, 1);
    writer.alter_settings(&[("kafka.producer.partitions.max", Some("1"))]).unwrap();
    assert_eq!(code(writer.open_kafka_producer()), ErrorCode::TooManyRequests);
    let refused = writer.refused(batch(first, (topic_id(1), 1), 0, 0, 1));
    assert_eq!((refused.code, refused.facts.limit), (ErrorCode::TooManyRequests, Some(1)));
    assert_eq!(writer.send(KafkaProducerId(9), 0, 0, 1), "too_many_requests");
    assert_eq!(writer.send(first, 0, 1, 1), "accepted 1");
}

#[test]
fn the_refusals_of_a_full_table_name_the_setting_from_level_16_on() {
    let details_at = |level| {
        let mut writer = Writer::of(Cluster::of_level(level));
        writer.cluster.create("t", 1, 2);
        let first = writer.open_kafka_producer().unwrap();
        writer.send(first, 0, 0, 1);
        writer.alter_settings(&[("kafka.producer.partitions.max", Some("1"))]).unwrap();

        let refused_batch = writer.refused(batch(first, (topic_id(1), 1), 0, 0, 1));
        [writer.open_kafka_producer().unwrap_err().detail, refused_batch.detail]
    };

    let released =
        ["too many Kafka producers are stored", "too many partitions of Kafka producers are stored"];
    assert_eq!(details_at(FeatureLevel::V0_6), released);
    for detail in details_at(FeatureLevel::V0_7) {
        assert!(detail.contains("limit 1 (kafka.producer.partitions.max)"), "{detail}");
    }
}

#[test]
fn producers_without_batches_make_room_for_new_ones() {
    let mut writer = writer();
    writer.alter_settings(&[("kafka.producer.partitions.max", Some("3"))]).unwrap();
    let active = writer.open_kafka_producer().unwrap();
    writer.send(active, 0, 0, 1);
    let idle: Vec<_> = (0..10).map(|_| writer.open_kafka_producer().unwrap()).collect();
    writer.cluster.state = read_snapshot(&snapshot_bytes(&writer.cluster.state)).unwrap();
    assert_eq!(writer.send(active, 0, 0, 1), "duplicate 0", "producers with batches stay");
    assert_eq!(writer.send(idle[0], 0, 0, 1), "accepted 1", "a removed producer takes the place of another");
    assert_eq!(writer.send(idle[9], 0, 5, 1), "sequence_gap", "the newest is still known");
    assert_eq!(writer.send(idle[9], 0, 0, 1), "accepted 2");
    assert_eq!(code(writer.open_kafka_producer()), ErrorCode::TooManyRequests);
    writer.cluster.delete_and_purge("t");
    writer.open_kafka_producer().unwrap();
}

#[test]
fn at_level_11_no_producer_makes_room() {
    let mut cluster = Cluster::of_level(FeatureLevel(11));
    let mut writer = Writer { session: cluster.open_session(), cluster, number: 0 };
    writer.alter_settings(&[("kafka.producer.partitions.max", Some("1"))]).unwrap();
    writer.open_kafka_producer().unwrap();
    assert_eq!(code(writer.open_kafka_producer()), ErrorCode::TooManyRequests);
}

#[test]
fn only_a_unit_with_one_slice_and_no_other_stamp_has_a_batch() {
    let mut writer = writer();
    let at = (topic_id(1), 0);
    let producer = KafkaProducerId(1);
    let valid = batch(producer, at, 0, 0, 1);
    let mut two_slices = valid.clone();
    two_slices.slices.push(slice(topic_id(1), 1, 100, 10, 1, 5));
    let wrong = [
        two_slices,
        crate::writer::keyed("", "key", valid.clone()),
        crate::writer::stamped("p", 0, 0, valid.clone()),
        batch(KafkaProducerId(-1), at, 0, 0, 1),
        batch(producer, at, -1, 0, 1),
        batch(producer, at, 0, -1, 1),
    ];
    for wrong in wrong {
        assert_eq!(writer.refused(wrong).code, ErrorCode::InvalidValue);
    }
    writer.accepted(valid);
}

#[test]
fn ids_are_unique_across_incarnations_and_a_new_producer_has_no_batches() {
    let mut writer = Writer::of(Cluster::of_level(FeatureLevel::V0_3));
    writer.cluster.create("t", 1, 2);
    let first = writer.open_kafka_producer().unwrap();
    assert_eq!(first, KafkaProducerId(1 << 40));
    let next = KafkaProducerId(first.0 + 1);
    assert_eq!(writer.send(next, 0, 8, 1), "accepted 0", "a client may use any id");
    assert_eq!(writer.open_kafka_producer().unwrap(), next);
    assert_eq!(writer.send(next, 0, 0, 1), "accepted 1");
    let new = NewCluster {
        cluster: carnax_core::id::ClusterId::from_parts(crate::writer::at(1), 2),
        incarnation: Incarnation(5),
        voters_wanted: 1,
        address: "127.0.0.1:1".to_owned(),
        disk: 3,
    };
    begin(&mut writer.cluster.state, &new).unwrap();
    assert_eq!(writer.open_kafka_producer().unwrap(), KafkaProducerId(5 << 40));
}

#[test]
fn the_producers_of_a_topic_are_listed_with_their_last_sequences() {
    let mut writer = writer();
    writer.cluster.create("other", 2, 1);
    let [first, second] = [(); 2].map(|()| writer.open_kafka_producer().unwrap());
    for (producer, topic, partition, records) in [(first, 1, 0, 3), (first, 2, 0, 9), (second, 1, 1, 1)] {
        writer.append(batch(producer, (topic_id(topic), partition), 0, 0, records));
    }
    let list = |after| {
        let request = ListKafkaProducers { topic: topic_ref("t"), after };
        let page = answer::list_kafka_producers(&writer.cluster.state, &request).unwrap();
        page.producers
            .iter()
            .map(|one| (one.producer, one.partition.0, one.last_sequence))
            .collect::<Vec<_>>()
    };
    assert_eq!(list(None), [(first, 0, 2), (second, 1, 0)]);
    assert_eq!(list(Some(first)), [(second, 1, 0)]);
}

#[test]
fn a_view_counts_producers_and_knows_when_they_expire() {
    let mut writer = writer();
    let entries = [("kafka.producer.window.ms".to_owned(), Some("60000".to_owned()))].into();
    writer.cluster.apply(Command::AlterSettings(AlterSettings { entries })).unwrap();
    assert_eq!(writer.send(KafkaProducerId(1), 0, 0, 1), "accepted 0");
    let view = writer.cluster.state.view();
    assert_eq!(answer::status(&view), answer::status(&writer.cluster.state));
    let is_due = |millis| due(&view, Timestamp::from_millis(view.log_time().millis() + millis));
    assert_eq!([59_999, 60_000].map(is_due), [false, true]);
}

#[test]
fn a_view_is_never_taken_for_a_state_without_producers() {
    let view = writer().cluster.state.view();
    let mut bytes = Vec::new();
    assert!(snapshot::write(&view, &mut bytes).is_err() && bytes.is_empty());
    let list = ListKafkaProducers { topic: topic_ref("t"), after: None };
    let find = FindAppend { unit: batch(KafkaProducerId(1), (topic_id(1), 0), 0, 0, 1) };
    let entry = Entry { level: FeatureLevel::CURRENT, log_time: view.log_time(), commands: Vec::new() };
    let panics = |mistake: &dyn Fn()| catch_unwind(AssertUnwindSafe(mistake)).is_err();
    assert!(panics(&|| drop(answer::list_kafka_producers(&view, &list))));
    assert!(panics(&|| drop(answer::find_append(&view, &find))));
    assert!(panics(&|| drop(invariant::check(&view))));
    assert!(panics(&|| drop(view.clone().apply(view.applied(), &entry))));
}
