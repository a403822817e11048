//! Goal: the state names every offset that has a value of a key outside its partition, and calls no older record the newest.
//! Method: random appends, growths, trims, checks and an upgrade, against a list of all records.

use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, Entry, FeatureLevel, answer};
use carnax_rpc::keys::{CheckedKeys, KeyLocation, KeyModulus, LocateKey, NoteCheckedKeys, StrayRange};
use carnax_rpc::{AlterTopic, UnitCommit};
use proptest::prelude::*;

use crate::support::{Cluster, START, commit, read_snapshot, segment, snapshot_bytes, topic_ref, trim};
use crate::writer::{Writer, at, expecting, records};

/// The keys are these hashes.
const KEYS: u32 = 24;

#[derive(Debug, Clone, Copy)]
enum Step {
    /// Appends a key to its partition, or to another one.
    Append {
        hash: u32,
        partition: Option<u32>,
    },
    Grow(u32),
    Trim(u32),
    /// Checks the ranges of a key, and records that now or after the next step.
    Check {
        hash: u32,
        is_late: bool,
    },
    Upgrade,
}

/// A record: its key, its partition and its offset. The order is that of the appends.
type Stored = (u32, u32, Offset);

struct Model {
    writer: Writer,
    topic: TopicId,
    count: u32,
    stored: Vec<Stored>,
    late: Option<Command>,
}

impl Model {
    fn new(level: FeatureLevel, count: u32) -> Self {
        let mut writer = Writer::of(Cluster::of_level(level));
        let topic = writer.cluster.create("keys", 77, count);
        Self { writer, topic, count, stored: Vec::new(), late: None }
    }

    fn locate(&self, hash: u32) -> KeyLocation {
        answer::locate_key(&self.writer.cluster.state, &LocateKey { topic: topic_ref("keys"), hash }).unwrap()
    }

    fn unit(&self, hash: u32, partition: u32) -> UnitCommit {
        let modulus = KeyModulus(self.count).and(KeyModulus::of(hash, PartitionIndex(partition)));
        let is_known = self.writer.cluster.level >= FeatureLevel::V0_7;
        let key_moduli = Vec::from_iter(is_known.then_some(modulus));
        UnitCommit { key_moduli, ..records(self.topic, &[partition]) }
    }

    fn take(&mut self, step: Step) {
        let late = self.late.take();
        match step {
            Step::Append { hash, partition } => {
                let partition = partition.unwrap_or(hash) % self.count;
                let (offsets, _) = self.writer.accepted(self.unit(hash, partition));
                self.stored.push((hash, partition, Offset(offsets[0])));
            }
            Step::Grow(added) => {
                self.count += added;
                let partitions = Some(self.count);
                let alter = AlterTopic { topic: topic_ref("keys"), partitions, config: [].into() };
                self.writer.cluster.apply(Command::AlterTopic(alter)).unwrap();
            }
            Step::Trim(partition) => {
                if let Some(first) = self.stored.iter().position(|stored| stored.1 == partition) {
                    let (_, _, offset) = self.stored.remove(first);
                    self.writer.cluster.apply(trim("keys", partition, offset.0 + 1)).unwrap();
                }
            }
            Step::Check { .. } if self.writer.cluster.level < FeatureLevel::V0_7 => {}
            Step::Check { hash, is_late: true } => self.late = Some(self.check(hash)),
            Step::Check { hash, is_late: false } => {
                let command = self.check(hash);
                self.writer.cluster.apply(command).unwrap();
            }
            Step::Upgrade => {
                self.writer.cluster.apply(Command::RaiseLevel { to: FeatureLevel::V0_7 }).unwrap();
                self.writer.cluster.level = FeatureLevel::V0_7;
            }
        }
        if let Some(command) = late {
            self.writer.cluster.apply(command).unwrap();
        }
    }

    fn check(&self, hash: u32) -> Command {
        let partitions = self.locate(hash).others.iter().map(|range| self.checked(range)).collect();
        Command::NoteCheckedKeys(NoteCheckedKeys {
            topic: self.topic,
            partition_count: self.count,
            partitions,
        })
    }

    fn checked(&self, range: &StrayRange) -> CheckedKeys {
        let mut inside = self.stored.iter().filter(|stored| covers(range, stored));
        let stray = inside.find(|(hash, partition, _)| hash % self.count != *partition);
        let until = stray.map_or(range.until, |(_, _, offset)| *offset);
        CheckedKeys { partition: range.partition, from: range.from, until, ends_at_stray: stray.is_some() }
    }

    fn assert_right(&self, hash: u32) {
        let location = self.locate(hash);
        let mut has_trusted_record = false;
        for stored in self.stored.iter().filter(|stored| stored.0 == hash) {
            if stored.1 == hash % self.count {
                has_trusted_record |= location.newest_from.is_some_and(|newest| stored.2 >= newest);
            } else {
                assert!(
                    location.others.iter().any(|range| covers(range, stored)),
                    "{stored:?}: {location:?}"
                );
                assert!(!has_trusted_record, "{stored:?} is newer: {location:?}");
            }
        }
    }
}

