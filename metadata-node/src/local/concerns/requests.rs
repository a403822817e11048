//! Decides from the reports of frontends whether clients fail or stall.
//!
//! A second is *bad* for a feature if a request of any frontend has failed, was slow or is stalled in it. Bad seconds form a
//! *spell* while the gaps between them are short.
//!
//! Design: `docs/dev/design/outcomes.md`.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_rpc::concern::{Concern, Kind};
use carnax_rpc::outcome::{ERROR_CHARS_MAX, Feature, FrontendOutcomes, Outcomes, SPELL_GAP_MAX};

use super::frontends::shortened;
use super::watch::LISTED_MAX;

/// Older seconds are forgotten.
const WINDOW_SECONDS: u64 = 45;
/// A shorter spell is no concern, so that restarts and elections raise none.
const SPELL_SECONDS_MIN: u64 = 20;
/// A leader must have seen this much of a spell that began before its election. Requests that an election fails end sooner.
const SEEN_SECONDS_MIN: u64 = 5;
const BAD_SECONDS_MIN: usize = 3;
/// A busy cluster has a slow request now and then. Without failures, one in this many seconds with requests must be bad.
const BAD_SHARE_DIVISOR: usize = 3;

/// The reports of one leadership.
#[derive(Debug, Default)]
pub(crate) struct RecentRequests {
    term: u64,
    features: BTreeMap<Feature, Recent>,
}

#[derive(Debug, Default)]
struct Recent {
    /// The seconds of the monotonic clock that had requests, oldest first.
    seconds: VecDeque<(u64, Outcomes)>,
    /// The last bad second of each frontend.
    frontends: BTreeMap<String, u64>,
}

impl RecentRequests {
    /// Adds a report. Returns whether its frontend is named in a concern.
    pub(crate) fn note(&mut self, term: u64, report: &FrontendOutcomes, now: Duration) -> bool {
        if self.term != term {
            *self = Self { term, features: BTreeMap::new() };
        }

        let now = now.as_secs();
        let frontend = shortened(&report.frontend, limits::ADDRESS_BYTES_MAX);
        for (name, outcomes) in &report.features {
            if let Some(feature) = Feature::named(name) {
                self.features.entry(feature).or_default().add(&frontend, outcomes, now);
            }
        }

        self.features.values().any(|recent| {
            recent.frontends.get(&frontend).is_some_and(|bad| is_recent(*bad, now))
                && recent.spell(now).is_some()
        })
    }

    /// At most one for each feature.
    pub(crate) fn concerns(&self, term: u64, now: Duration) -> Vec<Concern> {
        let features = self.features.iter().filter(|_| self.term == term);
        features.filter_map(|(feature, recent)| recent.concern(*feature, now.as_secs())).collect()
    }
}

impl Recent {
    /// Beyond the limit of frontends, further ones are counted but not named.
    fn add(&mut self, frontend: &str, outcomes: &Outcomes, now: u64) {
        if self.seconds.back().is_none_or(|(last, _)| *last < now) {
            self.seconds.retain(|(second, _)| now - second < WINDOW_SECONDS);
            self.frontends.retain(|_, bad| is_recent(*bad, now));
            self.seconds.push_back((now, Outcomes::default()));
        }
        if let Some((_, sum)) = self.seconds.back_mut() {
            sum.add(outcomes);
        }

        if outcomes.is_bad() && self.frontends.len() < limits::FRONTENDS_MAX {
            self.frontends.insert(frontend.to_owned(), now);
        }
    }

