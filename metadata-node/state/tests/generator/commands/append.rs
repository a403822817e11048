//! Appends, with all that a unit can carry.

use std::num::NonZeroU32;
use std::time::Duration;

use carnax_core::id::{CommitNumber, KafkaProducerId, MessageId, TopicPartition};
use carnax_core::name::ProducerId;
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::temporary_producer::{Lifetime, epoch_at};
use carnax_core::time::Timestamp;
use carnax_metadata_state::invariant::{Job, Records};
use carnax_metadata_state::{Command, FeatureLevel, answer};
use carnax_rpc::mirror::{CopiedBatch, UnitCopy};
use carnax_rpc::schedule::{DeliveryTime, ScheduleBlock};
use carnax_rpc::{
    BatchLink, BatchStamp, CommitSegments, Condition, ConditionKind, DescribeProducer, GroupOffset,
    GroupOffsets, IdempotencyStamp, MessageRange, OnceKey, OpenKafkaProducer, OpenSession, Predecessor,
    ProducerPair, ProducerStamp, RaiseProducerEpoch, SegmentCommit, SequenceMode, UnitCommit, UnitSettlement,
    UnitSlice, UnitTransaction, audit_topic_id,
};

use super::{mirrors, queues, transactions};
use crate::draw::{Draw, parse};
use crate::identity::{job_at, source_of};
use crate::released_proposer::wrapped;
use crate::scenario::Feature;

const RECORD_BYTES: u64 = 5;

pub(crate) fn open_session(_: &Draw) -> Option<Command> {
    Some(Command::OpenSession(OpenSession { frontend: "f".to_owned() }))
}

pub(crate) fn open_kafka_producer(_: &Draw) -> Option<Command> {
    Some(Command::OpenKafkaProducer(OpenKafkaProducer {}))
}

pub(crate) fn raise_producer_epoch(draw: &Draw) -> Option<Command> {
    let from = draw.maybe(20, || draw.small(0..=1));
    Some(Command::RaiseProducerEpoch(RaiseProducerEpoch {
        producer: producer(draw),
        from,
        token: draw.token(),
    }))
}

pub(crate) fn commit(draw: &Draw) -> Option<Command> {
    let Some((session, next)) = draw.clients.session else { return open_session(draw) };
    let number = if draw.chance(2) { CommitNumber(next.0 - 1) } else { next };
    let segments = (0..draw.one_of(&[1, 1, 1, 2])).map(|_| segment(draw)).collect::<Option<_>>()?;
    Some(Command::CommitSegments(CommitSegments {
        incarnation: draw.incarnation(),
        session,
        number,
        segments,
    }))
}

pub(crate) fn commit_extended(draw: &Draw) -> Option<Command> {
    let command = wrapped(commit(draw)?);
    matches!(command, Command::CommitExtendedSegments(_)).then_some(command)
}

fn segment(draw: &Draw) -> Option<SegmentCommit> {
    let mut units = (0..draw.one_of(&[1, 1, 2])).map(|_| unit(draw)).collect::<Option<Vec<_>>>()?;
    let mut size = 0;
    for slice in units.iter_mut().flat_map(|unit| &mut unit.slices) {
        slice.bytes.start = size;
        size += slice.bytes.length;
    }
    let is_inline = answer::accepts_inline(draw.state) && draw.uses(Feature::Nodes, 60);
    let content = is_inline.then(|| vec![0_u8; size.try_into().unwrap()].into());
    Some(SegmentCommit { segment: draw.segment(), size, units, content })
}

