//! What frontends and workers remember of their replies. Some of it is outdated, as it would be in a real cluster.

use std::collections::BTreeMap;

use bytes::Bytes;
use carnax_core::id::{
    CommitNumber, KafkaProducerId, LogIndex, MessageId, PageId, SessionId, TableId, TopicPartition,
};
use carnax_core::name::{GroupName, MemberId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, FeatureLevel, Outcome, Reply, State, answer};
use carnax_rpc::schedule::UnreadBlock;
use carnax_rpc::{
    AppendedSlice, CommitSegments, JobKind, LeaseId, MessageRange, MessagesSettled, ReceiveMessages,
    SegmentOutcome, SegmentsCommitted, UnitOutcome,
};

/// Each list keeps only its newest rows.
const REMEMBERED_MAX: usize = 6;

#[derive(Debug, Default)]
pub(crate) struct Clients {
    /// With the number of the next commit.
    pub(crate) session: Option<(SessionId, CommitNumber)>,
    pub(crate) kafka_producers: Vec<KafkaProducerId>,
    /// The next sequence number of a producer and epoch.
    pub(crate) sequences: BTreeMap<(KafkaProducerId, i16, TopicPartition), i32>,
    pub(crate) delivery_times: BTreeMap<(TopicPartition, Offset), Timestamp>,
    pub(crate) leases: Vec<Leased>,
    /// The message that each dead letter names in its headers.
    pub(crate) letters: BTreeMap<MessageId, MessageId>,
    /// The ranges whose keys a queue has asked for.
    pub(crate) read_ahead: BTreeMap<GroupName, Vec<MessageRange>>,
    pub(crate) unread: Vec<(GroupName, UnreadBlock)>,
    pub(crate) jobs: Vec<(JobKind, LogIndex)>,
    pub(crate) tables: Vec<(TableId, String)>,
    /// The objects of manifest pages, also of those that were not committed.
    pub(crate) pages: BTreeMap<PageId, Bytes>,
}

#[derive(Debug, Clone)]
pub(crate) struct Leased {
    pub(crate) queue: GroupName,
    pub(crate) id: LeaseId,
    pub(crate) holder: Option<MemberId>,
    pub(crate) range: MessageRange,
}

impl Clients {
    /// `state` is the state after the entry.
    pub(crate) fn learn(&mut self, state: &State, command: &Command, outcome: &Outcome) {
        match (command, outcome) {
            (_, Ok(Reply::SessionOpened(opened))) => self.session = Some((opened.session, CommitNumber(1))),
            (_, Ok(Reply::SegmentsCommitted(committed) | Reply::SegmentsSettled { committed, .. })) => {
                self.learn_commit(commit_of(command).unwrap(), committed);
            }
            (Command::CommitSegments(_) | Command::CommitExtendedSegments(_), Err(_)) => self.session = None,
            (_, Ok(Reply::KafkaProducerOpened(opened))) => {
                remember(&mut self.kafka_producers, opened.producer)
            }
            (Command::ReceiveMessages(request), Ok(_)) => self.learn_receive(state, request),
            (Command::LeaseDeadLetters { queue, request }, Ok(_)) => {
                let letters = answer::dead_letters(state, queue, request.lease);
                for dead in letters.into_iter().flat_map(|letters| letters.ranges) {
                    let (id, range) = (request.lease, dead.messages.range);
                    remember(&mut self.leases, Leased { queue: queue.clone(), id, holder: None, range });
                }
            }
            (Command::ClaimMessages(request), Ok(Reply::MessagesClaimed(claimed)))
                if state.feature_level() >= Some(FeatureLevel::V0_6) =>
            {
                for &range in &claimed.ranges {
                    remember(
                        &mut self.leases,
                        Leased { queue: request.queue.clone(), id: request.lease, holder: None, range },
                    );
                }
            }
            (Command::SettleMessages(request), Ok(_)) => {
                let settled =
                    |leased: &Leased| request.settlements.iter().any(|one| one.range == leased.range);
                self.leases.retain(|leased| !settled(leased));
            }
            (_, Ok(Reply::JobTaken(taken))) => {
                taken.job.iter().for_each(|job| remember(&mut self.jobs, (job.task.kind(), job.lease)));
            }
            (Command::LeaseTable { table, worker, .. }, Ok(Reply::TableLeased(true))) => {
                remember(&mut self.tables, (*table, worker.clone()));
            }
            _ => {}
        }
    }

    fn learn_commit(&mut self, commit: &CommitSegments, committed: &SegmentsCommitted) {
        self.session = Some((commit.session, commit.number.next()));
        for (segment, outcome) in commit.segments.iter().zip(&committed.outcomes) {
            let SegmentOutcome::Decided(outcomes) = outcome else { continue };
            for (unit, outcome) in segment.units.iter().zip(outcomes) {
                let UnitOutcome::Accepted { slices, .. } = outcome else { continue };
                let originals = records_of(slices).zip(&unit.originals);
                self.letters.extend(originals.filter_map(|(record, original)| Some((record, (*original)?))));
                for slice in slices {
                    let on = TopicPartition { topic: slice.topic, partition: slice.partition };
                    if let Some(stamp) = unit.batch {
                        let next = stamp.sequence + slice.records.cast_signed();
                        self.sequences.insert((stamp.producer, stamp.epoch, on), next);
                    }
                    let blocks = unit.scheduled.iter().filter(|(of, _)| *of == on);
                    for known in blocks.flat_map(|(_, block)| block.known()) {
                        self.delivery_times
                            .insert((on, Offset(slice.base_offset.0 + known.offset.0)), known.time);
                    }
                }
            }
        }
    }

    fn learn_receive(&mut self, state: &State, request: &ReceiveMessages) {
        let ReceiveMessages { queue, lease, holder, .. } = request;
        let received = answer::received(state, request, MessagesSettled::default(), state.log_time());
        for range in received.leased.iter().map(|leased| leased.messages.range) {
            remember(
                &mut self.leases,
                Leased { queue: queue.clone(), id: *lease, holder: holder.clone(), range },
            );
        }
        self.read_ahead.insert(queue.clone(), received.read_ahead.iter().map(|ahead| ahead.range).collect());
        for block in received.unread {
            remember(&mut self.unread, (queue.clone(), block));
        }
    }
}

pub(crate) fn commit_of(command: &Command) -> Option<&CommitSegments> {
    match command {
        Command::CommitSegments(commit) => Some(commit),
        Command::CommitExtendedSegments(extended) => Some(&extended.commit),
        _ => None,
    }
}

pub(crate) fn records_of(slices: &[AppendedSlice]) -> impl Iterator<Item = MessageId> {
    slices.iter().flat_map(|slice| {
        let on = TopicPartition { topic: slice.topic, partition: slice.partition };
        (0..u64::from(slice.records))
            .map(move |index| MessageId::new(on, Offset(slice.base_offset.0 + index)))
    })
}

fn remember<T>(list: &mut Vec<T>, row: T) {
    if list.len() == REMEMBERED_MAX {
        list.remove(0);
    }
    list.push(row);
}
