//! Fails a segment, and the later appends that would otherwise overtake it. Submissions that are held for a predecessor stay
//! held.

use carnax_core::problem::Problem;

use super::AppendPipeline;
use crate::append::acknowledge::UnitAck;
use crate::append::flush_policy::Destination;
use crate::append::in_flight::{InFlightSegment, Stage};
use crate::append::subjects::Subjects;

/// Decides which appends fail, in their order.
enum Failed {
    All,
    /// All but small appends that share no subject with failed ones.
    Uploads(Subjects),
}

impl Failed {
    fn includes(&mut self, subjects: &Subjects, is_small: bool) -> bool {
        let Self::Uploads(failed) = self else { return true };
        let fails = !is_small || subjects.overlaps(failed);
        if fails {
            failed.merge(subjects);
        }
        fails
    }
}

impl AppendPipeline {
    /// Fails the closed segments, the open ones and the queue.
    pub(super) fn fail_all(&mut self, problem: &Problem) {
        self.fail_from(0, Failed::All, problem);
    }

    /// Fails a segment that was not uploaded, and all later appends except for small ones that are independent of them.
    pub(super) fn fail_upload(&mut self, position: usize, problem: &Problem) {
        self.fail_from(position, Failed::Uploads(Subjects::default()), problem);
    }

    pub(super) fn fail(&mut self, segment: InFlightSegment, problem: &Problem) {
        if let Stage::Uploading(task) = &segment.stage {
            task.abort();
        }
        self.fail_units(segment.acks, problem);
    }

    pub(super) fn fail_units(&mut self, acks: Vec<UnitAck>, problem: &Problem) {
        for ack in acks {
            if let Some(stamp) = &ack.producer {
                self.held.sequencer.failed(stamp, problem);
            }
            ack.failed(problem);
        }
    }

    fn fail_from(&mut self, position: usize, mut failed: Failed, problem: &Problem) {
        for segment in self.queue.segments.split_off(position) {
            if failed.includes(&segment.subjects, segment.is_inline()) {
                self.fail(segment, problem);
            } else {
                self.queue.segments.push_back(segment);
            }
        }

        let open = self
            .open
            .take_if(|subjects, destination| failed.includes(subjects, destination == Destination::Inline));
        open.into_iter().for_each(|segment| self.fail_units(segment.acks, problem));

        // This takes only the groups that are queued now: later ones may have been sent after these results.
        for _ in 0..self.submissions.len() {
            let Ok(group) = self.submissions.try_recv() else { return };
            let has_quorum = group.iter().all(|submission| submission.content.has_quorum());
            if !failed.includes(&Subjects::of(&group), has_quorum) {
                self.accept_group(group);
                continue;
            }
            for submission in group {
                let _ = submission.reply.send(Err(problem.clone()));
            }
        }
    }
}
