//! The topic of the audit log.

use carnax_core::topic::APPEND_DURABILITY;
use carnax_rpc::{AUDIT_TOPIC, AuditState, CreateTopic, audit_topic_id};

use crate::State;

/// Whether frontends write the audit log.
pub fn audit_state(state: &State) -> AuditState {
    let holder = state.topics.audit_name_holder();
    if holder.is_some_and(|id| id != audit_topic_id()) {
        AuditState::Unavailable
    } else if state.settings.typed.audit_enabled == 0 {
        AuditState::Off
    } else if holder.is_none() && state.tokens.after(None).next().is_none() {
        AuditState::Unused
    } else {
        AuditState::On
    }
}

/// The topic to create under [`audit_topic_id`]; none if it exists or auditing is off.
pub fn missing_audit_topic(state: &State) -> Option<CreateTopic> {
    let is_wanted = matches!(audit_state(state), AuditState::Unused | AuditState::On);
    let config = [(APPEND_DURABILITY, "quorum"), ("message.timestamp.type", "LogAppendTime")];
    (is_wanted && state.topics.audit_name_holder().is_none()).then(|| CreateTopic {
        name: AUDIT_TOPIC.parse().expect("the name is valid"),
        partitions: 1,
        config: config.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        token: None,
    })
}
