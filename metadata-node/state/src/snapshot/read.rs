//! Reads snapshots and checks everything in them.

use std::io::{self, Read};
use std::sync::Arc;

use carnax_core::checksum;
use carnax_core::id::{NodeId, PartitionIndex, TopicId};
use carnax_core::limits;
use carnax_core::name::FencingToken;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;

use super::check::{Checked, require};
use super::error::{FRAME_TOO_LONG, FRAMES_MISSING, ReadError, TRAILING_BYTES};
use super::frame::{
    DeadRow, FRAME_BYTES_MAX, Frame, Head, MAGIC, PartitionRow, SegmentRow, SessionRow, SliceRow, TopicHead,
    VERSION, slice_from_row,
};
use super::group::GroupsReader;
use super::remembered::{add_key, add_once_key, add_producer};
use super::salvage::{Dropped, Salvage, Tolerance, continues_group};
use super::{
    backlog, compact, erasure, inline, job, kafka, mirror, page, queue, registry, table, token, transaction,
    usage, wakeup,
};
use crate::State;
use crate::cluster::node::{Cluster, Node};
use crate::cluster::session::Session;
use crate::cluster::settings::Settings;
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::feature_level::FeatureLevel;
use crate::log::partition::Partition;
use crate::log::segment::{DeadSegment, Segment, SegmentNumber};
use crate::log::topic::{Config, FORMER_MAX, Topic};
use crate::producer::http::Producers;
use crate::producer::idempotency::IdempotencyKeys;

/// Limits of a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum length of the snapshot.
    pub bytes_max: u64,
}

/// Reads a snapshot to the end of the source, and refuses any inconsistent row. `from` should be buffered if small reads are expensive.
///
/// Besides the state, it allocates memory for one frame, and never much more than the source really contains.
///
/// # Errors
/// Any [`ReadError`].
pub fn read(from: &mut impl Read, limits: Limits) -> Result<State, ReadError> {
    read_frames(from, limits, Tolerance::Strict).map(|(state, _)| state)
}

/// As [`read`], but drops the inconsistent rows that `tolerance` allows, and returns them. Servers read snapshots this way.
///
/// # Errors
/// Any [`ReadError`].
pub fn salvage(
    from: &mut impl Read,
    limits: Limits,
    tolerance: Tolerance,
) -> Result<(State, Vec<Dropped>), ReadError> {
    read_frames(from, limits, tolerance)
}

/// Not generic, so that the decoder is compiled once and not in each crate that calls it.
fn read_frames(
    from: &mut dyn Read,
    limits: Limits,
    tolerance: Tolerance,
) -> Result<(State, Vec<Dropped>), ReadError> {
    let mut start = [0; 12];
    from.read_exact(&mut start)?;
    let (magic, version) = start.split_at(MAGIC.len());
    if magic != MAGIC {
        return Err(ReadError::NotASnapshot);
    }
    let version = version.iter().fold(0_u32, |sum, byte| (sum << 8) | u32::from(*byte));
    if version != VERSION {
        return Err(ReadError::UnknownVersion { version });
    }
    let mut frames =
        Frames { from, left: limits.bytes_max, limits, number: 0, checksum: 0, content: Vec::new() };
    let Frame::Head(head) = frames.next()? else {
        return Err(frames.contradiction("no head"));
    };
    let salvage = Salvage::new(tolerance);
    let mut reader =
        StateReader { state: begin(&head), topic: None, groups: GroupsReader::default(), salvage };
    loop {
        let number = frames.number;
        let checksum = frames.checksum;
        match frames.next()? {
            Frame::End(end) => {
                if end.frames != number || end.checksum != checksum {
                    return Err(frames.contradiction(FRAMES_MISSING));
                }
                reader.end_topic().map_err(|what| frames.contradiction(what))?;
                reader.end_group().map_err(|what| frames.contradiction_in(reader.salvage.part(), what))?;
                queue::end(&mut reader.state).map_err(|what| frames.contradiction(what))?;
                registry::end(&reader.state).map_err(|what| frames.contradiction(what))?;
                if frames.from.read(&mut [0])? != 0 {
                    return Err(frames.contradiction(TRAILING_BYTES));
                }
                if deliberate_bugs::makes(DeliberateBug::ForgetDuplicates) {
                    reader.state.producers = Producers::default();
                    reader.state.keys = IdempotencyKeys::default();
                }
                transaction::end(&mut reader.state);
                reader.state.count_shares(None);
                let dropped = reader.salvage.finish();
                if dropped.iter().any(|rows| rows.decides) {
                    reader.state.groups.queues.doubt_endings();
                }
                return Ok((reader.state, dropped));
            }
            frame => reader
                .add_or_drop(frame)
                .map_err(|what| frames.contradiction_in(reader.salvage.part(), what))?,
        }
    }
}

