//! Inline segments: appends, their move to the object store, and the window of the archive.

use std::collections::BTreeSet;

use carnax_core::error_code::ErrorCode;
use carnax_core::object_key::SegmentKey;
use carnax_metadata_state::{Command, answer};
use carnax_rpc::{SegmentCommit, SegmentOutcome};

use super::super::coverage::Event;
use super::super::steps::Append;
use super::LogSimulation;
use crate::bucket::{Replacement, encode};
use crate::support::{INCARNATION, segment};

impl LogSimulation {
    /// Appends records in one inline segment. If that is refused, uploads the same object.
    pub(super) fn append_inline(&mut self, appends: &[Append]) {
        let (id, slices, object) = self.new_object(appends);
        let content = encode(&object);
        let commit = SegmentCommit {
            size: content.len() as u64,
            content: Some(content),
            ..segment(id, slices.clone())
        };
        self.commits += 1;
        let reply = self.cluster.commit(self.session, self.commits, vec![commit]).unwrap();
        match &reply.outcomes[0] {
            SegmentOutcome::Decided(_) => {
                self.bucket.inline.insert(SegmentKey::appended(INCARNATION, id), object);
                self.coverage.record(Event::InlineAppended, 1);
            }
            SegmentOutcome::Refused(problem) => {
                assert_eq!(problem.code, ErrorCode::UploadRequired);
                self.coverage.record(Event::UploadRequired, 1);
                self.commit_object(id, slices, object);
            }
        }
    }

    pub(super) fn plan_flush(&mut self) {
        let plan = answer::plan_flush(&self.cluster.state, &BTreeSet::new()).unwrap();
        if !plan.parts.is_empty() {
            self.flushes.push(plan);
        }
    }

    /// Writes the oldest planned flush.
    pub(super) fn flush(&mut self) {
        if self.flushes.is_empty() {
            return;
        }
        let plan = self.flushes.remove(0);
        let mut replacements = Vec::new();
        for part in plan.parts {
            for source in &part.slices {
                let expected = &self.bucket.inline[&source.slice.segment];
                assert_eq!(plan.objects[&source.segment], encode(expected));
            }
            let records = self.bucket.read_all_inline(&part.slices, part.stamp);
            replacements.push(Replacement { on: part.on, sources: part.slices, records });
        }
        let accepted = self.bucket.replace(&mut self.cluster, &replacements);
        let flushed = accepted.iter().filter(|accepted| **accepted).count();
        self.coverage.record(Event::InlineFlushed, flushed);
        self.coverage.record(Event::FlushRefused, accepted.len() - flushed);
    }

    /// Moves all inline segments to the object store.
    pub(super) fn flush_all(&mut self) {
        self.flushes.clear();
        self.plan_flush();
        while !self.flushes.is_empty() {
            self.flush();
            self.plan_flush();
        }
        let status = answer::status(&self.cluster.state);
        assert_eq!((status.inline_segments, status.inline_bytes), (0, 0));
    }

    /// Finishes a write to the archive, which contains the log up to the beginning of the write, and begins the next one.
    pub(super) fn archive(&mut self) {
        self.cluster.apply(Command::NoteArchived { inline: Some(self.archiving) }).unwrap();
        self.archiving = answer::inline_mark(&self.cluster.state);
    }
}
