//! The audit log: the attempt of a change is durable before the change begins.

use super::combined::is_kept;
use super::{Breach, Promise};
use crate::history::History;
use crate::history::combined::AuditRecord;

/// The outcomes that only changes have.
const ENDS: [&str; 3] = ["success", "failure", "unknown"];
/// The only change in a simulation that may proceed without a stored attempt.
const REPAIR: &str = "settings.alter";

pub(super) fn check(history: &History, breaches: &mut Vec<Breach>) {
    let Some(log) = &history.combined.audit_log else { return };
    let mut report = |evidence| breaches.push(Breach { promise: Promise::Audit, evidence });
    let has_failed = |attempt: &AuditRecord| {
        log.iter().any(|it| it.id == attempt.id && ["failure", "refused"].contains(&it.outcome.as_str()))
    };
    for change in history.combined.changes.iter().filter(|change| is_kept(history, &change.request)) {
        let is_its_attempt = |it: &&AuditRecord| {
            (it.action.as_str(), &it.resource, it.outcome.as_str())
                == (change.action, &change.resource, "attempt")
                && (change.request.start..=change.request.end).contains(&it.time)
        };
        if log.iter().filter(is_its_attempt).all(has_failed) {
            report(format!("{change:?} has no attempt, or only failed ones"));
        }
    }
    for (index, end) in log.iter().enumerate().filter(|(_, it)| ENDS.contains(&it.outcome.as_str())) {
        let earlier = || log[..index].iter().filter(|it| it.id == end.id);
        // A frontend may outlast the restore that has lost the attempt.
        let needs_attempt = end.action != REPAIR && history.restore.is_none();
        if needs_attempt && !earlier().any(|it| it.outcome == "attempt") {
            report(format!("{end:?} follows no attempt"));
        }
        if let Some(other) = earlier().find(|it| it.outcome != "attempt" && it.outcome != end.outcome) {
            report(format!("{end:?} contradicts {other:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::history::combined::Change;

    #[test]
    fn a_change_has_an_attempt_during_its_request_and_at_most_one_outcome() {
        let second = Duration::from_secs;
        let breaches = |time, outcomes: &[&str]| {
            let (action, resource) = ("topic.delete", "topic/a".to_owned());
            let record = |outcome: &&str| AuditRecord {
                time: second(time),
                id: "1".to_owned(),
                action: action.to_owned(),
                resource: resource.clone(),
                outcome: (*outcome).to_owned(),
            };
            let mut history = History::default();
            history.combined.audit_log = Some(outcomes.iter().map(record).collect());
            history.combined.changes.push(Change { action, resource, request: second(1)..second(3) });
            crate::checker::check(&history).len()
        };
        assert_eq!(breaches(2, &["attempt"]), 0);
        assert_eq!(breaches(2, &["attempt", "success", "success"]), 0);
        assert_eq!(breaches(4, &["attempt", "success"]), 1);
        assert_eq!(breaches(2, &["attempt", "failure"]), 1);
        assert_eq!(breaches(2, &["success", "attempt"]), 1);
        assert_eq!(breaches(2, &["attempt", "unknown", "success"]), 1);
    }
}
