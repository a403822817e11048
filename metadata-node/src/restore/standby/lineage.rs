//! Whether a bucket can follow a cluster that has replaced its own, after a promotion or a restore.

use std::sync::Arc;

use carnax_core::cluster_document::{Former, IncarnationDocument};
use carnax_core::id::LogIndex;
use carnax_core::object_key::INCARNATION;
use carnax_metadata_state::Fence;

use super::Bucket;
use super::document::{Document, Promotion};
use super::error::StandbyError;
use crate::restore::fence;
use crate::tasks::backup::Vault;

/// What a bucket has of a cluster that was replaced.
#[derive(Debug, Clone, Copy)]
pub(super) struct Remains {
    /// The last entry; none if the cluster ran in this bucket, which may have records that no entry of its backup has.
    pub(super) last: Option<LogIndex>,
    pub(super) fence: Fence,
}

impl Remains {
    /// Whether the cluster that began at `branch` has all of it.
    fn is_included_in(self, branch: Promotion) -> bool {
        branch.fence == Some(self.fence) || self.last.is_some_and(|last| last <= branch.last)
    }
}

pub(super) fn current(document: &IncarnationDocument) -> Former {
    Former { cluster: document.cluster, incarnation: document.incarnation }
}

pub(super) fn vault(bucket: &Bucket, Former { cluster, incarnation }: Former) -> Vault {
    Vault { store: Arc::clone(&bucket.store), cluster, incarnation }
}

pub(super) async fn of_primary(primary: &Bucket) -> Result<IncarnationDocument, StandbyError> {
    Ok(fence::read(&*primary.store, INCARNATION).await?.ok_or(StandbyError::NoPrimary)?.0)
}

/// Fails unless the primary is the cluster `own`, or has replaced it.
pub(super) fn check_descent(primary: &IncarnationDocument, own: Former) -> Result<(), StandbyError> {
    if current(primary) == own || primary.former.contains(&own) {
        return Ok(());
    }
    Err(StandbyError::OtherCluster { own: own.cluster, found: primary.cluster })
}

pub(super) async fn check_not_exchanged(primary: &Bucket) -> Result<(), StandbyError> {
    if fence::is_standby(&*primary.store).await? { Err(StandbyError::Exchanged) } else { Ok(()) }
}

/// Fails unless the primary has everything that remains of its predecessor `former`.
pub(super) async fn check_no_tail(
    primary: &Bucket,
    former: Former,
    remains: Remains,
) -> Result<(), StandbyError> {
    let document =
        Document::read(&*primary.store).await?.filter(|(document, _)| document.following == former);
    let branch = match document.and_then(|(document, _)| document.promotion()) {
        Some(promotion) => promotion,
        // The primary was restored in its own bucket.
        None => Promotion { last: vault(primary, former).inventory().await?.holdings.end(), fence: None },
    };
    if remains.is_included_in(branch) {
        return Ok(());
    }
    Err(StandbyError::LostTail {
        cluster: former.cluster,
        after: Some(branch.last).filter(|last| last.0 > 0),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_fence_of_the_promotion_or_an_earlier_entry_shows_that_nothing_is_lost() {
        let closed = |number| Fence { number, is_closed: true };
        let planned = Promotion { last: LogIndex(10), fence: Some(closed(5)) };
        let forced = Promotion { fence: None, ..planned };
        let standby = |last, fence| Remains { last: Some(LogIndex(last)), fence };
        let primary = |fence| Remains { last: None, fence };
        assert!(primary(closed(5)).is_included_in(planned));
        assert!(!primary(closed(7)).is_included_in(planned), "it was open in between");
        assert!(!primary(closed(5)).is_included_in(forced));
        assert!(!primary(Fence::default()).is_included_in(forced));
        assert!(standby(12, closed(5)).is_included_in(planned));
        assert!(standby(10, Fence::default()).is_included_in(forced));
        assert!(!standby(11, Fence::default()).is_included_in(forced));
    }
}
