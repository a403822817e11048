//! The steps of producers, and everything else that ends their transactions.

use std::iter::once;

use carnax_core::error_code::ErrorCode;
use carnax_core::object_key::SegmentKey;
use carnax_metadata_state::answer::MergePlanner;
use carnax_metadata_state::{Command, FeatureLevel};
use carnax_rpc::{SegmentCommit, SegmentOutcome, UnitOutcome};

use super::{CLIENTS, COMPACTED, Fate, Model, TICK, place};
use crate::bucket::{Record, encode};
use crate::support::code;
use crate::transactions::{Batch, TIMEOUT, plain, records};

impl Model {
    /// Appends one segment with batches of any writers, uploaded or inline.
    pub(super) fn append(&mut self) {
        let mut object = Vec::new();
        let batches: Vec<Batch> = (0..=self.below(4)).map(|_| self.next_batch(&mut object)).collect();
        let is_inline = self.below(3) == 0;
        let segment =
            SegmentCommit { content: is_inline.then(|| encode(&object)), ..self.fixture.segment(&batches) };
        let key = SegmentKey::appended(self.fixture.cluster.incarnation(), segment.segment);
        if is_inline {
            self.fixture.cluster.note_archived();
            self.bucket.inline.insert(key, object);
        } else {
            self.bucket.objects.insert(key, object);
        }
        let outcome = self.fixture.commit_segment(segment, &batches);
        let SegmentOutcome::Decided(units) = outcome else { panic!("{outcome:?}") };
        assert!(units.iter().all(|unit| matches!(unit, UnitOutcome::Accepted { .. })), "{units:?}");
    }

    fn next_batch(&mut self, object: &mut Vec<Option<Record>>) -> Batch {
        let (partition, writer, count) =
            (self.below(COMPACTED + 1), self.below(CLIENTS + 1), 1 + self.below(2));
        let (on, timestamp) = (place(partition).1, self.fixture.cluster.now);
        for _ in 0..count {
            let offset = self.logs[partition].len() as u64;
            let (key, value) = (u8::try_from(self.below(3)).unwrap(), (self.below(4) > 0).then_some(offset));
            let record = Record { offset, key, value, timestamp };
            object.push(Some(record));
            self.logs[partition]
                .push((record, if writer < CLIENTS { Fate::Open(writer) } else { Fate::Committed }));
        }
        let slice = records(on, u32::try_from(count).unwrap(), timestamp);
        let Some(client) = self.clients.get_mut(writer) else { return plain(slice) };
        client.opened.get_or_insert(timestamp);
        if !client.is_v2 {
            client.producer.learn(self.fixture.status(client.producer.add(&[on], None)).unwrap());
        }
        client.producer.batch(slice, client.is_v2)
    }

    pub(super) fn stage(&mut self, number: usize) {
        let (partition, offset) = (u32::try_from(self.below(3)).unwrap(), self.below(1_000) as u64);
        let client = &mut self.clients[number];
        client.opened.get_or_insert(self.fixture.cluster.now);
        self.fixture.stage(&mut client.producer, &[(partition, offset)]);
        self.pending.retain(|(of, on, _)| (*of, *on) != (number, partition));
        self.pending.push((number, partition, offset));
    }

    pub(super) fn commit_offset(&mut self) {
        let partition = u32::try_from(self.below(3)).unwrap();
        self.fixture.commit_offset(partition, 0).unwrap();
        self.committed.insert(partition, 0);
        self.pending.retain(|(_, on, _)| *on != partition);
    }

    pub(super) fn end(&mut self, number: usize) {
        let commit = self.below(5) < 3;
        let client = &mut self.clients[number];
        if client.opened.is_none() {
            return;
        }
        let producer = &mut client.producer;
        let request = if client.is_v2 { producer.end_v2(commit) } else { producer.end_v1(commit) };
        let ended = self.fixture.end(request.clone()).unwrap();
        assert!(!ended.must_repeat);
        if client.is_v2 {
            self.zombies.push(producer.clone());
        }
        producer.learn(ended.status);
        self.delayed.push(request);
        let has_records =
            |log: &&Vec<(Record, Fate)>| log.iter().any(|(_, fate)| *fate == Fate::Open(number));
        assert_eq!(ended.released.len(), self.logs.iter().filter(has_records).count());
        self.close(number, commit);
    }

