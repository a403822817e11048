//! Offset commits that carry no order of their own: all of Kafka clients, and those over HTTP without `number` or `from`.
//!
//! A client gives up a commit that takes too long, and sends newer ones through another frontend. The abandoned one may
//! still be on its way to the metadata leader. So each commit is conditional on the offsets that it replaces, and these
//! were learned while the client was still waiting. Callers drop the future when the client closes its connection.
//!
//! Design: `docs/dev/design/offset-commits.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_frontend_base::deliberate_bugs::DeliberateBug;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_rpc::{CommitOffsets, CommittedNow, FetchOffsets, OffsetCommit, OffsetsCommitted};

use crate::Services;

/// A commit that has waited longer moves no offset back: if the network was cut, the client may have closed its
/// connection unnoticed.
const REWIND_DELAY_MAX: Duration = Duration::from_secs(2);
/// Attempts while other clients commit the same partitions.
const ATTEMPTS_MAX: usize = 10;
/// Offsets per query. With metadata of maximum length, a page has 1 MiB.
const PAGE_OFFSETS: u32 = 256;

/// The committed offset of each partition, or that it has none.
pub type KnownOffsets = BTreeMap<TopicPartition, Option<Offset>>;

/// The request of which a commit is part.
#[derive(Debug)]
pub struct Request<F> {
    /// When it arrived, by the monotonic clock.
    pub arrived: Duration,
    /// Whether its connection is certainly open.
    pub is_connected: F,
    /// Whether its client may be repeating a commit that is older than one which it has sent since.
    pub may_be_outdated: bool,
}

/// Commits offsets. `known` are those that the same client has committed before; they save a query. A commit that repeats
/// them may wait for a batch, until `interrupt` completes.
///
/// Cancellation: the commit may still take effect, but only if its offsets have not changed.
///
/// # Errors
/// Those of the state machine; `outcome_unknown`; `unavailable` if the client must send the commit again;
/// `rebalancing` if a commit that may be outdated would move an offset back.
pub async fn commit(
    services: &Services,
    command: &CommitOffsets,
    known: &KnownOffsets,
    request: &Request<impl Fn() -> bool>,
    interrupt: impl Future<Output = ()>,
) -> Result<OffsetsCommitted, Problem> {
    if services.settings.deliberate_bugs.makes(DeliberateBug::ApplyAbandonedCommit) {
        return services.client.command(command.clone()).await.map_err(CommandError::into_problem);
    }

    let unconditional = || command.offsets.iter().filter(|offset| offset.from == CommittedNow::Any);
    let partitions: BTreeSet<TopicPartition> = unconditional().map(|offset| offset.on).collect();
    let mut remembered: Option<KnownOffsets> =
        partitions.iter().map(|on| Some((*on, *known.get(on)?))).collect();
    let mut interrupt = pin!(interrupt);

    for _ in 0..ATTEMPTS_MAX {
        let is_own = remembered.is_some();
        let current = match remembered.take() {
            Some(remembered) => remembered,
            None => read(services, &command.group, &partitions).await?,
        };

        // Offsets that were just read may include a newer commit of the same client, through another
        // frontend. The condition would then hold, and this commit would undo the newer one. A rewind is
        // therefore allowed only if the client is evidently still waiting after the read. Remembered offsets
        // need no such evidence: they precede this request, so a newer commit fails the condition.
        if unconditional().any(|offset| offset.offset < current[&offset.on]) {
            if request.may_be_outdated {
                let detail = "offset commit not applied: it follows a failure and would move an offset back";
                return Err(Problem::new(ErrorCode::Rebalancing, detail));
            }
            let is_recent = services.clock.monotonic().saturating_sub(request.arrived) <= REWIND_DELAY_MAX;
            if !(is_own || is_recent && (request.is_connected)()) {
                return Err(send_again("it was delayed and would move an offset back"));
            }
        }

        // The condition covers the rest of the way to the leader. Only a refusal without an effect is
        // repeated, with offsets that are read and judged again.
        let attempt = conditional(command, &current);
        let send_alone = |attempt: CommitOffsets| services.client.command(attempt);
        let result = if is_own {
            Box::pin(services.client.batch_if_repeated(attempt, interrupt.as_mut(), send_alone)).await
        } else {
            send_alone(attempt).await
        };
        match result {
            Err(CommandError::NotDone(problem)) if has_changed(&problem, &partitions) => {}
            result => return result.map_err(CommandError::into_problem),
        }
    }
    Err(send_again("other clients keep changing its offsets"))
}

/// The committed offsets of the partitions.
async fn read(
    services: &Services,
    group: &GroupName,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<KnownOffsets, Problem> {
    let mut current: KnownOffsets = partitions.iter().map(|on| (*on, None)).collect();
    let limit = if partitions.len() == 1 { 1 } else { PAGE_OFFSETS };
    let mut next = partitions.first();
    while let Some(first) = next {
        let query = FetchOffsets {
            group: group.clone(),
            topics: Vec::new(),
            after: before(*first),
            limit,
            require_stable: false,
        };
        let page = services.client.query(query).await?;
        for row in page.offsets.iter().filter(|row| partitions.contains(&row.on)) {
            current.insert(row.on, row.offset);
        }
        let last = page.offsets.last().filter(|_| page.more);
        next = last.and_then(|last| partitions.iter().find(|on| **on > last.on));
    }
    Ok(current)
}

/// The cursor of a page that begins with this partition.
fn before(on: TopicPartition) -> Option<TopicPartition> {
    if let Some(previous) = on.partition.0.checked_sub(1) {
        return Some(TopicPartition { partition: PartitionIndex(previous), ..on });
    }
    let previous = u128::from_be_bytes(on.topic.to_bytes()).checked_sub(1)?;
    Some(TopicPartition {
        topic: TopicId::from_bytes(previous.to_be_bytes()),
        partition: PartitionIndex(u32::MAX),
    })
}

fn conditional(command: &CommitOffsets, current: &KnownOffsets) -> CommitOffsets {
    let mut command = command.clone();
    for OffsetCommit { on, from, .. } in &mut command.offsets {
        if let Some(offset) = current.get(on) {
            *from = offset.map_or(CommittedNow::Nothing, CommittedNow::Offset);
        }
    }
    command
}

/// Whether the condition of one of these partitions has failed, and not one that the client has set.
fn has_changed(problem: &Problem, partitions: &BTreeSet<TopicPartition>) -> bool {
    let failed = problem.facts.topic_id.zip(problem.facts.partition);
    problem.code == ErrorCode::ConditionFailed
        && failed.is_some_and(|(topic, partition)| partitions.contains(&TopicPartition { topic, partition }))
}

fn send_again(reason: &str) -> Problem {
    Problem::new(ErrorCode::Unavailable, format!("offset commit not applied: {reason}; send it again"))
        .with(|facts| facts.retry_after_seconds = Some(1))
}
