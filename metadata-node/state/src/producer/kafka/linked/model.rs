//! Goal: under the rule, no acknowledged batch is lost, stored twice or overtaken, and producers finish.
//!
//! Method: a search through all orders of the steps of one producer in one partition, with two connections and a few faults.
//! The predecessors, the verdicts and the stored sequences come from the real code. Each batch has one record, whose content
//! is its number. No request of a closed connection outlasts an expiry or a restart at 0. It outlasts an undeletion or a restore
//! only if the partition has its batch.

mod producer;
mod world;

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use producer::Library;
use world::{Flaw, Harm, Step, World};

/// The steps in which a producer must finish once the faults end.
const STEPS_MAX: usize = 100;
const HARMS: [Harm; 4] = [Harm::Lost, Harm::StoredTwice, Harm::Overtaken, Harm::Refused];

/// Returns the number of states, or the first harm with the steps that lead to it.
fn search(start: &World, harms: &[Harm]) -> Result<usize, String> {
    let mut seen = BTreeSet::new();
    visit(start, harms, &mut Vec::new(), &mut seen)?;
    Ok(seen.len())
}

fn visit(
    world: &World,
    harms: &[Harm],
    path: &mut Vec<Step>,
    seen: &mut BTreeSet<u64>,
) -> Result<(), String> {
    let mut hasher = DefaultHasher::new();
    world.hash(&mut hasher);
    if !seen.insert(hasher.finish()) {
        return Ok(());
    }

    if let Some(harm) = harms.iter().find(|harm| world.has(**harm)) {
        return Err(format!("{harm:?} after {path:?}"));
    }
    assert!(
        !path.last().is_some_and(|step| step.is_fault()) || finishes(world.clone()),
        "stuck after {path:?}"
    );

    for step in world.steps() {
        let mut next = world.clone();
        next.take(step);
        path.push(step);
        visit(&next, harms, path, seen)?;
        path.pop();
    }
    Ok(())
}

fn finishes(mut world: World) -> bool {
    for _ in 0..STEPS_MAX {
        let Some(step) = world.steps().into_iter().find(|step| !step.is_fault()) else { break };
        world.take(step);
    }
    world.is_finished()
}

fn check_all(faults: u8) {
    for library in [Library::Java, Library::Librdkafka, Library::Kafkajs, Library::Sarama] {
        let states = search(&World::new(library, None, faults), &HARMS);
        assert!(states.as_ref().is_ok_and(|states| *states > 1_000), "{library:?}: {states:?}");
    }
}

#[test]
fn no_producer_is_harmed_by_two_faults() {
    check_all(2);
}

#[test]
#[ignore = "slow"]
fn slow_no_producer_is_harmed_by_three_faults() {
    check_all(3);
}

#[test]
fn each_part_of_the_rule_is_needed() {
    for (library, flaw, harm) in [
        (Library::Librdkafka, Flaw::NoPredecessors, Harm::Lost),
        (Library::Librdkafka, Flaw::UnnamedPredecessors, Harm::Lost),
        (Library::Kafkajs, Flaw::EqualContents, Harm::Lost),
        (Library::Java, Flaw::TrustFirstBatches, Harm::Refused),
        (Library::Java, Flaw::NoOldDuplicates, Harm::Refused),
        (Library::Librdkafka, Flaw::UnconfirmedRestarts, Harm::StoredTwice),
    ] {
        assert!(search(&World::new(library, Some(flaw), 3), &[harm]).is_err(), "{flaw:?} does no harm");
    }
}
