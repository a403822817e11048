//! What applications need besides records: the positions of their groups, their schemas and their ACLs.

pub(super) mod acls;
mod groups;
pub(super) mod queues;
pub(super) mod schemas;

use std::sync::Mutex;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_rpc::mirror::TopicStatus;
use tokio::time::sleep;

pub use self::groups::Groups;
use super::part::Part;
use super::source::Source;

const COPY_INTERVAL: Duration = Duration::from_secs(5);
const RELEASE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn follow(part: &Part) {
    let (mirrors, held) = (&*part.mirrors, &Mutex::default());
    let positions = || async move {
        if part.mirror().options.groups.is_empty() || !has_following_topics(part).await? {
            return Ok(Vec::new());
        }
        Groups::open(mirrors, part.mirror()).await?.copy_all(part, held).await
    };
    let schemas = || async move {
        if !part.mirror().options.schemas || !has_following_topics(part).await? {
            return Ok(Vec::new());
        }
        schemas::import(part, &*part.source().await?).await
    };
    let acls = || async move {
        if part.mirror().options.acls && has_following_topics(part).await? {
            acls::copy(mirrors, &part.mirror(), &*part.source().await?).await?;
        }
        Ok(Vec::new())
    };
    tokio::join!(
        repeat(part, "groups", COPY_INTERVAL, positions),
        repeat(part, "waiting groups", RELEASE_INTERVAL, || groups::release_awaited(
            mirrors,
            part.mirror(),
            part.now()
        )),
        repeat(part, "schemas", COPY_INTERVAL, schemas),
        repeat(part, "ACLs", COPY_INTERVAL, acls),
    );
}

/// The last copy before the planned promotion of topics whose records are complete.
pub(super) async fn finish(part: &Part, source: &Source, topics: &[&TopicStatus]) -> Result<(), Problem> {
    let (mirrors, mirror) = (&*part.mirrors, part.mirror());
    if mirror.options.schemas
        && let Some(refusal) = schemas::import(part, source).await?.pop()
    {
        return Err(conflict(refusal));
    }
    if mirror.options.acls {
        acls::copy(mirrors, &mirror, source).await?;
    }
    Groups::open(mirrors, mirror).await?.copy_stopped(topics).await
}

/// A round returns the problems of single items.
async fn repeat<F>(part: &Part, subject: &str, interval: Duration, round: impl Fn() -> F)
where
    F: Future<Output = Result<Vec<String>, Problem>>,
{
    loop {
        let revision = part.mirror().revision;
        let result = if part.mirror().is_paused { Ok(Vec::new()) } else { Box::pin(round()).await };
        part.report(subject, result.unwrap_or_else(|problem| vec![format!("{subject}: {}", problem.detail)]));
        tokio::join!(part.pause(revision, interval), sleep(RELEASE_INTERVAL));
    }
}

async fn has_following_topics(part: &Part) -> Result<bool, Problem> {
    Ok(part.mirrors.topics(part.id.mirror).await?.iter().any(|topic| !topic.stored.phase.is_promoted()))
}

fn conflict(detail: String) -> Problem {
    Problem::new(ErrorCode::Conflict, detail)
}
