//! Which frontends can serve clients. Pure: time is passed as an argument.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::limits;
use carnax_rpc::FrontendHealth;

/// The working frontends of one leadership.
#[derive(Debug, Default)]
pub(super) struct WorkingFrontends {
    /// The term with the time of its first report.
    leadership: Option<(u64, Duration)>,
    /// By process.
    working: BTreeMap<u64, Report>,
}

#[derive(Debug)]
struct Report {
    at: Duration,
    serves_kafka: bool,
}

impl WorkingFrontends {
    /// Records a report; returns whether another frontend can replace its sender. Beyond the limit of frontends, reports
    /// are only answered.
    pub(super) fn report(
        &mut self,
        term: u64,
        process: u64,
        health: &FrontendHealth,
        now: Duration,
    ) -> Option<bool> {
        let FrontendHealth { works, serves_kafka } = *health;
        let since = self.leadership.filter(|(known, _)| *known == term).map_or(now, |(_, since)| since);
        self.leadership = Some((term, since));
        let is_recent = |time: Duration| now.saturating_sub(time) < limits::ANNOUNCE_EXPIRY;
        self.working.retain(|other, report| *other != process && is_recent(report.at));
        let others_work = self.working.values().any(|other| other.serves_kafka || !serves_kafka);
        if works && self.working.len() < limits::FRONTENDS_MAX {
            self.working.insert(process, Report { at: now, serves_kafka });
        }
        (others_work || !is_recent(since)).then_some(others_work)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frontend_learns_whether_another_one_can_replace_it() {
        let mut frontends = WorkingFrontends::default();
        let mut report = |term, seconds, process, works| {
            // Only process 3 serves no Kafka clients.
            let report = FrontendHealth { works, serves_kafka: process != 3 };
            frontends.report(term, process, &report, Duration::from_secs(seconds))
        };
        assert_eq!(report(1, 100, 1, true), None, "others may not have reported yet");
        assert_eq!(report(1, 101, 2, true), Some(true));
        assert_eq!(report(1, 106, 1, false), Some(true));
        assert_eq!(report(1, 106, 2, true), Some(false), "it is the last one");
        assert_eq!(report(1, 107, 3, true), Some(true));
        assert_eq!(report(1, 112, 1, false), Some(false), "2 was silent for 6 s, and 3 has no Kafka port");
        assert_eq!(report(2, 120, 1, false), None, "a new leadership");
    }
}