fn unit(draw: &Draw) -> Option<UnitCommit> {
    if draw.level >= FeatureLevel::V0_6
        && draw.uses(Feature::Queues, 70)
        && let Some(unit) = copying_unit(draw)
    {
        return Some(unit);
    }
    let (on, records) = draw.partition()?;
    let audit = on.topic == audit_topic_id();
    let mut unit =
        UnitCommit { slices: vec![slice(draw, on)], audit, token: draw.token(), ..UnitCommit::default() };
    if draw.level >= FeatureLevel::V0_7 {
        unit.key_moduli.extend(draw.maybe(80, || carnax_rpc::keys::KeyModulus(draw.one_of(&[2, 3, 6]))));
    }
    if draw.level >= FeatureLevel::V0_5 && draw.uses(Feature::Queues, 30) {
        unit.slices[0].records = 1;
        unit.once = Some(once_key(draw));
        if draw.level >= FeatureLevel::V0_6 {
            unit.queue = draw.maybe(20, || draw.queue_name());
            unit.lost.extend(draw.maybe(20, || MessageId::new(on, draw.offset(records))));
        }
    }
    if draw.level >= FeatureLevel::V0_4 && draw.uses(Feature::Schedules, 45) {
        unit.scheduled.push((on, scheduled(draw, unit.slices[0].records)));
    }
    if unit.once.is_some() && draw.chance(90) {
        return Some(unit);
    }
    if draw.uses(Feature::Mirrors, 95) && add_copy(draw, &mut unit, on, records).is_some() {
        return Some(unit);
    }
    if draw.uses(Feature::Transactions, 45)
        && let Some(known) = transactions::known(draw)
    {
        let transaction = Some(UnitTransaction { id: known.id, adds: draw.chance(90) });
        return Some(UnitCommit {
            batch: Some(batch(draw, known.pair, on)),
            link: link(draw),
            transaction,
            ..unit
        });
    }
    if draw.uses(Feature::Producers, 70) {
        if draw.level >= FeatureLevel::V0_5 && draw.chance(30) {
            add_group_message(draw, &mut unit);
        } else {
            add_stamp(draw, &mut unit, on, records);
        }
    }
    if draw.level >= FeatureLevel::V0_5 && unit.idempotency.is_some() && draw.chance(50) {
        add_short_keys(draw, &mut unit);
    }
    if unit.batch.is_none() && draw.chance(20) {
        unit.slices
            .extend(draw.partition().filter(|(other, _)| on < *other).map(|(other, _)| slice(draw, other)));
    }
    if draw.uses(Feature::Groups, 10) {
        let offsets = vec![GroupOffset { on, from: None, to: draw.offset(records) }];
        unit.group = Some(GroupOffsets { group: draw.group(), member: None, offsets });
    }
    if let Some(leased) = draw.pick(&draw.clients.leases).filter(|_| draw.chance(15)) {
        let acknowledged = vec![(leased.id, draw.part(leased.range))];
        unit.settlement = Some(UnitSettlement { queue: leased.queue.clone(), acknowledged });
    }
    Some(unit)
}

/// The dead letters of leased dead messages, or the records that leased letters are sent back as.
pub(super) fn copying_unit(draw: &Draw) -> Option<UnitCommit> {
    let ids = |range: MessageRange| {
        (range.from.0..range.to.0).map(move |offset| MessageId::new(range.on, Offset(offset)))
    };
    let leased = draw.pick(draw.clients.leases.iter().filter(|leased| {
        let is_redrive = source_of(draw.ledger, &leased.queue).is_some();
        ids(leased.range).all(|id| {
            job_at(draw.ledger, &leased.queue, id) == Some(if is_redrive { Job::Running } else { Job::Dead })
        })
    }))?;
    let (on, originals): (_, Vec<_>) = match source_of(draw.ledger, &leased.queue) {
        Some(source) => {
            let on = *draw.pick(draw.ledger.queues[&source].partitions.keys())?;
            (on, ids(leased.range).map(|letter| draw.clients.letters.get(&letter).copied()).collect())
        }
        None => {
            let topic = queues::letter_topic(draw, leased.queue.clone())?;
            let partitions = draw
                .ledger
                .partitions
                .iter()
                .filter(|(_, records)| records.topic == topic && !records.is_deleted);
            (*draw.pick(partitions)?.0, ids(leased.range).map(Some).collect())
        }
    };
    let slices = vec![UnitSlice { records: originals.len().try_into().ok()?, ..slice(draw, on) }];
    let settlement =
        UnitSettlement { queue: leased.queue.clone(), acknowledged: vec![(leased.id, leased.range)] };
    Some(UnitCommit { slices, settlement: Some(settlement), originals, ..UnitCommit::default() })
}