struct Frames<'a> {
    from: &'a mut dyn Read,
    /// Remaining bytes up to the limit.
    left: u64,
    limits: Limits,
    /// Number of the next frame.
    number: u64,
    /// CRC32C of the contents of all frames so far.
    checksum: u32,
    content: Vec<u8>,
}

impl Frames<'_> {
    fn next(&mut self) -> Result<Frame, ReadError> {
        let mut header = [0; 8];
        self.from.read_exact(&mut header)?;
        let [l0, l1, l2, l3, checksum @ ..] = header;
        let length = u32::from_be_bytes([l0, l1, l2, l3]);
        let too_large = ReadError::TooLarge { limit: self.limits.bytes_max };
        self.left = self.left.checked_sub(u64::from(length) + 8).ok_or(too_large)?;
        let frame = self.number;
        if length > FRAME_BYTES_MAX {
            return Err(self.contradiction(FRAME_TOO_LONG));
        }
        self.content.clear();
        // The buffer grows with the bytes that arrive, regardless of the stated length.
        let arrived = Read::take(&mut *self.from, u64::from(length)).read_to_end(&mut self.content)?;
        if arrived as u64 != u64::from(length) {
            return Err(ReadError::Io(io::ErrorKind::UnexpectedEof.into()));
        }
        if checksum::crc32c(&self.content) != u32::from_be_bytes(checksum) {
            return Err(ReadError::Checksum { frame });
        }
        self.checksum = checksum::append_crc32c(self.checksum, &self.content);
        self.number += 1;
        carnax_msgpack::decode(&self.content).map_err(|source| ReadError::Content { frame, source })
    }

    fn contradiction(&self, what: &'static str) -> ReadError {
        self.contradiction_in(None, what)
    }

    fn contradiction_in(&self, part: Option<String>, what: &'static str) -> ReadError {
        ReadError::Contradiction { frame: self.number.saturating_sub(1), what, part }
    }
}

/// Builds the state from the frames after the head.
struct StateReader {
    state: State,
    /// The topic whose partitions are being read, with their expected number.
    topic: Option<(TopicId, Topic, u32)>,
    groups: GroupsReader,
    salvage: Salvage,
}

fn begin(head: &Head) -> State {
    let mut state = State { applied: head.applied, log_time: head.log_time, ..State::default() };
    state.cluster = head.cluster.as_ref().map(|cluster| Cluster {
        id: cluster.id,
        incarnation: cluster.incarnation,
        level: cluster.level.unwrap_or(FeatureLevel::UNRECORDED),
        voters_wanted: cluster.voters_wanted,
        appends_open: cluster.appends_open,
        nodes: imbl::OrdMap::new(),
        last_node: cluster.last_node,
        fence: cluster.fence.unwrap_or_default(),
    });
    state.sessions.restore_last_id(head.last_session);
    state.segments.restore_next(head.next_segment);
    state
}

