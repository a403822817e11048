//! Writes snapshots.

use std::io::{self, Write};
use std::ops::ControlFlow;

use carnax_core::checksum;
use carnax_core::id::TopicId;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;

use super::frame::{
    ClusterHead, End, Frame, Head, MAGIC, PartitionRow, ROWS_MAX, SessionRow, SliceRow, TopicHead, VERSION,
    slice_to_row,
};
use super::{
    backlog, classic_group, compact, erasure, group, inline, job, kafka, page, queue, registry, remembered,
    token, transaction, usage, wakeup,
};
use crate::State;
use crate::deliberate_bugs::Threshold;
use crate::feature_level::FeatureLevel;
use crate::group::Groups;
use crate::log::inline::InlineRate;
use crate::log::partition::Partition;
use crate::log::topic::Topic;
use crate::producer::kafka::KafkaProducers;
use crate::queue::Queues;
use crate::usage::Usage;

/// A frame is full when its rows have this weight; the last row may exceed the limit.
const FRAME_WEIGHT_MAX: u64 = 65_536;

/// Writes the state. The same state always gives the same bytes. Each frame is written in small parts and one of some
/// tens of KiB, so `to` should be buffered if small writes are expensive.
///
/// # Errors
/// Any error of `to`. A [view](State::view) is refused before anything is written.
pub fn write(state: &State, to: &mut impl Write) -> io::Result<()> {
    write_frames(state, to)
}

/// Not generic, so that the encoder is compiled once and not in each crate that calls it.
fn write_frames(state: &State, to: &mut dyn Write) -> io::Result<()> {
    let kafka_producers = state.kafka_producers.full().map_err(io::Error::other)?;
    to.write_all(&MAGIC)?;
    to.write_all(&VERSION.to_be_bytes())?;
    let mut frames = Frames { to, frames: 0, checksum: 0, content: Vec::new() };
    write_head(state, &mut frames)?;
    let State { sessions, topics, segments, .. } = state;
    if !state.settings.entries().is_empty() {
        frames.put(&Frame::Settings(state.settings.entries().clone()))?;
    }
    // One per frame, since the stored reply may be large.
    for (id, session) in sessions.iter() {
        let frontend = session.frontend.to_string();
        let row = SessionRow { id, frontend, last_seen: session.last_seen, last: session.last.clone() };
        frames.put(&Frame::Sessions(vec![row]))?;
    }
    frames.put_weighed(remembered::producer_rows(state), Frame::Producers)?;
    frames.put_weighed(remembered::key_rows(state), Frame::Keys)?;
    frames.put_rows(remembered::once_rows(state), Frame::OnceKeys)?;
    let live =
        segments.iter().map(|(number, s)| (number.0, s.id, s.incarnation, s.append_time, s.size, s.live));
    frames.put_rows(live, Frame::Segments)?;
    let dead = segments.dead().iter();
    let dead = dead.map(|((died_at, number), s)| (*died_at, number.0, s.id, s.incarnation, s.size, s.died));
    frames.put_rows(dead, Frame::Dead)?;
    let rewritten = segments.rewritten().iter().map(|(number, only)| (number.0, *only));
    frames.put_rows(rewritten, Frame::Rewritten)?;
    frames.put_rows(segments.recent().iter().copied(), Frame::Recent)?;
    let former = topics.former_order.iter().filter_map(|id| Some((*id, topics.former.get(id)?.clone())));
    frames.put_rows(former, Frame::Former)?;
    frames.put_rows(backlog::slice_rows(state), Frame::DiscardedSlices)?;
    frames.put_rows(state.backlog.topics.iter().cloned(), Frame::TopicChanges)?;
    frames
        .put_rows(state.backlog.once_scans.iter().map(|(topic, next)| (*topic, *next)), Frame::OnceScans)?;
    for (id, topic) in &topics.by_id {
        write_topic(*id, topic, &mut frames)?;
    }
    write_groups(&state.groups, &mut frames)?;
    // One per frame, since each has a cursor for every partition of its topic.
    for row in wakeup::rows(&state.wakeups) {
        frames.put(&Frame::Wakeups(vec![row]))?;
    }
    if let Some(row) = job::row(&state.jobs) {
        frames.put(&Frame::Jobs(row))?;
    }
    frames.put_rows(job::seat_rows(&state.jobs), Frame::Seats)?;
    frames.put_rows(job::lease_rows(&state.jobs), Frame::Leases)?;
    frames.put_rows(compact::rows(&state.compactions), Frame::Compactions)?;
    frames.put_rows(page::dead_rows(state), Frame::DeadPages)?;
    if segments.closed_before() > Timestamp::MIN {
        frames.put(&Frame::ClosedBefore(segments.closed_before()))?;
    }
    if topics.slice_ceiling > 0 {
        frames.put(&Frame::SliceCeiling(topics.slice_ceiling))?;
    }
    frames.put_rows(token::rows(&state.tokens), Frame::AccessTokens)?;
    frames.put_weighed(token::principal_rows(&state.tokens), Frame::Principals)?;
    write_usage(&state.usage, &mut frames)?;
    write_kafka_producers(kafka_producers, &mut frames)?;
    frames.put_weighed(inline::rows(state), Frame::Inline)?;
    if let Some(row) = inline::window_row(state) {
        frames.put(&Frame::InlineWindow(row))?;
    }
    if state.inline_rate != InlineRate::UNUSED {
        frames.put(&Frame::InlineRate(state.inline_rate))?;
    }
    write_transactions(state, &mut frames)?;
    write_queues(&state.groups.queues, &mut frames)?;
    frames.put_rows(state.tables.by_id.clone().into_iter(), Frame::Tables)?;
    frames.put_rows(super::mirror::rows(state), Frame::Mirrors)?;
    write_registry(state, &mut frames)?;
    frames.put_rows(erasure::rows(state), Frame::Erasure)?;
    erasure::key_rows(state).try_for_each(|row| frames.put(&Frame::Erasure(vec![row])))?;
    frames.put_rows(erasure::release_rows(state), Frame::Releases)?;
    frames.put_rows(state.tokens.configured.iter().cloned(), Frame::ConfiguredTokens)?;
    state.tokens.inherited.iter().try_for_each(|hash| frames.put(&Frame::InheritedToken(*hash)))?;
    if state.removes_in_steps() && state.transactions.idle_count() > 0 {
        frames.put(&Frame::IdleTransactionalIds(state.transactions.idle_count()))?;
    }
    frames.put_rows(state.shares.owners(), Frame::Owners)?;
    let end = End { frames: frames.frames, checksum: frames.checksum };
    frames.put(&Frame::End(end))
}