    /// Starts a new process with the id of a client.
    pub(super) fn replace_producer(&mut self, number: usize) {
        let new = self.fixture.start(&number.to_string());
        self.zombies.push(std::mem::replace(&mut self.clients[number].producer, new));
        self.close(number, false);
    }

    /// Sends requests that must change nothing.
    pub(super) fn send_delayed(&mut self) {
        if !self.delayed.is_empty() {
            let count = self.delayed.len();
            let index = count - 1 - self.below(count.min(4));
            let reply = self.fixture.end(self.delayed[index].clone());
            self.note(
                "a delayed end during the next transaction",
                reply.is_ok_and(|reply| reply.must_repeat),
            );
        }
        if !self.zombies.is_empty() {
            let index = self.below(self.zombies.len());
            let zombie = &mut self.zombies[index];
            let batch = zombie.batch(records(place(0).1, 1, 5), true);
            assert_eq!(code(self.fixture.send(batch)), ErrorCode::Fenced);
            assert_eq!(
                code(self.fixture.status(Command::StageOffsets(zombie.offsets(&[(0, 1)])))),
                ErrorCode::Fenced
            );
        }
    }

    /// Two frontends report waits of a client, which may overlap each other, earlier ones and the start of its transaction.
    pub(super) fn report_waits(&mut self, number: usize) {
        if self.fixture.cluster.level < FeatureLevel::V0_7 {
            return;
        }
        let now = self.fixture.cluster.now;
        for _ in 0..2 {
            let ended = TICK * i64::try_from(self.below(10)).unwrap();
            let began = ended + TICK * i64::try_from(self.below(50)).unwrap();
            self.fixture.report_waits(&number.to_string(), once(ended.unsigned_abs()..began.unsigned_abs()));

            let client = &mut self.clients[number];
            let ticks = (now - began..now - ended).step_by(usize::try_from(TICK).unwrap());
            client.waited.extend(ticks.filter(|tick| client.opened.is_some_and(|opened| opened <= *tick)));
        }
    }

    /// Aborts overdue transactions. Their producers continue with their previous pair.
    pub(super) fn expire(&mut self) {
        let now = self.fixture.cluster.now;
        let is_overdue = |number: &usize| {
            let client = &self.clients[*number];
            let waited = TICK * i64::try_from(client.waited.len()).unwrap();
            client.opened.is_some_and(|opened| now - opened - waited >= TIMEOUT)
        };
        let overdue: Vec<usize> = (0..CLIENTS).filter(is_overdue).collect();
        let mut aborted = self.fixture.expire();
        aborted.sort_unstable();
        assert_eq!(aborted, overdue.iter().map(ToString::to_string).collect::<Vec<_>>());
        for number in overdue {
            let producer = &mut self.clients[number].producer;
            assert_eq!(code(self.fixture.end(producer.end_v1(true))), ErrorCode::Fenced);
            self.zombies.push(producer.clone());
            producer.learn(self.fixture.open(&number.to_string(), Some(producer.pair)).unwrap());
            self.close(number, false);
        }
        let mut starts = self.clients.iter().filter_map(|client| client.opened);
        let is_saved = starts.any(|opened| now - opened >= TIMEOUT);
        self.note("a transaction that its waits have saved", is_saved);
    }

    pub(super) fn restore(&mut self) {
        self.note(
            "a restore with an open transaction",
            self.clients.iter().any(|client| client.opened.is_some()),
        );
        self.fixture.restore();
        self.planner = MergePlanner::default();
        for number in 0..CLIENTS {
            self.replace_producer(number);
        }
    }

    /// Ends the transaction of a client in the model.
    fn close(&mut self, number: usize, commit: bool) {
        self.clients[number].opened = None;
        self.clients[number].waited.clear();
        for (_, fate) in self.logs.iter_mut().flatten().filter(|(_, fate)| *fate == Fate::Open(number)) {
            *fate = if commit { Fate::Committed } else { Fate::Aborted };
        }
        while let Some(index) = self.pending.iter().position(|(of, ..)| *of == number) {
            let mut later = self.pending.split_off(index);
            let (_, partition, offset) = later.remove(0);
            if commit {
                self.committed.insert(partition, offset);
                self.pending.retain(|(_, on, _)| *on != partition);
            }
            self.pending.extend(later);
        }
    }
}