impl StateReader {
    fn add_or_drop(&mut self, frame: Frame) -> Checked {
        // The faults of the previous group or topic must not count as those of this frame.
        if !continues_group(&frame) {
            self.end_group()?;
        }
        if !self.salvage.enter(&frame) {
            return Ok(());
        }
        if self.salvage.may_drop() {
            self.end_topic()?;
        }
        let added = self.add(frame);
        self.salvage.tolerate(added)
    }

    fn end_group(&mut self) -> Checked {
        let added = self.groups.end(&mut self.state);
        self.salvage.tolerate_group(added)
    }

    #[expect(clippy::too_many_lines, reason = "an exhaustive match of the frames")]
    fn add(&mut self, frame: Frame) -> Checked {
        let is_overlooked = deliberate_bugs::makes(DeliberateBug::ReadMarksEarly)
            && matches!(frame, Frame::Jobs(_) | Frame::Marks(_));
        // Any later frame may be the first that refers to the last topic.
        if !is_overlooked && !frame.continues_topic() {
            self.end_topic()?;
        }
        match frame {
            Frame::Head(_) | Frame::End(_) => Err("a second head"),
            Frame::Nodes(nodes) => self.add_nodes(nodes),
            Frame::Settings(entries) => {
                self.state.settings = Settings::read(&entries).map_err(|_| "invalid settings")?;
                Ok(())
            }
            Frame::Sessions(sessions) => {
                sessions.into_iter().try_for_each(|session| self.add_session(session))
            }
            Frame::Producers(rows) => self.add_rows(rows, add_producer),
            Frame::Keys(rows) => self.add_rows(rows, add_key),
            Frame::OnceKeys(rows) => self.add_rows(rows, add_once_key),
            Frame::Segments(segments) => segments.into_iter().try_for_each(|row| self.add_segment(row)),
            Frame::Dead(segments) => {
                segments.into_iter().for_each(|row| self.add_dead(row));
                Ok(())
            }
            Frame::Recent(ids) => {
                ids.into_iter().for_each(|id| self.state.segments.restore_recent(id));
                Ok(())
            }
            Frame::Groups(head) => self.groups.begin(&mut self.state, &head),
            Frame::Group(head) => self.groups.begin_group(&mut self.state, head),
            Frame::Member(row) => self.groups.add_member(&self.state, *row),
            Frame::ClassicGroup(row) => self.groups.add_classic(row),
            Frame::ClassicMember(row) => self.groups.add_classic_member(&self.state, *row),
            Frame::Offsets(rows) => rows
                .into_iter()
                .try_for_each(|row| self.salvage.tolerate(self.groups.add_offset(&self.state, row))),
            Frame::Wakeups(rows) => self.add_rows(rows, wakeup::add),
            Frame::Jobs(row) => job::read(&mut self.state, row),
            Frame::Seats(rows) => self.add_rows(rows, job::read_seat),
            Frame::Leases(rows) => {
                self.add_rows(rows, |state, (kind, row)| job::read_lease(state, kind, row))
            }
            Frame::Compactions(rows) => self.add_rows(rows, compact::add),
            Frame::Rewritten(rows) => rows.into_iter().try_for_each(|(number, only)| {
                let added = self.state.segments.restore_rewritten(SegmentNumber(number), only);
                require(added, "a rewritten segment twice or with an unassigned number")
            }),
            Frame::ClosedBefore(time) => self.close_before(time),
            Frame::SliceCeiling(ceiling) => {
                self.state.topics.slice_ceiling = ceiling;
                Ok(())
            }
            Frame::AccessTokens(rows) => self.add_rows(rows, token::add),
            Frame::Principals(rows) => self.add_rows(rows, token::add_principal),
            Frame::ConfiguredTokens(rows) => self.add_rows(rows, token::add_configured),
            Frame::InheritedToken(hash) => token::set_inherited(&mut self.state, hash),
            Frame::Usage(row) => usage::add_totals(&mut self.state, &row),
            Frame::TopicUsage(rows) => self.add_rows(rows, usage::add_topic),
            Frame::TokenUsage(rows) => self.add_rows(rows, usage::add_token),
            Frame::InlineUsage(rows) => self.add_rows(rows, usage::add_inline),
            Frame::UsageReporters(rows) => self.add_rows(rows, usage::add_reporter),
            Frame::LastKafkaProducer(id) => {
                self.state.kafka_producers.restore_last_id(id);
                Ok(())
            }
            Frame::LastKafkaProducerAtDeletion(id) => kafka::add_last_id_at_deletion(&mut self.state, id),
            Frame::LastKafkaProducerAtRename(id) => kafka::add_last_id_at_rename(&mut self.state, id),
            Frame::KafkaProducers(rows) => self.add_rows(rows, kafka::add_producer),
            Frame::KafkaBatches(rows) => self.add_rows(rows, kafka::add_batches),
            Frame::Inline(rows) => self.add_rows(rows, inline::add),
            Frame::InlineWindow(row) => inline::add_window(&mut self.state, &row),
            Frame::InlineRate(rate) => inline::add_rate(&mut self.state, rate),
            Frame::Transactions(rows) => self.add_rows(rows, transaction::add),
            Frame::TransactionParts(rows) => self.add_rows(rows, transaction::add_part),
            Frame::OpenRanges(rows) => self.add_rows(rows, transaction::add_range),
            Frame::PendingOffsets(rows) => self.add_rows(rows, transaction::add_offset),
            Frame::TransactionWaits(rows) => self.add_rows(rows, transaction::add_waits),
            Frame::AbortedOffsets(offsets) => {
                self.state.transactions.aborted_offsets = offsets;
                Ok(())
            }
            Frame::Queues(last_version) => {
                self.state.groups.queues.last_version = last_version;
                Ok(())
            }
            Frame::Queue(head) => queue::add(&mut self.state, *head),
            Frame::QueueMembers(rows) => self.add_rows(rows, queue::add_member),
            Frame::QueuePositions(rows) => self.add_rows(rows, queue::add_position),
            Frame::QueueRuns(rows) => self.add_rows(rows, queue::add_run),
            Frame::QueueStaleRuns(rows) => self.add_rows(rows, queue::add_stale),
            Frame::QueueKeptRuns(rows) => self.add_rows(rows, queue::add_kept),
            Frame::QueueErrors(rows) => self.add_rows(rows, queue::add_error),
            Frame::QueueBookmark(topic, bookmark) => queue::add_bookmark(&mut self.state, topic, bookmark),
            Frame::Marks(rows) => self.add_rows(rows, queue::add_marks),
            Frame::PastMarks(row) => queue::add_past_marks(&mut self.state, row),
            Frame::QueueSchedule(rows) => self.add_rows(rows, queue::add_scheduled),
            Frame::QueueEndings(rows) => self.add_rows(rows, queue::add_endings),
            Frame::QueueBitmaps(rows) => self.add_rows(rows, queue::add_bitmap),
            Frame::QueueMoved(rows) => self.add_rows(rows, queue::add_moved),
            Frame::QueueCopies(rows) => self.add_rows(rows, queue::add_copy),
            Frame::QueueLetters(row) => queue::add_letters(&mut self.state, row),
            Frame::AbandonedLetters(row) => queue::add_abandoned_letters(&mut self.state, row),
            Frame::Growth(row) => queue::add_growth(&mut self.state, row),
            Frame::Holes(row) => queue::add_holes(&mut self.state, row),
            Frame::Tables(rows) => self.add_rows(rows, table::add),
            Frame::Mirrors(rows) => self.add_rows(rows, mirror::add),
            Frame::Registry(head) => registry::set_head(&mut self.state, head),
            Frame::Schemas(rows) => self.add_rows(rows, registry::add_schema),
            Frame::Subjects(rows) => self.add_rows(rows, registry::add_subject),
            Frame::SchemaVersions(rows) => self.add_rows(rows, registry::add_version),
            Frame::Erasure(rows) => self.add_rows(rows, erasure::add),
            Frame::Releases(rows) => self.add_rows(rows, erasure::add_release),
            Frame::DiscardedSlices(rows) => self.add_rows(rows, backlog::add_slice),
            Frame::TopicChanges(rows) => {
                self.state.backlog.topics.extend(rows);
                Ok(())
            }
            Frame::OnceScans(rows) => {
                self.state.backlog.once_scans.extend(rows);
                Ok(())
            }
            Frame::IdleTransactionalIds(count) => {
                require(self.state.transactions.restore_idle(count), "too many idle transactional ids")
            }
            Frame::Owners(rows) => self.add_rows(rows, token::add_owner),
            Frame::Former(former) => self.add_former(former),
            Frame::Topic(head) => self.begin_topic(head),
            Frame::Partitions(rows) => rows.into_iter().try_for_each(|row| self.add_partition(row)),
            Frame::Slices(rows) => {
                let (_, topic, _) = self.topic.as_mut().ok_or("slices before a topic")?;
                let partition = topic.partitions.back_mut().ok_or("slices before a partition")?;
                self.state.topics.slice_count += rows.len() as u64;
                add_slices(Arc::make_mut(partition), rows)
            }
            Frame::Tokens(rows) => self.add_tokens(rows),
            Frame::LostStrays(rows) => {
                super::strays::read_lost(self.topic.as_mut().map(|(_, topic, _)| topic), rows)
            }
            Frame::Strays(rows) => super::strays::read(self.topic.as_mut().map(|(_, topic, _)| topic), rows),
            Frame::Pages(rows) => {
                let (_, topic, _) = self.topic.as_mut().ok_or("pages before a topic")?;
                self.state.topics.page_count += rows.len() as u64;
                page::read(topic, rows)
            }
            Frame::DeadPages(rows) => page::read_dead(&mut self.state, rows),
        }
    }

