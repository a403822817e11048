//! The requests to the primary to close or open its fence.

use carnax_core::cluster_document::FORMAT_VERSION;
use carnax_core::id::ClusterId;
use carnax_metadata_state::Fence;
use carnax_object_store::Version;
use carnax_rpc::standby::FENCE;

use super::document::{Document, Stage};
use super::error::StandbyError;
use super::lease::Lease;
use super::{Bucket, Standby, lineage};
use crate::restore::fence::{read, swap};
use crate::tasks::backup::heartbeat::FenceRequest;

/// Abandons a promotion: the follower continues, and the primary opens its fence at its next heartbeat. With `force`, the
/// standby's bucket may be lost. Returns whether the fence was requested.
///
/// # Errors
/// `TooLate` after the point of no return.
pub async fn cancel(standby: &Standby, primary: &Bucket, force: bool) -> Result<bool, StandbyError> {
    lineage::check_not_exchanged(primary).await?;
    let cluster = lineage::of_primary(primary).await?.cluster;
    // Read first: a promotion that takes the standby later writes a new request, which this swap cannot replace.
    let (request, version) = requested_fence(primary, cluster).await?;
    let request = request.filter(|request| request.fence.is_closed);
    if let Some(other) = request.as_ref().filter(|request| request.standby != standby.bucket.location()) {
        return Err(StandbyError::OtherStandby(other.standby.clone()));
    }
    let follow = |document: &mut Document| {
        let promotion = document.promotion();
        document.stage = Stage::Following;
        promotion.map_or(Ok(()), |_| Err(StandbyError::TooLate))
    };
    match Lease::take(standby, &follow).await {
        Ok(lease) => match lease.release().await {
            Ok(()) | Err(StandbyError::Replaced) => {}
            Err(error) => return Err(error),
        },
        Err(error @ (StandbyError::NoStandby | StandbyError::Restore(_))) if force => {
            tracing::warn!(
                error = error.described(),
                "standby is unusable: if it was promoted, both clusters accept writes"
            );
        }
        Err(error) => return Err(error),
    }
    let Some(request) = request else { return Ok(false) };
    let fence = Fence { number: request.fence.number.saturating_add(1), is_closed: false };
    swap(&*primary.store, FENCE, version, &FenceRequest { fence, ..request }).await?;
    Ok(true)
}

/// Asks the former primary of a promoted standby to refuse writes from its next heartbeat on.
///
/// # Errors
/// `NotPromoted`, `OtherCluster`, and `NoHeartbeat` if it would never see the request.
pub async fn fence(standby: &Standby, primary: &Bucket) -> Result<(), StandbyError> {
    let (document, _) = Document::read(&*standby.bucket.store).await?.ok_or(StandbyError::NoStandby)?;
    document.promotion().ok_or(StandbyError::NotPromoted)?;
    let (own, found) = (document.following.cluster, lineage::of_primary(primary).await?.cluster);
    if own != found {
        return Err(StandbyError::OtherCluster { own, found });
    }
    if requested_fence(primary, own).await?.0.is_some_and(|request| request.fence.is_closed) {
        return Ok(());
    }
    close_fence(standby, primary, own).await?;
    if document.heartbeat { Ok(()) } else { Err(StandbyError::NoHeartbeat) }
}

/// Writes a new request, and returns the fence that the primary will have.
pub(super) async fn close_fence(
    standby: &Standby,
    primary: &Bucket,
    cluster: ClusterId,
) -> Result<Fence, StandbyError> {
    let (request, version) = requested_fence(primary, cluster).await?;
    let location = standby.bucket.location();
    if let Some(other) =
        request.as_ref().filter(|request| request.fence.is_closed && request.standby != location)
    {
        return Err(StandbyError::OtherStandby(other.standby.clone()));
    }
    // The time keeps the numbers increasing if an operator deletes the document.
    let now = u64::try_from(standby.clock.wall().millis()).unwrap_or(0);
    let number = request.map_or(0, |request| request.fence.number).saturating_add(1).max(now);
    let fence = Fence { number, is_closed: true };
    let request = FenceRequest { format_version: FORMAT_VERSION, cluster, fence, standby: location };
    swap(&*primary.store, FENCE, version, &request).await?;
    Ok(fence)
}

/// The last request to a cluster, and the version of the document, which may be about an earlier cluster.
pub(super) async fn requested_fence(
    bucket: &Bucket,
    cluster: ClusterId,
) -> Result<(Option<FenceRequest>, Option<Version>), StandbyError> {
    let (request, version) = read::<FenceRequest>(&*bucket.store, FENCE).await?.unzip();
    Ok((request.filter(|request| request.cluster == cluster), version))
}
