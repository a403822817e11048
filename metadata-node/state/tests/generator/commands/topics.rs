//! Topics and their wake-ups.

use carnax_core::id::TopicId;
use carnax_core::topic::{ConfigEntries, TopicName};
use carnax_metadata_state::{Command, answer};
use carnax_rpc::{
    AlterTopic, CheckedKeys, CreateTopic, DeleteTopic, DeleteWakeup, NoteCheckedKeys, PurgeTopic, PutWakeup,
    SetFencingToken, TokenNow, TrimPartition, UndeleteTopic, audit_topic_id,
};

use crate::draw::{Draw, TOPICS, parse};
use crate::released_proposer::wrapped;
use crate::scenario::Feature;

/// Name, level and values.
const COMMON: &[(&str, u32, &[&str])] = &[("retention.ms", 1, &["1000", "1000", "30000", "600000", "-1"])];
const RARE: &[(&str, u32, &[&str])] = &[
    ("cleanup.policy", 1, &["compact", "compact,delete", "compact,delete", "delete"]),
    ("message.timestamp.type", 1, &["LogAppendTime", "CreateTime"]),
    ("min.compaction.lag.ms", 1, &["0", "5000"]),
    ("retention.bytes", 1, &["30", "-1"]),
];
const PROTECTIONS: &[(&str, u32, &[&str])] = &[
    ("deletion.protection", 13, &["true", "false"]),
    ("read.only", 13, &["true", "false"]),
    ("key.placement.enforced", 16, &["true", "false"]),
];
const TABLES: &[(&str, u32, &[&str])] = &[("table.mode", 12, &["raw", "raw", "columns", "cdc", "off"])];

pub(crate) fn config(draw: &Draw) -> ConfigEntries {
    let mut entries =
        [draw.entries(65, COMMON), draw.entries(15, RARE), draw.entries(2, PROTECTIONS)].concat();
    if draw.uses(Feature::Tables, 60) {
        entries.extend(draw.entries(100, TABLES));
    }
    if draw.uses(Feature::Nodes, 80) {
        entries.push(("append.durability".to_owned(), "quorum".to_owned()));
    }
    entries.into_iter().collect()
}

/// A name that no topic has.
pub(crate) fn free_name(draw: &Draw) -> Option<TopicName> {
    draw.pick(TOPICS.into_iter().filter(|name| is_free(draw, name))).map(parse)
}

fn is_free(draw: &Draw, name: &str) -> bool {
    draw.ledger.partitions.values().all(|records| records.is_deleted || records.topic.as_str() != name)
}

pub(crate) fn topic_id(draw: &Draw) -> TopicId {
    TopicId::from_parts(draw.now, draw.number().into())
}

pub(crate) fn create(draw: &Draw) -> Option<Command> {
    if draw.uses(Feature::Access, 30)
        && let Some(request) = answer::missing_audit_topic(draw.state)
    {
        return Some(Command::CreateTopic { id: audit_topic_id(), request });
    }
    Some(create_named(draw, if draw.chance(5) { draw.topic_name() } else { free_name(draw)? }))
}

pub(crate) fn create_named(draw: &Draw, name: TopicName) -> Command {
    let partitions = draw.one_of(&[1, 1, 2]);
    let request = CreateTopic { name, partitions, config: config(draw), token: draw.token() };
    Command::CreateTopic { id: topic_id(draw), request }
}

pub(crate) fn alter(draw: &Draw) -> Option<Command> {
    let config = config(draw).into_iter().map(|(name, value)| (name, draw.maybe(85, || value))).collect();
    let partitions = draw.maybe(15, || draw.small(2..=3));
    Some(Command::AlterTopic(AlterTopic { topic: draw.topic()?, partitions, config }))
}

pub(crate) fn delete(draw: &Draw) -> Option<Command> {
    Some(Command::DeleteTopic(DeleteTopic { topic: draw.topic()? }))
}

