//! Usage in the current and the previous month, summed over the reports of all processes.
//!
//! The totals include deleted topics and revoked tokens, whose usage is the difference between the total and the rows.
//! So there are never more rows than topics, tokens and logins.
//!
//! Design: `docs/dev/design/usage.md`.

use carnax_core::access::TokenId;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::usage::{Month, StoreRequests, Traffic};
use carnax_rpc::{ReportUsage, UnitSlice, UsageMonth, UsageReported};
use imbl::{OrdMap, OrdSet};

use crate::log::topic::Topics;
use crate::token::Tokens;

/// The usage in one month.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Period {
    pub(crate) requests: StoreRequests,
    /// The traffic of all topics, including deleted ones.
    pub(crate) traffic: Traffic,
    pub(crate) topics: OrdMap<TopicId, Traffic>,
    /// The traffic of each token, and of the account of each user.
    pub(crate) tokens: OrdMap<TokenId, Traffic>,
    /// The bytes that were appended inline, including those of deleted topics.
    pub(crate) inline_bytes: u64,
    pub(crate) inline_topics: OrdMap<TopicId, u64>,
}

/// The last report of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reporter {
    pub(crate) number: u64,
    /// Log time at which it was applied.
    pub(crate) at: Timestamp,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Usage {
    /// The month of the last report or inline segment; none before the first.
    pub(crate) month: Option<Month>,
    pub(crate) this: Period,
    pub(crate) last: Period,
    reporters: OrdMap<u128, Reporter>,
    /// The reporters in order of their last report, in which they are removed.
    by_time: OrdSet<(Timestamp, u128)>,
}

impl Period {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The traffic that is not in the rows of topics.
    pub(crate) fn of_deleted_topics(&self, topics: &Topics) -> Traffic {
        rest(
            self.traffic,
            self.topics.iter().filter(|(id, _)| topics.live(**id).is_some()).map(|(_, traffic)| traffic),
        )
    }

    /// The traffic that is not in the rows of tokens.
    pub(crate) fn of_other_tokens(&self, tokens: &Tokens) -> Traffic {
        rest(
            self.traffic,
            self.tokens.iter().filter(|(id, _)| tokens.contains(id)).map(|(_, traffic)| traffic),
        )
    }

    fn add(&mut self, report: &ReportUsage, topics: &Topics, tokens: &Tokens) {
        self.requests = self.requests.plus(report.requests);
        for (topic, traffic) in &report.topics {
            self.traffic = self.traffic.plus(*traffic);
            if topics.get(*topic).is_some() {
                let sum = self.topics.entry(*topic).or_default();
                *sum = sum.plus(*traffic);
            }
        }
        for (token, traffic) in &report.tokens {
            if tokens.has_account(token) {
                let sum = self.tokens.entry(token.clone()).or_default();
                *sum = sum.plus(*traffic);
            }
        }
    }
}

impl Usage {
    /// Adds a report, unless it was counted before.
    pub(crate) fn report(
        &mut self,
        report: &ReportUsage,
        now: Timestamp,
        topics: &Topics,
        tokens: &Tokens,
    ) -> Result<UsageReported, Problem> {
        let max = limits::USAGE_REPORT_ROWS_MAX;
        if report.topics.len() > max || report.tokens.len() > max {
            let detail = format_args!(
                "usage report too large: {} topics and {} tokens, limit {max} of each",
                report.topics.len(),
                report.tokens.len()
            );
            return Err(Problem::new(ErrorCode::InvalidValue, detail));
        }
        if self.reporters.get(&report.reporter).is_some_and(|known| report.number <= known.number) {
            return Ok(UsageReported { counted: false });
        }
        self.record_reporter(report.reporter, Reporter { number: report.number, at: now });
        self.begin_month(Month::of(now));
        self.this.add(report, topics, tokens);
        Ok(UsageReported { counted: true })
    }