    /// The first second of the current spell, if that is a concern.
    fn spell(&self, now: u64) -> Option<u64> {
        let mut first = now;
        let mut last = None;
        let mut bad = 0;
        let mut failed = 0;
        let mut reported_seconds = 0;
        for (second, outcomes) in self.seconds.iter().rev().filter(|(_, outcomes)| outcomes.is_bad()) {
            if !is_recent(*second, first) {
                break;
            }
            first = *second;
            last.get_or_insert(*second);
            bad += 1;
            failed += usize::from(outcomes.failed > 0);
            reported_seconds = reported_seconds.max(outcomes.spell_seconds.unwrap_or(0));
        }

        let last = last?;
        let seen_seconds = last - first;
        let is_long =
            seen_seconds >= SEEN_SECONDS_MIN && seen_seconds.max(reported_seconds) >= SPELL_SECONDS_MIN;

        let with_requests = self.seconds.iter().filter(|(second, _)| (first..=last).contains(second)).count();
        let is_frequent = bad >= BAD_SECONDS_MIN && bad * BAD_SHARE_DIVISOR >= with_requests;
        (is_long && (failed >= BAD_SECONDS_MIN || is_frequent)).then_some(first)
    }

    fn concern(&self, feature: Feature, now: u64) -> Option<Concern> {
        let first = self.spell(now)?;
        let spell =
            || self.seconds.iter().filter(|(second, _)| *second >= first).map(|(_, outcomes)| outcomes);
        let mut sum = Outcomes::default();
        spell().for_each(|outcomes| sum.add(outcomes));

        let Outcomes { total, failed, slow, last_error, .. } = sum;
        let mut problem = format!(
            "{} fail or stall at {}: in the last {} s, {failed} of {total} failed and {slow} were slow",
            noun(feature),
            self.named_frontends(now),
            now.saturating_sub(first),
        );
        if let Some(stalled) = spell().map(|outcomes| outcomes.stalled).max().filter(|stalled| *stalled > 0) {
            problem.push_str(&format!(", and up to {stalled} hung at once"));
        }

        let cause = last_error.map(|error| shortened(&error, ERROR_CHARS_MAX));
        let remedy = remedy(feature, cause.as_deref().unwrap_or_default());
        Some(Concern { cause, ..Concern::new(Kind::Requests, problem, remedy) })
    }

    fn named_frontends(&self, now: u64) -> String {
        let recent = self.frontends.iter().filter(|(_, bad)| is_recent(**bad, now));
        let names: Vec<&str> = recent.map(|(name, _)| name.as_str()).collect();
        let listed = names[..names.len().min(LISTED_MAX)].join(", ");
        match names.len() {
            1 => format!("frontend {listed}"),
            count if count <= LISTED_MAX => format!("frontends {listed}"),
            count => format!("frontends {listed} and {} more", count - LISTED_MAX),
        }
    }
}

fn is_recent(second: u64, now: u64) -> bool {
    now.saturating_sub(second) <= SPELL_GAP_MAX.as_secs()
}

fn noun(feature: Feature) -> &'static str {
    match feature {
        Feature::Append => "appends",
        Feature::Read => "reads",
        Feature::Groups => "requests of groups",
        Feature::Transactions => "requests of transactions",
        Feature::Queues => "requests of queues",
        Feature::Tables => "requests for tables",
        Feature::Schemas => "requests for schemas",
        Feature::Admin => "connections, logins or requests for topics",
    }
}

/// The error of a failed request begins with its code. The only faults with a status below 500 are limits.
fn remedy(feature: Feature, error: &str) -> &'static str {
    let word = error.split_once(':').map(|(word, _)| word);
    match ErrorCode::ALL.iter().find(|code| Some(code.as_str()) == word) {
        Some(ErrorCode::DamagedBatch) => {
            "find the missing or damaged objects with `carnax cluster verify`, and put them back"
        }
        Some(code) if code.status() < 500 && feature == Feature::Queues => {
            "finish or purge jobs, or raise queue.unfinished.max or queue.commands.per.second with `carnax cluster settings`"
        }
        Some(code) if code.status() < 500 => {
            "raise the full limit with `carnax cluster settings`, or add frontends if it is one of theirs"
        }
        _ if error.contains("object store") || word == Some(ErrorCode::ObjectStoreUnavailable.as_str()) => {
            "run `carnax doctor`, and check the policies of the bucket and its key, the load of the store, and the network"
        }
        _ => "run `carnax doctor`, and see the logs of these frontends",
    }
}