fn once_key(draw: &Draw) -> OnceKey {
    let ends_with_job = draw.level >= FeatureLevel::V0_6 && draw.chance(25);
    let keep_millis = if ends_with_job { OnceKey::WHILE_PENDING } else { draw.one_of(&[1_000, 600_000]) };
    let ends_at_start = ends_with_job && draw.level >= FeatureLevel::V0_7 && draw.chance(50);
    let keep_millis = if ends_at_start { OnceKey::UNTIL_START } else { keep_millis };
    OnceKey::new(&draw.within(1..=8).to_string(), keep_millis)
}

fn slice(draw: &Draw, on: TopicPartition) -> UnitSlice {
    let records = draw.small(1..=4);
    let old = draw.now.saturating_sub(Duration::from_secs(3_600));
    let times = [draw.now, draw.now, draw.now, old, draw.later(&[60_000]), Timestamp::from_millis(-1)];
    let bytes = ByteRange { start: 0, length: u64::from(records) * RECORD_BYTES };
    UnitSlice { topic: on.topic, partition: on.partition, bytes, records, max_timestamp: draw.one_of(&times) }
}

fn scheduled(draw: &Draw, records: u32) -> ScheduleBlock {
    let first = draw.within(0..=u64::from(records) - 1);
    let offsets = (first..records.into()).filter(|offset| *offset == first || draw.chance(70));
    let time = |offset| DeliveryTime {
        time: draw.later(&[0, 500, 3_000, 20_000, 600_000]),
        offset: Offset(offset),
        key: draw.maybe(70, || offset % 2),
    };
    let mut block = ScheduleBlock::new(Offset::ZERO, offsets.map(time).collect(), RECORD_BYTES);
    if draw.chance(40) {
        block.keep_times(1);
    }
    block
}

fn producer(draw: &Draw) -> ProducerId {
    if draw.level >= FeatureLevel::V0_6 {
        return draw.name(&["p1", "p2", "p3", "p4", "carnax-temporary-2-a", "carnax-temporary-20-b"]);
    }
    draw.name(&["p1", "p2", "p3", "p4"])
}

fn batch(draw: &Draw, ProducerPair { producer, epoch }: ProducerPair, on: TopicPartition) -> BatchStamp {
    let next = draw.clients.sequences.get(&(producer, epoch, on)).filter(|_| draw.chance(92));
    BatchStamp { producer, epoch, sequence: next.copied().unwrap_or(0) }
}

/// There are two contents, so that they often match.
fn link(draw: &Draw) -> Option<BatchLink> {
    if draw.level < FeatureLevel::V0_7 || draw.chance(10) {
        return None;
    }
    let [content, other] = [(); 2].map(|()| if draw.chance(80) { NonZeroU32::MIN } else { NonZeroU32::MAX });
    let doubtful = if draw.chance(50) { Predecessor::Unknown } else { Predecessor::Named(other) };
    let predecessor = if draw.chance(75) { Predecessor::None } else { doubtful };
    Some(BatchLink { content, predecessor, sends_ahead: draw.chance(30) })
}

/// A message of an SQS FIFO queue, which has more groups than a small `producer.max` allows.
fn add_group_message(draw: &Draw, unit: &mut UnitCommit) {
    let producer = parse(&format!("arn:aws:sqs:eu:1:q.fifo/{}", draw.within(0..=23)));
    let (sequence, mode) = (draw.within(0..=5).into(), SequenceMode::Increasing);
    unit.producer = Some(ProducerStamp { producer, epoch: 0, sequence, mode, body_hash: [0; 16] });
    unit.token = draw.maybe(90, || parse(carnax_rpc::INGEST_TOKEN));
}