    fn add_rows<R>(&mut self, rows: Vec<R>, add: fn(&mut State, R) -> Checked) -> Checked {
        rows.into_iter().try_for_each(|row| self.salvage.tolerate(add(&mut self.state, row)))
    }

    fn close_before(&mut self, time: Timestamp) -> Checked {
        require(time <= self.state.log_time, "a deadline in the future")?;
        self.state.segments.close_before(time);
        Ok(())
    }

    fn add_former(&mut self, former: Vec<(TopicId, TopicName)>) -> Checked {
        former.into_iter().try_for_each(|(id, name)| {
            require(self.state.topics.former.len() < FORMER_MAX, "too many former topics")?;
            require(!self.state.topics.former.contains_key(&id), "a former topic twice")?;
            self.state.topics.remember(id, name);
            Ok(())
        })
    }

    fn add_nodes(&mut self, nodes: Vec<(NodeId, Node)>) -> Checked {
        let cluster = self.state.cluster.as_mut().ok_or("nodes without a cluster")?;
        for (id, node) in nodes {
            require(id <= cluster.last_node, "a node id that was not assigned")?;
            cluster.nodes.insert(id, node);
        }
        require(cluster.nodes.len() <= limits::NODES_MAX, "too many nodes")
    }

    fn add_session(&mut self, row: SessionRow) -> Checked {
        let SessionRow { id, frontend, last_seen, last } = row;
        let sessions = &mut self.state.sessions;
        require(sessions.len() < limits::SESSIONS_MAX, "too many sessions")?;
        require(id <= sessions.last_id(), "a session id that was not assigned")?;
        require(sessions.iter().next_back().is_none_or(|(last, _)| last < id), "sessions out of order")?;
        sessions.restore(id, Session { frontend: frontend.into(), last_seen, last });
        Ok(())
    }