struct Frames<'a> {
    to: &'a mut dyn Write,
    frames: u64,
    checksum: u32,
    content: Vec<u8>,
}

fn write_head(state: &State, frames: &mut Frames<'_>) -> io::Result<()> {
    let cluster = state.cluster.as_ref().map(|cluster| ClusterHead {
        id: cluster.id,
        incarnation: cluster.incarnation,
        voters_wanted: cluster.voters_wanted,
        appends_open: cluster.appends_open,
        last_node: cluster.last_node,
        level: Some(cluster.level).filter(|level| *level > FeatureLevel::UNRECORDED),
        fence: Some(cluster.fence).filter(|fence| fence.number > 0),
    });
    frames.put(&Frame::Head(Head {
        applied: state.applied,
        log_time: state.log_time,
        cluster,
        last_session: state.sessions.last_id(),
        next_segment: state.segments.next_number().0,
    }))?;
    let nodes = state.cluster.iter().flat_map(|cluster| &cluster.nodes);
    frames.put_rows(nodes.map(|(id, node)| (*id, node.clone())), Frame::Nodes)
}

fn write_registry(state: &State, frames: &mut Frames<'_>) -> io::Result<()> {
    if let Some(head) = registry::head(state) {
        frames.put(&Frame::Registry(head))?;
    }
    frames.put_weighed(registry::schema_rows(state), Frame::Schemas)?;
    frames.put_rows(registry::subject_rows(state), Frame::Subjects)?;
    frames.put_rows(registry::version_rows(state), Frame::SchemaVersions)
}