fn covers(range: &StrayRange, (_, partition, offset): &Stored) -> bool {
    range.partition.0 == *partition && (range.from..range.until).contains(offset)
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (0..KEYS).prop_map(|hash| Step::Append { hash, partition: None }),
        2 => (0..KEYS, 0..8_u32).prop_map(|(hash, other)| Step::Append { hash, partition: Some(other) }),
        1 => (1..=2_u32).prop_map(Step::Grow),
        3 => (0..4_u32).prop_map(Step::Trim),
        4 => (0..KEYS, any::<bool>()).prop_map(|(hash, is_late)| Step::Check { hash, is_late }),
        3 => Just(Step::Upgrade),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn no_stray_value_is_missed(count in 1..=4_u32, steps in proptest::collection::vec(step(), 1..60)) {
        let mut model = Model::new(FeatureLevel::V0_6, count);
        for step in steps {
            model.take(step);
            model.writer.cluster.state = read_snapshot(&snapshot_bytes(&model.writer.cluster.state)).unwrap();
            (0..KEYS).for_each(|hash| model.assert_right(hash));
        }
    }
}

#[test]
fn keys_in_their_partitions_need_no_search() {
    let mut model = Model::new(FeatureLevel::V0_7, 4);
    (0..KEYS).for_each(|hash| model.take(Step::Append { hash, partition: None }));
    assert!((0..KEYS).all(|hash| model.locate(hash).others.is_empty()));

    model.take(Step::Grow(4));
    let searched: Vec<usize> = (0..8).map(|hash| model.locate(hash).others.len()).collect();
    assert_eq!(searched, [0, 0, 0, 0, 1, 1, 1, 1]);
}

#[test]
fn a_conditional_append_does_not_hide_a_stray_value_that_has_overtaken_it() {
    let mut model = Model::new(FeatureLevel::V0_7, 2);
    model.take(Step::Append { hash: 0, partition: None });
    model.take(Step::Append { hash: 0, partition: Some(1) });

    model.writer.accepted(expecting(model.topic, 0, 1, model.unit(0, 0)));
    assert_eq!(model.locate(0).newest_from, None);
    model.take(Step::Append { hash: 0, partition: None });
    assert_eq!(model.locate(0).newest_from, Some(Offset(2)));
}

#[test]
fn a_conditional_append_is_newer_than_the_records_that_a_growth_has_left_behind() {
    let mut model = Model::new(FeatureLevel::V0_7, 2);
    model.take(Step::Append { hash: 2, partition: None });
    model.take(Step::Grow(2));

    model.writer.accepted(expecting(model.topic, 2, 0, model.unit(2, 2)));
    assert_eq!(model.locate(2).newest_from, Some(Offset::ZERO));
}

pub(crate) fn golden() -> (Entry, Cluster) {
    let mut model = Model::new(FeatureLevel::V0_7, 2);
    for partition in [Some(1), None] {
        model.take(Step::Append { hash: 0, partition });
    }

    let check = model.check(0);
    model.writer.cluster.apply(check.clone()).unwrap();
    let mut placed = segment(model.writer.cluster.segment(1), model.unit(0, 0).slices);
    placed.units[0].key_moduli = vec![KeyModulus(2)];
    let commands = vec![check, commit(model.writer.session, 9, vec![placed])];
    (Entry { level: FeatureLevel::V0_7, log_time: at(START), commands }, model.writer.cluster)
}

#[test]
fn a_trimmed_stray_value_puts_older_records_in_doubt_from_level_17_on() {
    for (level, expected) in [(FeatureLevel::V0_7, None), (FeatureLevel::V0_8, Some(Offset::ZERO..Offset(1)))]
    {
        let mut model = Model::new(level, 2);
        for partition in [None, Some(1), None] {
            model.take(Step::Append { hash: 0, partition });
        }
        model.take(Step::Trim(1));

        model.writer.cluster.state = read_snapshot(&snapshot_bytes(&model.writer.cluster.state)).unwrap();
        assert_eq!(model.locate(0).overtaken.map(|range| range.from..range.until), expected);
        assert_eq!(model.locate(1).overtaken, None);
    }
}

#[test]
fn a_growth_that_moves_a_key_to_its_stray_value_puts_that_in_doubt_after_a_trim() {
    let mut model = Model::new(FeatureLevel::V0_8, 2);
    for partition in [Some(1), None] {
        model.take(Step::Append { hash: 4, partition });
    }
    model.take(Step::Trim(0));
    assert_eq!(model.locate(4).overtaken, None);

    model.take(Step::Grow(1));
    assert_eq!(model.locate(4).overtaken.map(|range| range.from..range.until), Some(Offset::ZERO..Offset(1)));
}
