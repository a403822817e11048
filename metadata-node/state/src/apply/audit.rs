//! Protects the topic of the audit log from every caller, including frontends that do not know of it.
//!
//! Design: `docs/dev/design/audit-log.md`.

use carnax_core::problem::{Problem, Reason};
use carnax_rpc::{AUDIT_TOPIC, AlterTopic, TopicRef, UnitCommit, audit_topic_id};

use crate::command::Command;
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::state::State;

/// The slices that the topic may have in a cluster at `slices.max`, so that the changes that make room are recorded.
const RESERVED_SLICES: u64 = 10_000;

impl State {
    /// Refuses a command that takes the name of the audit log, or changes more than its table.
    pub(super) fn protect_audit_log(&self, at: Moment, command: &Command) -> Result<(), Problem> {
        let holder = || self.topics.audit_name_holder();
        let is_log =
            |topic: &TopicRef| topic.name.as_str() == AUDIT_TOPIC && holder() == Some(audit_topic_id());
        let is_refused = match command {
            Command::CreateTopic { id, request } => {
                at.level >= FeatureLevel::AUDIT
                    && request.name.as_str() == AUDIT_TOPIC
                    && *id != audit_topic_id()
                    && holder().is_none_or(|holder| holder == audit_topic_id())
            }
            Command::AlterTopic(AlterTopic { topic, partitions, config }) => {
                is_log(topic)
                    && (partitions.is_some() || config.keys().any(|name| !name.starts_with("table.")))
            }
            Command::UndeleteTopic(request) => request.new_name.as_str() == AUDIT_TOPIC,
            Command::DeleteTopic(request) => is_log(&request.topic),
            Command::TrimPartition(request) => is_log(&request.topic),
            Command::EraseKeys(request) => is_log(&request.topic),
            _ => false,
        };
        if is_refused { Err(refusal()) } else { Ok(()) }
    }

    /// Whether a unit may exceed `slices.max`.
    pub(super) fn has_reserved_slices(&self, unit: &UnitCommit) -> bool {
        let partition = || self.topics.get(audit_topic_id())?.partitions.front();
        unit.audit && partition().is_some_and(|partition| partition.slices.summary().slices < RESERVED_SLICES)
    }

    /// Gives the topic the retention of the setting.
    pub(super) fn follow_audit_retention(&mut self, at: Moment) {
        let retention = self.settings.typed.audit_retention;
        let outdated =
            self.topics.get(audit_topic_id()).filter(|topic| topic.typed.retention != Some(retention));
        let Some(topic) = outdated else { return };
        let topic = TopicRef { name: topic.name.clone(), id: None };
        let retention = retention.as_millis().to_string();
        let request = AlterTopic {
            topic,
            partitions: None,
            config: [("retention.ms".to_owned(), Some(retention))].into(),
        };
        self.topics.alter(at, &request, &self.segments, None).expect("the setting is a valid retention");
    }
}

/// Refuses the records of clients, ingest rules, dead letters and mirrors.
pub(super) fn check_writer(unit: &UnitCommit) -> Result<(), Problem> {
    let id = audit_topic_id();
    if unit.slices.iter().all(|slice| (slice.topic == id) == unit.audit) { Ok(()) } else { Err(refusal()) }
}

fn refusal() -> Problem {
    Problem::because(Reason::AuditLogProtected).with(|facts| facts.topic = Some(AUDIT_TOPIC.to_owned()))
}