/// Small partitions share frames; a partition with many slices continues in `slices` frames.
fn write_topic(id: TopicId, topic: &Topic, frames: &mut Frames<'_>) -> io::Result<()> {
    frames.put(&Frame::Topic(TopicHead {
        id,
        name: topic.name.clone(),
        created: topic.created,
        config: (*topic.config).clone(),
        partitions: topic.partition_count(),
        former_types: topic.former_types.iter().map(|(until, former)| (until.0, *former)).collect(),
        stray_appends: Some(topic.stray_appends).filter(|appends| *appends > 0),
        deletion: topic.deletion,
        closed_before: topic.closed_before,
        namesakes: topic.namesakes.clone(),
        interruption: topic.interruption.as_deref().cloned(),
    }))?;
    let mut rows = PartitionRows::default();
    for partition in &topic.partitions {
        rows.begin(partition, frames)?;
        let mut written = Ok(());
        partition.slices.visit_from(Offset::ZERO, &mut |slice| {
            written = rows.add(slice_to_row(slice), frames);
            if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        written?;
    }
    rows.flush(frames)?;
    let tokens = (0..).zip(&topic.partitions);
    let tokens = tokens.filter_map(|(index, partition)| Some((index, partition.fencing_token.clone()?)));
    frames.put_rows(tokens, Frame::Tokens)?;
    frames.put_rows(super::strays::rows(topic), Frame::Strays)?;
    frames.put_rows(super::strays::lost_rows(topic), Frame::LostStrays)?;
    frames.put_rows(page::rows(topic), Frame::Pages)
}

fn write_groups(groups: &Groups, frames: &mut Frames<'_>) -> io::Result<()> {
    if let Some(head) = group::head(groups) {
        frames.put(&Frame::Groups(head))?;
    }
    for (name, group) in &groups.by_name {
        frames.put(&Frame::Group(group::group_head(name, group)))?;
        // One per frame, since a member may have many partitions.
        for (id, member) in &group.members {
            frames.put(&Frame::Member(Box::new(group::member_to_row(group, id, member))))?;
        }
        if let Some(classic) = &group.classic {
            frames.put(&Frame::ClassicGroup(classic_group::to_row(classic)))?;
            // One per frame, since the metadata may be large.
            for (id, member) in &classic.members {
                frames.put(&Frame::ClassicMember(Box::new(classic_group::member_to_row(id, member))))?;
            }
        }
        frames.put_rows(group::offset_rows(group), Frame::Offsets)?;
    }
    Ok(())
}

fn write_usage(usage: &Usage, frames: &mut Frames<'_>) -> io::Result<()> {
    let Some(row) = usage::row(usage) else { return Ok(()) };
    frames.put(&Frame::Usage(row))?;
    for (period, is_last) in [(&usage.this, false), (&usage.last, true)] {
        frames.put_rows(usage::topic_rows(period, is_last), Frame::TopicUsage)?;
        frames.put_rows(usage::token_rows(period, is_last), Frame::TokenUsage)?;
        frames.put_rows(usage::inline_rows(period, is_last), Frame::InlineUsage)?;
    }
    frames.put_rows(usage::reporter_rows(usage), Frame::UsageReporters)
}

fn write_kafka_producers(producers: &KafkaProducers, frames: &mut Frames<'_>) -> io::Result<()> {
    if producers.last_id().0 > 0 {
        frames.put(&Frame::LastKafkaProducer(producers.last_id()))?;
    }
    if producers.last_id_at_deletion().0 > 0 {
        frames.put(&Frame::LastKafkaProducerAtDeletion(producers.last_id_at_deletion()))?;
    }
    if producers.last_id_at_rename.0 > 0 {
        frames.put(&Frame::LastKafkaProducerAtRename(producers.last_id_at_rename))?;
    }
    frames.put_rows(kafka::producer_rows(producers), Frame::KafkaProducers)?;
    frames.put_rows(kafka::batch_rows(producers), Frame::KafkaBatches)
}

fn write_transactions(state: &State, frames: &mut Frames<'_>) -> io::Result<()> {
    frames.put_rows(transaction::rows(state), Frame::Transactions)?;
    frames.put_rows(state.transactions.parts.all().cloned(), Frame::TransactionParts)?;
    frames.put_rows(transaction::range_rows(state), Frame::OpenRanges)?;
    frames.put_rows(transaction::offset_rows(state), Frame::PendingOffsets)?;
    frames.put_rows(transaction::waits_rows(state), Frame::TransactionWaits)?;
    match state.transactions.aborted_offsets {
        0 => Ok(()),
        offsets => frames.put(&Frame::AbortedOffsets(offsets)),
    }
}

fn write_queues(queues: &Queues, frames: &mut Frames<'_>) -> io::Result<()> {
    for (on, spans) in &queues.holes.0 {
        frames.put(&Frame::Holes((*on, spans.clone())))?;
    }
    for row in queues.abandoned_letters.0.clone() {
        frames.put(&Frame::AbandonedLetters(row))?;
    }
    for row in queues.grown_at.clone() {
        frames.put(&Frame::Growth(row))?;
    }
    queue::block_rows(&queues.marks.blocks).try_for_each(|rows| frames.put(&Frame::Marks(rows)))?;
    for (on, past) in &queues.marks.past {
        frames.put(&Frame::PastMarks((*on, past.clone())))?;
    }
    if queues.last_version > 0 {
        frames.put(&Frame::Queues(queues.last_version))?;
    }
    for (name, known) in &queues.by_name {
        frames.put(&Frame::Queue(Box::new(queue::head(name, known))))?;
        frames.put_rows(queue::member_rows(known), Frame::QueueMembers)?;
        frames.put_rows(queue::position_rows(known), Frame::QueuePositions)?;
        // Rows that stay in a deleted topic are checked against its bookmark.
        let (with_rows, with_copies): (Vec<_>, Vec<_>) =
            known.bookmarks.clone().into_iter().partition(|(_, bookmark)| bookmark.rows_stay);
        for (topic, bookmark) in with_rows {
            frames.put(&Frame::QueueBookmark(topic, bookmark))?;
        }
        for schedule in [&known.schedule, &known.inactive_schedule] {
            queue::block_rows(schedule).try_for_each(|rows| frames.put(&Frame::QueueSchedule(rows)))?;
        }
        frames.put_rows(known.sweep.stale.clone().into_iter(), Frame::QueueStaleRuns)?;
        frames.put_rows(queue::run_rows(&known.runs), Frame::QueueRuns)?;
        frames.put_rows(queue::run_rows(&known.kept), Frame::QueueKeptRuns)?;
        frames.put_rows(queue::error_rows(known), Frame::QueueErrors)?;
        frames.put_rows(known.endings.partitions(), Frame::QueueEndings)?;
        frames.put_rows(known.endings.bitmaps(), Frame::QueueBitmaps)?;
        frames.put_rows(known.moved.iter(), Frame::QueueMoved)?;
        frames.put_rows(known.copies.iter(), Frame::QueueCopies)?;
        for row in known.letters.0.clone() {
            frames.put(&Frame::QueueLetters(row))?;
        }
        for (topic, bookmark) in with_copies {
            frames.put(&Frame::QueueBookmark(topic, bookmark))?;
        }
    }
    Ok(())
}

/// The rows of the next frame.
#[derive(Default)]
struct PartitionRows {
    /// Complete partitions, except for the last one.
    partitions: Vec<PartitionRow>,
    /// Further slices of a partition that was written in an earlier frame. Then `partitions` is empty.
    more: Vec<SliceRow>,
    rows: usize,
}

impl PartitionRows {
    fn begin(&mut self, partition: &Partition, frames: &mut Frames<'_>) -> io::Result<()> {
        if !self.more.is_empty() || self.rows >= Threshold::FrameRows.of(ROWS_MAX) {
            self.flush(frames)?;
        }
        self.partitions.push((partition.log_start.0, partition.end.0, Vec::new()));
        self.rows += 1;
        Ok(())
    }

    fn add(&mut self, slice: SliceRow, frames: &mut Frames<'_>) -> io::Result<()> {
        if self.rows >= Threshold::FrameRows.of(ROWS_MAX) {
            self.flush(frames)?;
        }
        match self.partitions.last_mut() {
            Some((_, _, slices)) => slices.push(slice),
            None => self.more.push(slice),
        }
        self.rows += 1;
        Ok(())
    }

    fn flush(&mut self, frames: &mut Frames<'_>) -> io::Result<()> {
        self.rows = 0;
        if !self.partitions.is_empty() {
            frames.put(&Frame::Partitions(std::mem::take(&mut self.partitions)))?;
        }
        frames.put_rows(self.more.drain(..), Frame::Slices)
    }
}

impl Frames<'_> {
    fn put(&mut self, frame: &Frame) -> io::Result<()> {
        self.content.clear();
        rmp_serde::encode::write_named(&mut self.content, frame).map_err(io::Error::other)?;
        let length = u32::try_from(self.content.len()).map_err(io::Error::other)?;
        self.to.write_all(&length.to_be_bytes())?;
        self.to.write_all(&checksum::crc32c(&self.content).to_be_bytes())?;
        self.to.write_all(&self.content)?;
        self.checksum = checksum::append_crc32c(self.checksum, &self.content);
        self.frames += 1;
        Ok(())
    }

    /// Divides the rows of a table into frames; writes none for an empty table.
    fn put_rows<T>(
        &mut self,
        rows: impl Iterator<Item = T>,
        frame: impl Fn(Vec<T>) -> Frame,
    ) -> io::Result<()> {
        self.put_weighed(rows.map(|row| (0, row)), frame)
    }

    /// Same as [`put_rows`](Self::put_rows), with a weight per row, which is limited as well: the number of its slices, or
    /// its bytes.
    fn put_weighed<T>(
        &mut self,
        rows: impl Iterator<Item = (u64, T)>,
        frame: impl Fn(Vec<T>) -> Frame,
    ) -> io::Result<()> {
        let mut batch = Vec::new();
        let mut weight = 0_u64;
        for (row_weight, row) in rows {
            batch.push(row);
            weight = weight.saturating_add(row_weight);
            if batch.len() >= Threshold::FrameRows.of(ROWS_MAX) || weight >= FRAME_WEIGHT_MAX {
                self.put(&frame(std::mem::take(&mut batch)))?;
                weight = 0;
            }
        }
        if batch.is_empty() { Ok(()) } else { self.put(&frame(batch)) }
    }
}
