//! A plan from the tails of a commit feed must equal the plan of the state, whatever the entries since its last notice did.

use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_metadata_state::State;
use carnax_metadata_state::answer::{self, SentTails};
use carnax_metadata_state::invariant::{Ledger, Records};
use carnax_rpc::{
    FetchFrom, FetchPlan, PlanFetch, PlanFetches, ReadInlineSlices, SliceRef, TailFetch, Tails, TopicRef,
    WatchPartitions, WatchedSubject,
};

use crate::change::{Checked, require};
use crate::random::Random;

/// Both ends of a feed that watches all partitions, except for short times.
pub(crate) struct Feed {
    sent: SentTails,
    tails: Tails,
}

impl Feed {
    /// Some feeds have memory for only a few slices.
    pub(crate) fn new(seed: u64) -> Self {
        let bytes_max = if seed.is_multiple_of(4) { 2_000 } else { u64::MAX };
        Self { sent: SentTails::default(), tails: Tails::new(bytes_max) }
    }

    /// Sends a notice, and compares the plans at the bounds of the newest slices.
    pub(crate) fn check(&mut self, random: &Random, state: &State, ledger: &Ledger) -> Checked {
        let mut request = WatchPartitions { tails: true, ..WatchPartitions::default() };
        for on in ledger.partitions.keys() {
            let subject = WatchedSubject { topic: on.topic, partition: Some(on.partition) };
            if random.chance(1) {
                request.remove.push(subject);
            } else if !self.tails.contains(*on) && !ledger.partitions[on].is_deleted {
                request.add.push(subject);
            }
        }
        self.tails.apply(state.applied(), self.sent.advance(state, &request));

        for (on, records) in &ledger.partitions {
            let is_removed = request
                .remove
                .iter()
                .any(|subject| subject.topic == on.topic && subject.partition == Some(on.partition));
            let is_expected = !records.is_deleted && !is_removed;
            require(self.tails.contains(*on) == is_expected, "a tail is missing or left over", || {
                format!("{on:?}, expected: {is_expected}")
            })?;
            if is_expected {
                self.compare_plans(random, state, *on, records)?;
            }
        }
        Ok(())
    }

    fn compare_plans(
        &self,
        random: &Random,
        state: &State,
        on: TopicPartition,
        records: &Records,
    ) -> Checked {
        let newest = records.stored.iter().rev().take(4).map(|stored| stored.offsets.start);
        let others = [records.end, records.readable.end, Offset(random.within(0..=records.end.0 + 1))];
        for start in newest.chain(others) {
            let uncommitted = random.chance(50);
            let fetch = TailFetch { on, name: &records.topic, start, uncommitted };
            let Some(mut found) = self.tails.plan(fetch) else {
                require(start != records.end, "a reader at the end has no tail", || format!("{fetch:?}"))?;
                continue;
            };

            let query = PlanFetch {
                topic: TopicRef { name: records.topic.clone(), id: Some(on.topic) },
                partition: on.partition,
                from: FetchFrom::Offset(start),
                max_bytes: u64::MAX,
                max_slices: 100,
                takes_inline: true,
            };
            let request = PlanFetches { fetches: vec![query], uncommitted };
            let mut expected = answer::plan_fetches(state, &request).plans.remove(0);
            // A tail keeps the bytes of a slice whose object has reached the store since.
            if let Ok(expected) = &mut expected {
                attach_bytes(state, on, &mut expected.plan);
                let inline = &expected.plan.inline;
                found
                    .plan
                    .inline
                    .retain(|kept| inline.iter().any(|slice| slice.base_offset == kept.base_offset));
            }
            require(expected.as_ref() == Ok(&found), "a tail gives another plan", || {
                format!("{fetch:?}: {found:?}, expected {expected:?}")
            })?;
        }
        Ok(())
    }
}

/// Reads the inline bytes that a plan lacks, because a tail has all of them.
fn attach_bytes(state: &State, on: TopicPartition, plan: &mut FetchPlan) {
    for inline in plan.inline.iter_mut().filter(|inline| inline.bytes.is_none()) {
        let slices = plan.slices.iter().filter(|slice| slice.base_offset == inline.base_offset);
        let request = ReadInlineSlices { slices: slices.map(|slice| SliceRef::new(on, slice)).collect() };
        inline.bytes =
            answer::read_inline_slices(state, &request).ok().and_then(|mut found| found.slices.pop()?);
    }
}