fn deleted(draw: &Draw) -> Option<(TopicId, TopicName)> {
    let (on, records) = draw.pick(draw.ledger.partitions.iter().filter(|(_, records)| records.is_deleted))?;
    Some((on.topic, records.topic.clone()))
}

pub(crate) fn undelete(draw: &Draw) -> Option<Command> {
    let (id, name) = deleted(draw)?;
    let keeps_name = draw.chance(if is_free(draw, name.as_str()) { 90 } else { 5 });
    let new_name = if keeps_name { name.clone() } else { free_name(draw)? };
    Some(Command::UndeleteTopic(UndeleteTopic { id, name, new_name }))
}

pub(crate) fn purge(draw: &Draw) -> Option<Command> {
    deleted(draw).map(|(id, name)| Command::PurgeTopic(PurgeTopic { id, name }))
}

pub(crate) fn trim(draw: &Draw) -> Option<Command> {
    let (on, records) = draw.partition()?;
    let (topic, before) = (draw.topic_of(on), draw.offset(records));
    Some(Command::TrimPartition(TrimPartition { topic, partition: on.partition, before }))
}

pub(crate) fn note_checked_keys(draw: &Draw) -> Option<Command> {
    let (on, records) = draw.partition()?;
    let checked = CheckedKeys {
        partition: on.partition,
        from: draw.offset(records),
        until: draw.offset(records),
        ends_at_stray: draw.chance(50),
    };
    let partition_count = draw.one_of(&[2, 2, 3]);
    let note = NoteCheckedKeys { topic: on.topic, partition_count, partitions: vec![checked] };
    Some(Command::NoteCheckedKeys(note))
}

pub(crate) fn set_fencing_token(draw: &Draw) -> Option<Command> {
    let (on, _) = draw.partition()?;
    Some(Command::SetFencingToken(SetFencingToken {
        topic: draw.topic_of(on),
        partition: on.partition,
        token: draw.maybe(80, || draw.name(&["x", "y"])),
        from: draw.one_of(&[TokenNow::Any, TokenNow::Any, TokenNow::Nothing, TokenNow::Token(parse("x"))]),
    }))
}

fn wakeup(draw: &Draw) -> Option<PutWakeup> {
    let (name, queue) = (draw.name(&["w", "v"]), "https://queue.example/1".to_owned());
    Some(PutWakeup {
        topic: draw.topic()?,
        name,
        queue,
        window_ms: draw.small(0..=1),
        for_queue: None,
        token: None,
    })
}

pub(crate) fn put_wakeup(draw: &Draw) -> Option<Command> {
    let for_queue = draw.queue().filter(|_| draw.chance(30));
    Some(Command::PutWakeup(PutWakeup { for_queue, token: draw.token(), ..wakeup(draw)? }))
}

pub(crate) fn put_queue_wakeup(draw: &Draw) -> Option<Command> {
    let request = PutWakeup { for_queue: Some(draw.queue()?), ..wakeup(draw)? };
    Some(wrapped(Command::PutWakeup(request)))
}

pub(crate) fn delete_wakeup(draw: &Draw) -> Option<Command> {
    let (topic, name) = draw.pick(answer::wakeups(draw.state, None))?;
    let on = draw.ledger.partitions.keys().find(|on| on.topic == topic)?;
    Some(Command::DeleteWakeup(DeleteWakeup { topic: draw.topic_of(*on), name }))
}

pub(crate) fn confirm_announcement(draw: &Draw) -> Option<Command> {
    let (topic, wakeup) = draw.pick(answer::wakeups(draw.state, None))?;
    let announcement = answer::announcement(draw.state, topic, &wakeup)?;
    let ranges = announcement.events.iter().flat_map(|event| &event.partitions);
    let partitions = ranges.map(|range| (range.partition, range.to)).collect();
    Some(Command::ConfirmAnnouncement { topic, wakeup, version: announcement.version, partitions })
}