    /// Adds the slices of an accepted unit in an inline segment. No frontend reports them, because `apply` sees them all.
    pub(crate) fn count_inline(&mut self, slices: &[UnitSlice], now: Timestamp) {
        self.begin_month(Month::of(now));
        for slice in slices {
            self.this.inline_bytes = self.this.inline_bytes.saturating_add(slice.bytes.length);
            let sum = self.this.inline_topics.entry(slice.topic).or_default();
            *sum = sum.saturating_add(slice.bytes.length);
        }
    }

    /// The usage in a month relative to `now`; none if there was no report.
    pub(crate) fn period(&self, month: UsageMonth, now: Timestamp) -> (Month, Option<&Period>) {
        let this = Month::of(now);
        let wanted = match month {
            UsageMonth::This => this,
            UsageMonth::Last => this.before(),
        };
        let period = match self.month {
            Some(known) if known == wanted => Some(&self.this),
            Some(known) if known.before() == wanted => Some(&self.last),
            _ => None,
        };
        (wanted, period)
    }

    pub(crate) fn topic_deleted(&mut self, topic: TopicId) {
        for period in [&mut self.this, &mut self.last] {
            period.topics.remove(&topic);
            period.inline_topics.remove(&topic);
        }
    }

    pub(crate) fn token_revoked(&mut self, token: &TokenId) {
        self.this.tokens.remove(token);
        self.last.tokens.remove(token);
    }

    /// The number of the last report of a process, if it is still stored.
    pub(crate) fn last_report(&self, reporter: u128) -> Option<u64> {
        self.reporters.get(&reporter).map(|reporter| reporter.number)
    }

    /// All reporters, in order of ids.
    pub(crate) fn reporters(&self) -> impl Iterator<Item = (&u128, &Reporter)> {
        self.reporters.iter()
    }

    /// Checks that both orders contain the same reporters.
    pub(crate) fn is_valid(&self) -> bool {
        let known =
            |(at, id): &(Timestamp, u128)| self.reporters.get(id).is_some_and(|known| known.at == *at);
        self.reporters.len() <= limits::USAGE_REPORTERS_MAX
            && self.reporters.len() == self.by_time.len()
            && self.by_time.iter().all(known)
    }

    /// Adds a reporter from a snapshot; returns false if it is out of order or above the limit.
    pub(crate) fn restore_reporter(&mut self, id: u128, reporter: Reporter) -> bool {
        let in_order = self.reporters.get_max().is_none_or(|(last, _)| *last < id);
        let is_accepted = in_order && self.reporters.len() < limits::USAGE_REPORTERS_MAX;
        if is_accepted {
            self.reporters.insert(id, reporter);
            self.by_time.insert((reporter.at, id));
        }
        is_accepted
    }

    /// Stores the last report of a process and removes the oldest reporters that have expired or exceed the limit.
    fn record_reporter(&mut self, id: u128, reporter: Reporter) {
        if let Some(before) = self.reporters.insert(id, reporter) {
            self.by_time.remove(&(before.at, id));
        }
        self.by_time.insert((reporter.at, id));
        while let Some((at, oldest)) = self.by_time.get_min().copied() {
            let is_expired = reporter.at.since(at) >= limits::USAGE_REPORTER_EXPIRY;
            if !is_expired && self.reporters.len() <= limits::USAGE_REPORTERS_MAX {
                return;
            }
            self.by_time.remove(&(at, oldest));
            self.reporters.remove(&oldest);
        }
    }

    /// Begins a new month if `month` is later than the last one. Log time never decreases.
    fn begin_month(&mut self, month: Month) {
        let known = self.month.replace(month);
        if known == Some(month) {
            return;
        }
        let ended = std::mem::take(&mut self.this);
        self.last = if known == Some(month.before()) { ended } else { Period::default() };
    }
}

fn rest<'a>(sum: Traffic, rows: impl Iterator<Item = &'a Traffic>) -> Traffic {
    rows.fold(sum, |rest, row| Traffic {
        records_in: rest.records_in.saturating_sub(row.records_in),
        bytes_in: rest.bytes_in.saturating_sub(row.bytes_in),
        records_out: rest.records_out.saturating_sub(row.records_out),
        bytes_out: rest.bytes_out.saturating_sub(row.bytes_out),
    })
}
