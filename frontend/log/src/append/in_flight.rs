//! Closed segments that are not committed yet.

use carnax_core::id::Incarnation;
use carnax_core::problem::Problem;
use carnax_platform::requests::Cause;
use carnax_rpc::SegmentCommit;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::accumulate::UnitContent;
use super::acknowledge::UnitAck;
use super::context::AppendContext;
use super::flush_policy::{Destination, INLINE_BYTES_MAX};
use super::seal::{SealedObject, seal};
use super::subjects::Subjects;
use super::upload::{ReadySegment, Upload, new_key};

/// A closed segment that is not committed yet.
#[derive(Debug)]
pub(super) struct InFlightSegment {
    /// Position in the order of closing.
    pub(super) number: u64,
    pub(super) acks: Vec<UnitAck>,
    pub(super) subjects: Subjects,
    pub(super) stage: Stage,
    /// Upper bound of its size in the commit command.
    pub(super) commit_bytes: usize,
    pub(super) uploads: u32,
    pub(super) closed_at: Instant,
}

#[derive(Debug)]
pub(super) enum Stage {
    Waiting(Upload),
    Uploading(AbortHandle),
    /// To be sent to the metadata nodes, without an upload.
    Inline(SealedObject),
    /// It can be committed.
    Ready(ReadySegment),
}

impl Stage {
    /// The first stage of a closed segment.
    ///
    /// # Errors
    /// As [`seal`].
    pub(super) fn from_closed(units: Vec<UnitContent>, destination: Destination) -> Result<Self, Problem> {
        if destination == Destination::ObjectStore {
            return Ok(Self::Waiting(Upload::New(units)));
        }

        let object = seal(units)?;
        let is_small = object.payload.length() <= INLINE_BYTES_MAX;
        Ok(if is_small { Self::Inline(object) } else { Self::Waiting(Upload::Again(object)) })
    }

    /// The size of the object, if the commit contains it.
    pub(super) fn inline_bytes(&self) -> usize {
        let Self::Inline(object) = self else { return 0 };
        usize::try_from(object.payload.length()).expect("an inline segment is small")
    }
}

impl InFlightSegment {
    /// The requests in the segment, for tracing.
    pub(super) fn causes(&self) -> impl Iterator<Item = &Cause> + Clone {
        self.acks.iter().flat_map(|ack| &ack.requests).map(|request| &request.cause)
    }

    /// Whether it waits for its commit without an upload.
    pub(super) fn is_inline(&self) -> bool {
        matches!(self.stage, Stage::Inline(_))
    }

    /// Whether the segment can be committed. One that is not uploaded gets its id here.
    pub(super) fn make_ready(&mut self, context: &AppendContext) -> bool {
        if let Stage::Inline(object) = &self.stage {
            let Ok(key) = new_key(context) else { return false };
            self.stage = Stage::Ready(ReadySegment { key, object: object.clone(), inline: true });
        }
        matches!(self.stage, Stage::Ready(_))
    }

    /// Adds the arrival of requests that came before the frontend knew the log time: they may have waited for longer than
    /// idempotency keys are remembered.
    pub(super) fn add_arrivals(&mut self, context: &AppendContext) {
        let Stage::Ready(ready) = &mut self.stage else { return };
        let arrived = context.log_time().map(|now| now.saturating_sub(self.closed_at.elapsed()));
        for stamp in ready.object.units.iter_mut().filter_map(|unit| unit.idempotency.as_mut()) {
            stamp.arrived = stamp.arrived.or(arrived);
        }
    }

    /// Its part of the commit command.
    pub(super) fn commit(&self) -> Option<SegmentCommit> {
        let Stage::Ready(ReadySegment { key, object, inline }) = &self.stage else { return None };
        Some(SegmentCommit {
            segment: key.segment,
            size: object.payload.length(),
            units: object.units.clone(),
            content: inline.then(|| object.payload.to_bytes()),
        })
    }

    pub(super) fn incarnation(&self) -> Option<Incarnation> {
        let Stage::Ready(ready) = &self.stage else { return None };
        Some(ready.key.incarnation)
    }
}
