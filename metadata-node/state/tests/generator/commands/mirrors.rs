//! Mirrors.

use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, FeatureLevel, answer};
use carnax_rpc::ChangeMirror;
use carnax_rpc::mirror::{
    DescribeMirroredGroup, Fence, GroupChange, ListMirroredTopics, MirrorChange, MirrorId, MirrorOptions,
    Place, Position, Stop, TopicChange, TopicStatus,
};

use super::{access, topics};
use crate::draw::{Draw, parse};

pub(crate) fn mirrored_topics(draw: &Draw) -> Vec<TopicStatus> {
    let list = |mirror| answer::list_mirrored_topics(draw.state, &ListMirroredTopics { mirror, after: None });
    answer::mirrors(draw.state).iter().flat_map(|mirror| list(mirror.id).topics).collect()
}

pub(crate) fn change(draw: &Draw) -> Option<Command> {
    let mirror = draw.pick(answer::mirrors(draw.state)).map(|mirror| mirror.id);
    let change = match (mirror, draw.within(0..=39)) {
        (None, _) | (_, 0) => MirrorChange::Put(draw.name(&["m", "m", "n"]), options(draw)),
        (Some(id), 1) => MirrorChange::Pause(id),
        (Some(id), 2 | 3) => MirrorChange::Resume(id),
        (Some(id), 4) => draw.one_of(&[MirrorChange::Close(id), MirrorChange::Delete(id)]),
        (Some(id), 5) => MirrorChange::Acls(id, access::acls(draw)),
        (Some(id), 6..=12) => group(draw, id),
        (Some(id), 13..=20) => MirrorChange::Topics(id, vec![add(draw)?]),
        (Some(_), _) => {
            let topic = draw.pick(mirrored_topics(draw))?;
            MirrorChange::Topics(topic.stored.mirror, vec![(topic.id, follow(draw, &topic)?)])
        }
    };
    Some(Command::ChangeMirror(ChangeMirror { change }))
}

fn options(draw: &Draw) -> MirrorOptions {
    MirrorOptions {
        topics: vec![parse("*")],
        exclude: Vec::new(),
        groups: draw.some_of(50, ["g", "r"].map(str::to_owned)),
        forward: draw.chance(30),
        schemas: draw.chance(30),
        acls: draw.chance(30),
        bytes_per_second: None,
        workers: 1,
    }
}

fn add(draw: &Draw) -> Option<(TopicId, TopicChange)> {
    let ends = Vec::from_iter((0..draw.within(1..=2)).map(|_| Offset(draw.within(0..=4))));
    let has_starts = draw.level >= FeatureLevel::V0_5 && draw.chance(70);
    let starts = ends.iter().filter(|_| has_starts).map(|end| Offset(draw.within(0..=end.0))).collect();
    let (name, source_id, config) = (topics::free_name(draw)?, topics::topic_id(draw), topics::config(draw));
    Some((topics::topic_id(draw), TopicChange::Add { name, source_id, config, ends, origin: None, starts }))
}

fn follow(draw: &Draw, topic: &TopicStatus) -> Option<TopicChange> {
    let (since, ends) = (topic.stored.since, topic.partitions.iter().map(|partition| partition.end));
    let (partition, end) = draw.pick((0..).map(PartitionIndex).zip(ends.clone()))?;
    let complete_at = draw.maybe(50, || draw.now);
    Some(match draw.within(0..=13) {
        0 => TopicChange::Configure { partitions: draw.small(1..=3), config: topics::config(draw) },
        1..=3 => {
            let bounds = ends.map(|end| (Offset(draw.within(0..=end.0)), Offset(end.0 + 2))).collect();
            TopicChange::Observe { bounds, complete_at, direct_write_at: draw.maybe(10, || draw.now) }
        }
        4 | 5 => TopicChange::Skip { partition, from: end, to: Offset(end.0 + draw.within(1..=2)) },
        6 => TopicChange::Stop { partition, at: end, stop: draw.one_of(&[Stop::Truncated, Stop::Replaced]) },
        7 => TopicChange::Retry { skip_deleted: draw.chance(70) },
        8 | 9 => TopicChange::Drain { needs_fence: draw.chance(50) },
        10 => TopicChange::Fence { since, fence: draw.one_of(&[Fence::Pending, Fence::Final(draw.now)]) },
        11 => TopicChange::GiveUp { since, failure: "timeout".to_owned() },
        12 => TopicChange::Promote { since, ends: ends.collect() },
        _ => TopicChange::Force { margin: draw.small(0..=3), complete_at },
    })
}

fn group(draw: &Draw, mirror: MirrorId) -> MirrorChange {
    let is_queue = draw.chance(50);
    let group = if is_queue { draw.queue_name() } else { draw.group() };
    let known =
        answer::describe_mirrored_group(draw.state, &DescribeMirroredGroup { mirror, group: group.clone() });
    let position = |topic: TopicStatus| {
        let on = TopicPartition { topic: topic.id, partition: PartitionIndex(0) };
        Some(Position { on, offset: draw.offset(draw.ledger.partitions.get(&on)?), metadata: String::new() })
    };
    let change = match draw.pick(mirrored_topics(draw)).and_then(position).filter(|_| draw.chance(60)) {
        Some(position) => GroupChange::Copy { is_queue, positions: vec![position] },
        None if draw.level >= FeatureLevel::V0_5 && draw.chance(30) => {
            GroupChange::Take { source_total: draw.within(0..=9) }
        }
        None => GroupChange::Move(draw.one_of(&[Place::Here, Place::Source, Place::Returning])),
    };
    MirrorChange::Group(mirror, group, known.stored.revision, change)
}
