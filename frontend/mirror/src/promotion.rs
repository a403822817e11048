//! Drives planned promotions. The topics that drain at the same time are promoted or given up together.
//!
//! Design: `docs/dev/design/mirrors.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_rpc::mirror::{DRAIN_MAX, Fence, Phase, TopicChange, TopicStatus};
use tokio::time::{sleep, timeout};

use super::fence::{self, Means};
use super::part::{Part, shortened};
use super::source::{Bound, Source};
use super::topics::{is_replaced, offsets};
use super::{Changes, applications};

/// A request that a broker has authorized before the fence is assumed to arrive within this time.
const STANDSTILL: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The ends of the partitions, by the name of their topic.
type Ends = BTreeMap<String, Vec<Offset>>;

pub(super) async fn drive(part: &Part) {
    loop {
        let revision = part.mirror().revision;
        let failure = step(part).await.err();
        part.report("promotion", failure.as_ref().map(|problem| problem.detail.clone()));
        match failure {
            None => part.revised(revision).await,
            Some(_) => part.pause(revision, Duration::from_secs(1)).await,
        }
    }
}

async fn step(part: &Part) -> Result<(), Problem> {
    let (mirrors, mirror) = (&part.mirrors, part.id.mirror);
    let topics = mirrors.topics(mirror).await?;
    let draining =
        Vec::from_iter(topics.iter().filter(|topic| matches!(topic.stored.phase, Phase::Draining { .. })));
    if let Err(failure) = drain(part, &draining).await.map_err(shortened) {
        tracing::warn!(mirror = part.mirror().name, failure, "promotion given up");
        let changes = Changes::of(draining, |topic| TopicChange::GiveUp {
            since: topic.stored.since,
            failure: failure.clone(),
        });
        mirrors.change_topics(mirror, changes).await?;
    }
    let mut given_up = mirrors.topics(mirror).await?;
    given_up.retain(|topic| topic.stored.phase == Phase::Following && topic.stored.fence == Fence::Pending);
    if !given_up.is_empty() {
        let source = part.source().await?;
        let gates = fence::inspect(&source, &Vec::from_iter(&given_up)).await?;
        match fence::set(part, &source, &gates, false).await {
            // The permission was missing, so the fence was never set.
            Err(problem) if !problem.code.retryable() && gates.iter().all(|gate| !gate.is_closed) => {}
            result => result?,
        }
        let changes = Changes::of(&given_up, |topic| TopicChange::Fence {
            since: topic.stored.since,
            fence: Fence::None,
        });
        mirrors.change_topics(mirror, changes).await?;
    }
    Ok(())
}

/// Repeats the attempt until it succeeds, cannot succeed, or the time is up. The error says why.
async fn drain(part: &Part, topics: &[&TopicStatus]) -> Result<(), String> {
    let Some(since) = topics.iter().map(|topic| topic.stored.since).min() else { return Ok(()) };
    let mut obstacle = "the source or the worker was too slow; try fewer topics at once".to_owned();
    let attempts = async {
        loop {
            match Box::pin(attempt(part, topics)).await {
                Err(problem) if problem.code.retryable() => obstacle = problem.detail,
                result => return result.map_err(|problem| problem.detail),
            }
            sleep(RETRY_INTERVAL).await;
        }
    };
    let result = timeout(DRAIN_MAX.saturating_sub(part.now().since(since)), attempts).await;
    result.unwrap_or_else(|_| Err(format!("not drained after {} s: {obstacle}", DRAIN_MAX.as_secs())))
}