/// A deadline in the idempotency key, and perhaps a once key.
fn add_short_keys(draw: &Draw, unit: &mut UnitCommit) {
    let key = format!("carnax-until-{}-{}", draw.later(&[0, 500, 3_000, 600_000]), draw.within(0..=3));
    unit.idempotency.iter_mut().for_each(|stamp| stamp.key = parse(&key));
    if unit.scheduled.is_empty() {
        unit.slices[0].records = 1;
        unit.once = Some(once_key(draw));
    }
}

fn add_stamp(draw: &Draw, unit: &mut UnitCommit, on: TopicPartition, records: &Records) {
    let body_hash = [0; 16];
    match draw.within(0..=6) {
        0 | 1 => {
            let producer = producer(draw);
            let known =
                answer::describe_producer(draw.state, &DescribeProducer { producer: producer.clone() });
            let first =
                Lifetime::of(&producer).map_or(0, |_| epoch_at(draw.now).saturating_sub(draw.small(0..=2)));
            let (epoch, last) = known.map_or((first, None), |known| (known.epoch, known.last_sequence));
            let sequence = last.map_or(0, |last| last + draw.one_of(&[1, 1, 1, 1, 0, 2]));
            let mode = draw.one_of(&[SequenceMode::Contiguous, SequenceMode::Increasing]);
            unit.producer = Some(ProducerStamp { producer, epoch, sequence, mode, body_hash });
        }
        2 | 3 => {
            let (principal, key) = (draw.name(&["", "User:u"]), draw.name(&["k1", "k2", "k3", "k4"]));
            unit.idempotency = Some(IdempotencyStamp { principal, key, body_hash, arrived: Some(draw.now) });
        }
        4 | 5 => {
            let pair = |producer: &KafkaProducerId| ProducerPair { producer: *producer, epoch: 0 };
            unit.batch = draw.pick(&draw.clients.kafka_producers).map(|id| batch(draw, pair(id), on));
            unit.link = unit.batch.and_then(|_| link(draw));
        }
        _ => {
            let kinds =
                [ConditionKind::ExpectedNextOffset(records.end), ConditionKind::FencingToken(parse("x"))];
            unit.conditions.push(Condition { on, kind: draw.one_of(&kinds) });
        }
    }
}

/// Makes the unit a copy, if its topic follows a mirror.
fn add_copy(draw: &Draw, unit: &mut UnitCommit, on: TopicPartition, records: &Records) -> Option<()> {
    let mut mirrored = mirrors::mirrored_topics(draw).into_iter();
    let topic = mirrored.find(|topic| topic.id == on.topic && !topic.stored.phase.is_promoted())?;
    let count = unit.slices[0].records;
    let stamp =
        BatchStamp { producer: KafkaProducerId(7), epoch: 0, sequence: records.end.0.try_into().ok()? };
    let batches =
        Vec::from_iter(draw.maybe(40, || CopiedBatch { stamp, offset: records.end, records: count }));
    let source_end = Offset(records.end.0 + u64::from(count) + draw.within(0..=2));
    unit.conditions.push(Condition { on, kind: ConditionKind::ExpectedNextOffset(records.end) });
    let has_hole = draw.level >= FeatureLevel::V0_7 && unit.scheduled.is_empty() && draw.chance(30);
    let holes = Vec::from_iter(has_hole.then(|| (records.end, Offset(records.end.0 + draw.within(0..=2)))));
    let mirror = topic.stored.mirror;
    unit.copy = Some(Box::new(UnitCopy { mirror, epoch: Some(0), source_end, batches, holes }));
    Some(())
}
