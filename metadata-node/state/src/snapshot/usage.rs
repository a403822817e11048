//! Usage in a snapshot.

use carnax_core::access::TokenId;
use carnax_core::id::TopicId;
use carnax_core::time::Timestamp;
use carnax_core::usage::{Month, StoreRequests, Traffic};
use serde::{Deserialize, Serialize};

use super::check::{Checked, require};
use crate::State;
use crate::usage::{Period, Reporter, Usage};

#[derive(Serialize, Deserialize)]
pub(super) struct UsageRow {
    month: Month,
    this: PeriodRow,
    last: PeriodRow,
}

#[derive(Serialize, Deserialize)]
struct PeriodRow {
    requests: StoreRequests,
    traffic: Traffic,
}

/// Whether for the last month, topic, sum.
pub(super) type TopicRow = (bool, TopicId, Traffic);

/// Whether for the last month, token, sum.
pub(super) type TokenRow = (bool, TokenId, Traffic);

/// Whether for the last month, topic or none for the total, bytes.
pub(super) type InlineRow = (bool, Option<TopicId>, u64);

/// Reporter, number and log time of its last report.
pub(super) type ReporterRow = (u128, u64, Timestamp);

/// The totals; `None` if there is no usage.
pub(super) fn row(usage: &Usage) -> Option<UsageRow> {
    let totals = |period: &Period| PeriodRow { requests: period.requests, traffic: period.traffic };
    Some(UsageRow { month: usage.month?, this: totals(&usage.this), last: totals(&usage.last) })
}

pub(super) fn topic_rows(period: &Period, is_last: bool) -> impl Iterator<Item = TopicRow> {
    period.topics.iter().map(move |(topic, traffic)| (is_last, *topic, *traffic))
}

pub(super) fn token_rows(period: &Period, is_last: bool) -> impl Iterator<Item = TokenRow> {
    period.tokens.iter().map(move |(token, traffic)| (is_last, token.clone(), *traffic))
}

pub(super) fn inline_rows(period: &Period, is_last: bool) -> impl Iterator<Item = InlineRow> {
    let total = (period.inline_bytes > 0).then_some((is_last, None, period.inline_bytes));
    let topics = period.inline_topics.iter().map(move |(topic, bytes)| (is_last, Some(*topic), *bytes));
    total.into_iter().chain(topics)
}

pub(super) fn reporter_rows(usage: &Usage) -> impl Iterator<Item = ReporterRow> {
    usage.reporters().map(|(id, reporter)| (*id, reporter.number, reporter.at))
}

pub(super) fn add_totals(state: &mut State, row: &UsageRow) -> Checked {
    let usage = &mut state.usage;
    require(usage.month.is_none(), "usage twice")?;
    usage.month = Some(row.month);
    usage.this.requests = row.this.requests;
    usage.this.traffic = row.this.traffic;
    usage.last.requests = row.last.requests;
    usage.last.traffic = row.last.traffic;
    Ok(())
}

/// Requires that the topics and the totals were read before.
pub(super) fn add_topic(state: &mut State, (is_last, topic, traffic): TopicRow) -> Checked {
    let usage = &mut state.usage;
    require(usage.month.is_some() && state.topics.get(topic).is_some(), "usage of an unknown topic")?;
    let period = if is_last { &mut usage.last } else { &mut usage.this };
    require(period.topics.insert(topic, traffic).is_none(), "usage of a topic twice")
}

/// Requires that the access tokens and the totals were read before.
pub(super) fn add_token(state: &mut State, (is_last, token, traffic): TokenRow) -> Checked {
    let usage = &mut state.usage;
    require(usage.month.is_some() && state.tokens.has_account(&token), "usage of an unknown token")?;
    let period = if is_last { &mut usage.last } else { &mut usage.this };
    require(period.tokens.insert(token, traffic).is_none(), "usage of a token twice")
}

/// Requires that the topics and the totals were read before.
pub(super) fn add_inline(state: &mut State, (is_last, topic, bytes): InlineRow) -> Checked {
    let usage = &mut state.usage;
    require(usage.month.is_some(), "inline usage without a month")?;
    let period = if is_last { &mut usage.last } else { &mut usage.this };
    let Some(topic) = topic else {
        return require(std::mem::replace(&mut period.inline_bytes, bytes) == 0, "inline usage twice");
    };

    require(state.topics.get(topic).is_some(), "usage of an unknown topic")?;
    require(period.inline_topics.insert(topic, bytes).is_none(), "usage of a topic twice")
}

pub(super) fn add_reporter(state: &mut State, (id, number, at): ReporterRow) -> Checked {
    let has_month = state.usage.month.is_some();
    require(has_month && at <= state.log_time, "a usage report from the future")?;
    let restored = state.usage.restore_reporter(id, Reporter { number, at });
    require(restored, "usage reporters out of order, or too many")
}