    fn add_segment(&mut self, row: SegmentRow) -> Checked {
        let (number, id, incarnation, append_time, size, live) = row;
        let segment = Segment { id, incarnation, append_time, size, live };
        let added = self.state.segments.restore_live(SegmentNumber(number), segment);
        require(added, "segments out of order or without slices")
    }

    fn add_dead(&mut self, row: DeadRow) {
        let (died_at, number, id, incarnation, size, died) = row;
        let dead = DeadSegment { id, incarnation, size, died };
        self.state.segments.restore_dead(died_at, SegmentNumber(number), dead);
    }

    fn begin_topic(&mut self, head: TopicHead) -> Checked {
        require(!self.groups.begun(), "a topic after groups")?;
        let TopicHead {
            id, name, created, config, partitions, former_types, deletion, closed_before, ..
        } = head;
        let config =
            Config::read(&config, FeatureLevel::CURRENT).map_err(|_| "an invalid topic configuration")?;
        let topics = &self.state.topics;
        require(topics.by_id.len() < limits::TOPICS_MAX, "too many topics")?;
        require(topics.by_id.get_max().is_none_or(|(last, _)| *last < id), "topics out of order")?;
        require(deletion.is_some() || !topics.by_name.contains_key(&name), "a topic name twice")?;
        require((1..=limits::TOPIC_PARTITIONS_MAX).contains(&partitions), "too many partitions in a topic")?;
        let ordered = former_types.is_sorted_by(|a, b| a.0 < b.0);
        require(ordered && former_types.len() <= limits::TIMESTAMP_TYPES_MAX, "former types out of order")?;
        let former_types =
            former_types.into_iter().map(|(until, former)| (SegmentNumber(until), former)).collect();
        let topic = Topic {
            name,
            created,
            config: Arc::new(config.entries),
            typed: config.typed,
            former_types,
            stray_appends: head.stray_appends.unwrap_or(0),
            deletion,
            closed_before,
            namesakes: head.namesakes,
            interruption: head.interruption.map(Arc::new),
            partitions: imbl::Vector::new(),
        };
        self.topic = Some((id, topic, partitions));
        Ok(())
    }

