//! Decides which inconsistent rows a reader drops instead of refusing the snapshot. The same bytes and the same
//! [`Tolerance`] always give the same state.
//!
//! Design: `docs/dev/design/snapshots.md`.

use std::collections::BTreeMap;
use std::fmt;

use carnax_core::name::GroupName;

use super::check::Checked;
use super::frame::Frame;

/// The inconsistent rows that a reader drops. Each value includes the previous ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tolerance {
    /// None.
    Strict,
    /// Rows that decide nothing: error texts, usage, and the owners of rows that do not exist.
    Informative,
    /// Informative rows, and the progress of clients and of maintenance. This never includes topics, records,
    /// transactions, tables, schemas, mirrors, erasures or permissions.
    Progress,
}

/// Inconsistent rows that were dropped for one reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dropped {
    /// What they belong to, such as `error texts of queue work`.
    pub part: String,
    /// The inconsistency.
    pub reason: String,
    /// Their number.
    pub rows: u64,
    /// Whether clients or maintenance can behave differently without them.
    pub decides: bool,
}

impl fmt::Display for Dropped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { part, reason, rows, .. } = self;
        if *rows > 1 { write!(f, "{part}, {rows} rows ({reason})") } else { write!(f, "{part} ({reason})") }
    }
}

/// The rows of a frame that can be dropped.
#[derive(Debug, Clone, Copy)]
struct Droppable {
    name: &'static str,
    needs: Tolerance,
    place: Place,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    Alone,
    /// The first frame of a group or queue.
    Head,
    InGroup,
    InQueue,
}

const GROUP: Droppable = Droppable { name: "group", needs: Tolerance::Progress, place: Place::Head };

/// Follows the frames of a snapshot, and counts the dropped rows.
pub(super) struct Salvage {
    tolerance: Tolerance,
    current: Option<Droppable>,
    /// The last group or queue.
    owner: Option<GroupName>,
    is_owner_dropped: bool,
    dropped: BTreeMap<(String, &'static str), (u64, Tolerance)>,
}

impl Salvage {
    pub(super) fn new(tolerance: Tolerance) -> Self {
        Self { tolerance, current: None, owner: None, is_owner_dropped: false, dropped: BTreeMap::new() }
    }

    /// Moves to the next frame. Returns false if it belongs to a group or queue that was dropped.
    pub(super) fn enter(&mut self, frame: &Frame) -> bool {
        self.current = droppable(frame);
        let owner = match frame {
            Frame::Group(head) => &head.name,
            Frame::Queue(head) => &head.name,
            _ => return !self.is_owner_dropped || self.current.is_none_or(|rows| rows.place == Place::Alone),
        };
        self.owner = Some(owner.clone());
        self.is_owner_dropped = false;
        true
    }

    /// The name of the rows of the current frame; none if they can never be dropped.
    pub(super) fn part(&self) -> Option<String> {
        let Droppable { name, place, .. } = self.current?;
        Some(match self.owner.as_ref().filter(|_| place != Place::Alone) {
            Some(owner) => format!("{name} {owner}"),
            None => name.to_owned(),
        })
    }

    /// Whether the rows of the current frame may be dropped.
    pub(super) fn may_drop(&self) -> bool {
        self.current.is_some_and(|rows| rows.needs <= self.tolerance)
    }

    /// Takes the result of adding a row of the current frame.
    pub(super) fn tolerate(&mut self, added: Checked) -> Checked {
        let Err(reason) = added else { return Ok(()) };
        let (rows, part) = self.current.zip(self.part()).filter(|_| self.may_drop()).ok_or(reason)?;
        self.is_owner_dropped |= rows.place == Place::Head;
        self.dropped.entry((part, reason)).or_insert((0, rows.needs)).0 += 1;
        Ok(())
    }

    /// Takes the result of adding a whole group.
    pub(super) fn tolerate_group(&mut self, added: Checked) -> Checked {
        if added.is_err() {
            self.current = Some(GROUP);
        }
        self.tolerate(added)
    }

    pub(super) fn finish(self) -> Vec<Dropped> {
        let mut all = Vec::new();
        for ((part, reason), (rows, needs)) in self.dropped {
            all.push(Dropped {
                part,
                reason: reason.to_owned(),
                rows,
                decides: needs == Tolerance::Progress,
            });
        }
        all
    }
}

/// Whether a frame belongs to the group before it.
pub(super) fn continues_group(frame: &Frame) -> bool {
    droppable(frame).is_some_and(|rows| rows.place == Place::InGroup)
}

fn droppable(frame: &Frame) -> Option<Droppable> {
    use Place::{Alone, Head, InGroup, InQueue};
    use Tolerance::{Informative, Progress};

    let (name, needs, place) = match frame {
        Frame::QueueErrors(_) => ("error texts of queue", Informative, InQueue),
        Frame::Usage(_)
        | Frame::TopicUsage(_)
        | Frame::TokenUsage(_)
        | Frame::InlineUsage(_)
        | Frame::UsageReporters(_) => ("usage", Informative, Alone),
        Frame::Owners(_) => ("owners of shares", Informative, Alone),
        Frame::Group(_) => return Some(GROUP),
        Frame::Member(_) | Frame::ClassicGroup(_) | Frame::ClassicMember(_) => {
            ("members of group", Progress, InGroup)
        }
        Frame::Offsets(_) => ("offsets of group", Progress, InGroup),
        Frame::PendingOffsets(_) => ("offsets in open transactions", Progress, Alone),
        Frame::Queue(_) => ("queue", Progress, Head),
        Frame::QueueMembers(_) => ("members of queue", Progress, InQueue),
        Frame::QueuePositions(_) | Frame::QueueBookmark(..) => ("positions of queue", Progress, InQueue),
        Frame::QueueRuns(_) | Frame::QueueStaleRuns(_) => ("unfinished messages of queue", Progress, InQueue),
        Frame::QueueKeptRuns(_) => ("dead messages of queue", Progress, InQueue),
        Frame::QueueSchedule(_) | Frame::QueueMoved(_) => ("scheduled messages of queue", Progress, InQueue),
        Frame::QueueEndings(_) | Frame::QueueBitmaps(_) => ("cancelled messages of queue", Progress, InQueue),
        Frame::QueueCopies(_) => ("ids of redriven jobs of queue", Progress, InQueue),
        Frame::QueueLetters(_) => ("count of dead letters of queue", Informative, InQueue),
        Frame::Marks(_) | Frame::PastMarks(_) => ("delivery times", Progress, Alone),
        Frame::AbandonedLetters(_) => ("counts of dead letters of former queues", Informative, Alone),
        Frame::Growth(_) => ("offsets at which topics got more partitions", Informative, Alone),
        Frame::Holes(_) => ("counts of aborted records", Progress, Alone),
        Frame::Producers(_) => ("producers", Progress, Alone),
        Frame::Keys(_) | Frame::OnceKeys(_) => ("idempotency keys", Progress, Alone),
        Frame::KafkaProducers(_) | Frame::KafkaBatches(_) => ("Kafka producers", Progress, Alone),
        Frame::Wakeups(_) => ("wake-ups", Progress, Alone),
        Frame::Jobs(_) | Frame::Seats(_) | Frame::Leases(_) => ("progress of maintenance", Progress, Alone),
        Frame::Compactions(_) => ("progress of key compaction", Progress, Alone),
        _ => return None,
    };
    Some(Droppable { name, needs, place })
}
