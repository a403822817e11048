//! Batches of Kafka producers, and members of classic groups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Breach, Promise, lost_at};
use crate::history::{BatchOutcome, Generation, History, KafkaBatch, KafkaHistory, Value};
use crate::scenario::{KAFKA_MEMBERS, KAFKA_PARTITIONS, KAFKA_TOPIC};

/// The partitions and offsets of each value.
type Positions = BTreeMap<Value, Vec<(u32, u64)>>;

pub(super) fn check(history: &History, breaches: &mut Vec<Breach>) {
    let mut positions = Positions::new();
    for (partition, records) in &history.kafka.stored {
        for (offset, value) in records {
            positions.entry(*value).or_default().push((*partition, *offset));
        }
    }
    check_acknowledged(history, &positions, breaches);
    check_retries(history, &positions, breaches);
    check_owners(history, breaches);
    check_settled(&history.kafka, breaches);
    for error in &history.kafka.fatal_errors {
        let evidence = format!("a Kafka client got an error that it does not retry: {error}");
        breaches.push(Breach { promise: Promise::Service, evidence });
    }
}

/// P1: acknowledged batches are stored at their offsets, unless they were not archived before a restore.
fn check_acknowledged(history: &History, positions: &Positions, breaches: &mut Vec<Breach>) {
    for batch in &history.kafka.batches {
        let BatchOutcome::Acknowledged { base_offset } = batch.outcome else { continue };
        for (index, value) in (0..).zip(&batch.values) {
            let offset = base_offset.map(|base| base + index);
            let found = positions.get(value).map_or(&[][..], Vec::as_slice);
            let is_stored = found.iter().any(|(partition, at)| {
                *partition == batch.partition && offset.is_none_or(|offset| offset == *at)
            });
            let may_be_lost = history.restore.as_ref().is_some_and(|restore| {
                let skipped = restore.skipped_in(KAFKA_TOPIC, batch.partition);
                let is_topic_lost = history.kafka.stored.values().all(Vec::is_empty);
                restore.archived_until < batch.ended
                    && (is_topic_lost || offset.is_none_or(|offset| skipped.contains(&offset)))
            });
            if !is_stored && !may_be_lost {
                let evidence = format!("{value:x} of a Kafka producer is stored at {found:?}: {batch:?}");
                breaches.push(Breach { promise: Promise::Durable, evidence });
            }
        }
    }
}

/// P5: each batch is stored at most once, and in the order in which its producer sent it, also across epochs.
fn check_retries(history: &History, positions: &Positions, breaches: &mut Vec<Breach>) {
    let mut add = |evidence| breaches.push(Breach { promise: Promise::Retries, evidence });
    let mut senders: BTreeMap<(i64, u32), Vec<&KafkaBatch>> = BTreeMap::new();
    for batch in &history.kafka.batches {
        senders.entry((batch.producer, batch.partition)).or_default().push(batch);
    }
    for mut batches in senders.into_values() {
        batches.sort_by_key(|batch| batch.number);
        for batch in &batches {
            let stored = batch.values.iter().filter_map(|value| positions.get(value));
            for found in stored.filter(|found| found.len() > 1) {
                add(format!("a value of a Kafka producer is stored at {found:?}: {batch:?}"));
            }
        }
        // A restored cluster accepts any sequence of a producer once, so a batch can overtake another one.
        if let Some(restore) = &history.restore {
            let resumed =
                batches.iter().filter(|batch| batch.started > restore.lost_at && batch.is_acknowledged());
            let resumed = resumed.map(|batch| batch.ended).min().unwrap_or(Duration::MAX);
            batches.retain(|batch| batch.ended <= restore.archived_until || batch.started >= resumed);
        }
        let mut last = None;
        for batch in batches {
            if batch.outcome == BatchOutcome::OutOfOrder {
                add(format!("a batch of a Kafka producer was refused for its sequence: {batch:?}"));
            }
            for found in batch.values.iter().filter_map(|value| positions.get(value)) {
                if found.len() == 1
                    && let Some(before) = last.replace(found[0]).filter(|before| *before > found[0])
                {
                    add(format!("a batch of a Kafka producer is stored before {before:?}: {batch:?}"));
                }
            }
        }
    }
}

/// In a generation, a partition has one owner, and commits of earlier generations do not follow its first read.
fn check_owners(history: &History, breaches: &mut Vec<Breach>) {
    let mut add = |evidence| breaches.push(Breach { promise: Promise::Ownership, evidence });
    // A restored cluster may use the numbers of lost generations again. None if either cluster may have responded.
    let is_restored = |generation: Generation, at: Duration| match lost_at(history) {
        lost_at if at <= lost_at => Some(false),
        lost_at => (generation.requested > lost_at).then_some(true),
    };
    let reads =
        || history.kafka.reads.iter().filter_map(|read| Some((is_restored(read.generation, read.at)?, read)));
    let mut owners = BTreeMap::new();
    for (cluster, read) in reads() {
        let owner = *owners.entry((cluster, read.generation.number, read.partition)).or_insert(&read.member);
        if *owner != read.member {
            add(format!("a partition of a classic group has two owners: {owner} and {read:?}"));
        }
    }
    for commit in &history.kafka.commits {
        let later = reads().find(|(cluster, read)| {
            Some(*cluster) == is_restored(commit.generation, commit.acknowledged)
                && read.partition == commit.partition
                && read.generation.number > commit.generation.number
                && read.at < commit.sent
        });
        if let Some((_, read)) = later {
            add(format!("{commit:?} was accepted after the next owner has read: {read:?}"));
        }
    }
}

/// At the end, the members share all partitions.
fn check_settled(kafka: &KafkaHistory, breaches: &mut Vec<Breach>) {
    if kafka.settled.len() < KAFKA_MEMBERS.len() {
        return;
    }
    let partitions: Vec<u32> =
        kafka.settled.values().flat_map(|(_, partitions)| partitions.clone()).collect();
    let distinct: BTreeSet<u32> = partitions.iter().copied().collect();
    if partitions.len() != distinct.len() || !distinct.into_iter().eq(0..KAFKA_PARTITIONS) {
        let evidence =
            format!("the members of a classic group share no complete assignment: {:?}", kafka.settled);
        breaches.push(Breach { promise: Promise::Ownership, evidence });
    }
}