    fn add_partition(&mut self, row: PartitionRow) -> Checked {
        let (log_start, end, slices) = row;
        let (_, topic, wanted) = self.topic.as_mut().ok_or("partitions before a topic")?;
        require(topic.partition_count() < *wanted, "more partitions than the topic has")?;
        let log_start = Offset(log_start);
        let end = Offset(end);
        require(log_start <= end && end <= Offset::MAX, "bounds out of order")?;
        let mut partition = Partition { log_start, end, ..Partition::default() };
        self.state.topics.slice_count += slices.len() as u64;
        add_slices(&mut partition, slices)?;
        topic.partitions.push_back(Arc::new(partition));
        Ok(())
    }

    fn add_tokens(&mut self, rows: Vec<(u32, FencingToken)>) -> Checked {
        let (_, topic, _) = self.topic.as_mut().ok_or("fencing tokens before a topic")?;
        for (partition, token) in rows {
            let known = topic.partition_mut(PartitionIndex(partition));
            let known = known.ok_or("a fencing token before its partition")?;
            require(known.fencing_token.replace(token).is_none(), "a fencing token twice")?;
        }
        Ok(())
    }

    fn end_topic(&mut self) -> Checked {
        let Some((id, topic, partitions)) = self.topic.take() else { return Ok(()) };
        require(topic.partition_count() == partitions, "fewer partitions than the topic has")?;
        self.state.topics.insert(id, topic);
        let in_bounds = self.state.topics.partition_count <= limits::PARTITIONS_MAX as u64;
        require(in_bounds, "too many partitions")
    }
}

fn add_slices(partition: &mut Partition, rows: Vec<SliceRow>) -> Checked {
    for row in rows {
        let slice = slice_from_row(row);
        let in_order = partition.slices.last().is_none_or(|last| last.end() <= slice.base);
        let in_bounds = slice.records > 0 && slice.end() <= partition.end;
        require(in_order && in_bounds, "slices out of order or above the high watermark")?;
        partition.slices.push(slice);
    }
    Ok(())
}