async fn attempt(part: &Part, topics: &[&TopicStatus]) -> Result<(), Problem> {
    if part.mirror().is_paused {
        return Err(impossible("the mirror was paused".to_owned()));
    }

    // The fence comes first, so that the ends below are final. It is optional if the operator has declared
    // the writers stopped.
    let source = part.source().await?;
    let needs_fence = topics.iter().any(|topic| topic.stored.phase == Phase::Draining { needs_fence: true });
    match set_fences(part, &source, topics, needs_fence).await {
        Err(problem) if !needs_fence && !problem.code.retryable() => {
            tracing::info!(%problem, "promoting without a fence at the source");
        }
        result => result?,
    }

    // The topics are draining, so every forwarded write that was acknowledged is below these ends. A direct
    // write may have been authorized just before the fence, or come from a super user. The source cannot tell
    // us about either, so the ends must stand still for a while.
    let ends = final_ends(&source, topics).await?;
    sleep(STANDSTILL).await;
    let again = final_ends(&source, topics).await?;
    if let Some(name) = ends.keys().find(|name| ends.get(*name) != again.get(*name)) {
        return Err(not_yet(format!(
            "topic {name} still gets records at the source; a fence does not stop super users"
        )));
    }

    // Positions must never be ahead of their records, so the copy is completed first.
    copied(part, &ends).await?;
    Box::pin(applications::finish(part, &source, topics)).await?;

    // This worker may have been paused since it read the ends. The state machine therefore checks that the
    // copy has exactly these ends, and that the phase is still the one that began at `since`. After an
    // attempt was given up, forwarding resumed, and its ends prove nothing.
    let changes = Changes::of(topics.iter().copied(), |topic| TopicChange::Promote {
        since: topic.stored.since,
        ends: ends.get(topic.stored.name.as_str()).cloned().unwrap_or_default(),
    });
    part.mirrors.change_topics(part.id.mirror, changes).await?;
    tracing::info!(mirror = part.mirror().name, topics = topics.len(), "topics promoted");
    Ok(())
}

async fn set_fences(
    part: &Part,
    source: &Source,
    topics: &[&TopicStatus],
    needs_fence: bool,
) -> Result<(), Problem> {
    let gates = fence::inspect(source, topics).await?;
    let mut open = Vec::new();
    for gate in &gates {
        match gate.means {
            Means::None(reason) if needs_fence => {
                let name = &gate.topic.stored.name;
                return Err(impossible(format!(
                    "topic {name} cannot be fenced: {reason}; stop its writers at the source, and add --writers-stopped"
                )));
            }
            // The fence of an earlier attempt may have been lifted a moment ago. That of an operator is never lifted.
            Means::Entry | Means::Acl if !gate.is_closed || gate.topic.stored.fence == Fence::Pending => {
                open.push(*gate)
            }
            _ => {}
        }
    }
    let changes = Changes::of(open.iter().map(|gate| gate.topic), |topic| TopicChange::Fence {
        since: topic.stored.since,
        fence: Fence::Pending,
    });
    part.mirrors.change_topics(part.id.mirror, changes).await?;
    fence::set(part, source, &open, true).await?;
    if fence::is_everywhere(source, &gates).await? {
        Ok(())
    } else {
        Err(not_yet("a broker lacks the fence".to_owned()))
    }
}

/// The ends at the source, if no transaction is open there.
async fn final_ends(source: &Source, topics: &[&TopicStatus]) -> Result<Ends, Problem> {
    let known = BTreeMap::from_iter(topics.iter().map(|topic| (topic.stored.name.to_string(), *topic)));
    let found = source.metadata(Some(&Vec::from_iter(known.keys().cloned()))).await?.topics;
    let stable = offsets(source, &found, Bound::Stable).await;
    let last = offsets(source, &found, Bound::End).await;
    let mut ends = Ends::new();
    for ((topic, stable), last) in found.into_iter().zip(stable).zip(last) {
        let (name, last) = (&topic.name, last?);
        if known.get(name).is_none_or(|known| is_replaced(known, &topic)) {
            return Err(impossible(format!("topic {name} was replaced at the source")));
        }
        if stable? != last {
            return Err(not_yet(format!(
                "topic {name} has an open transaction or new records at the source"
            )));
        }
        ends.insert(topic.name, last);
    }
    Ok(ends)
}

/// The current status of the topics, if they are copied up to these ends.
async fn copied(part: &Part, ends: &Ends) -> Result<Vec<TopicStatus>, Problem> {
    let mut topics = part.mirrors.topics(part.id.mirror).await?;
    topics.retain(|topic| ends.contains_key(topic.stored.name.as_str()) && !topic.stored.phase.is_promoted());
    for topic in &topics {
        let name = topic.stored.name.as_str();
        if let Some((partition, _)) = topic.stops().next() {
            return Err(impossible(format!("partition {name}/{partition} is stopped")));
        }
        if !topic.partitions.iter().map(|partition| &partition.end).eq(&ends[name]) {
            return Err(not_yet(format!("the copy of topic {name} is behind the source")));
        }
    }
    Ok(topics)
}

fn not_yet(reason: String) -> Problem {
    Problem::new(ErrorCode::Unavailable, reason)
}

fn impossible(reason: String) -> Problem {
    Problem::new(ErrorCode::Conflict, reason)
}
