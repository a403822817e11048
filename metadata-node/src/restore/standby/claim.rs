//! How a follower gets its bucket: an existing standby, an empty place, or that of a former primary.

use carnax_core::cluster_document::{FORMAT_VERSION, Former};
use carnax_core::id::ClusterId;
use carnax_object_store::{CHECK_FOLDER, ContractError, ContractPart, Version, check_contract};

use super::document::{Document, Stage};
use super::error::StandbyError;
use super::lease::Lease;
use super::lineage::{self, Remains};
use super::pulse::Pulse;
use super::settings::FollowSettings;
use super::{Bucket, Standby};
use crate::restore::{Named, fence};
use crate::startup::bucket_identity::BucketIdentity;
use crate::startup::lifecycle::HarmfulRules;

/// How a follower gets its bucket, after all checks.
pub(super) struct Claim {
    /// The document of the standby with this follower's options.
    pub(super) document: Document,
    pub(super) way: Way,
}

pub(super) enum Way {
    /// From another follower.
    TakeOver,
    Empty {
        replaced: Option<Version>,
    },
    /// From a former primary, or from a standby that has lost its document. `lost` is what `--discard-tail` deletes.
    Reuse {
        replaced: Option<Version>,
        lost: Option<String>,
    },
}

/// Takes the standby from its follower, or creates it. Fails with `Replaced` during a promotion.
pub(super) async fn claim(
    standby: &Standby,
    primary: &Bucket,
    settings: &FollowSettings,
) -> Result<Lease, StandbyError> {
    let Claim { document, way } = plan(standby, primary, settings).await?;
    match way {
        Way::TakeOver => {
            let follow = |found: &mut Document| {
                found.discards_for = document.discards_for.map(|own| found.discards_for.unwrap_or(own));
                if found.stage == Stage::Following { Ok(()) } else { Err(StandbyError::Replaced) }
            };
            Lease::take(standby, &follow).await
        }
        Way::Empty { replaced } => {
            check_store(standby).await?;
            Lease::create(standby, document, replaced).await
        }
        Way::Reuse { replaced, lost } => {
            if let Some(lost) = lost {
                tracing::warn!(bucket = %standby.bucket.url, lost, "discarding changes that the primary lacks");
            }
            Lease::create(standby, document, replaced).await
        }
    }
}

/// Only reads.
pub(super) async fn plan(
    standby: &Standby,
    primary: &Bucket,
    settings: &FollowSettings,
) -> Result<Claim, StandbyError> {
    let (own, other) = (format!("{}/", standby.bucket.location()), format!("{}/", primary.location()));
    // The same name at another endpoint is another bucket.
    if own != other && (own.starts_with(&other) || other.starts_with(&own)) {
        return Err(StandbyError::Overlap);
    }
    let url = primary.url.to_string();
    let found = Document::read(&*standby.bucket.store).await?;
    if let Some((document, _)) = found.as_ref().filter(|(document, _)| document.promotion().is_none()) {
        return plan_take_over(standby, primary, settings, document.clone()).await;
    }

    // A follower that is restarted after the promotion ends, even if the former primary is gone.
    let had_this_url = found.as_ref().is_some_and(|(document, _)| document.primary == url);
    let identity = match lineage::of_primary(primary).await {
        Err(_) if had_this_url => return Err(StandbyError::Promoted),
        read => read?,
    };
    let own = fence::identity(&*standby.bucket.store).await?;
    lineage::check_distinct(&identity, own.as_ref())?;
    // The primary has followed this bucket since its promotion, so this is not the follower of that time.
    let has_changed_roles = found.as_ref().zip(own.as_ref()).is_some_and(|((document, _), own)| {
        let is_later = |former: &&Former| former.incarnation > document.following.incarnation;
        own.former.iter().filter(is_later).any(|former| identity.former.contains(former))
    });
    let had_this_url = had_this_url && !has_changed_roles;
    let discards_for = settings.discard_tail.then_some(identity.cluster);
    let replaced = found.as_ref().map(|(_, version)| version.clone());
    let way = match own {
        Some(own) if identity.former.contains(&own.current()) => {
            let lost = check_former_primary(standby, primary, &identity, &own, discards_for).await?;
            Way::Reuse { replaced, lost }
        }
        Some(own) if found.is_some() && (had_this_url || own.former.contains(&identity.current())) => {
            return Err(StandbyError::Promoted);
        }
        // The standby has lost its document.
        Some(own) if own.is_standby() && own.current() == identity.current() => {
            Way::Reuse { replaced, lost: None }
        }
        own => {
            if own.is_some() {
                lineage::check_not_exchanged(&identity)?;
            }
            check_empty(&standby.bucket).await?;
            Way::Empty { replaced }
        }
    };
    let now = standby.clock.wall();
    let document = Document {
        format_version: FORMAT_VERSION,
        owner: None,
        stage: Stage::Following,
        location: standby.bucket.location(),
        primary: url,
        following: identity.current(),
        created: now,
        updated: now,
        progress: None,
        behind_since: None,
        heartbeat: false,
        problem: None,
        missing: Named::default(),
        compared: None,
        discards_for,
    };
    Ok(Claim { document, way })
}

/// A process with wrong options must not displace a follower that works.
async fn plan_take_over(
    standby: &Standby,
    primary: &Bucket,
    settings: &FollowSettings,
    document: Document,
) -> Result<Claim, StandbyError> {
    let is_abandoned = standby.clock.wall().since(document.updated) >= settings.silence();
    let cluster = match lineage::of_primary(primary).await {
        Ok(identity) => {
            lineage::check_distinct(&identity, lineage::of_standby(&standby.bucket).await?.as_ref())?;
            lineage::check_descent(&identity, document.following)?;
            identity.cluster
        }
        Err(_) if is_abandoned && document.primary == primary.url.to_string() => document.following.cluster,
        Err(error) => return Err(error),
    };
    if document.location != standby.bucket.location() {
        return Err(StandbyError::OtherLocation(document.location));
    }
    let discards_for = settings.discard_tail.then(|| document.discards_for.unwrap_or(cluster));
    Ok(Claim { document: Document { discards_for, ..document }, way: Way::TakeOver })
}

async fn check_empty(bucket: &Bucket) -> Result<(), StandbyError> {
    // An interrupted check of conditional writes leaves its objects behind.
    let page = bucket.store.list("", "", 100).await?;
    if page.objects.iter().all(|object| object.key.starts_with(CHECK_FOLDER)) {
        return Ok(());
    }
    // Another follower may have started at the same time.
    let is_taken =
        Document::read(&*bucket.store).await?.is_some_and(|(found, _)| found.promotion().is_none());
    Err(if is_taken { StandbyError::Replaced } else { StandbyError::NotEmpty })
}

async fn check_store(standby: &Standby) -> Result<(), StandbyError> {
    let store = &*standby.bucket.store;
    let seed = standby.entropy.next_u128();
    if let Some(rules) = HarmfulRules::probe(store, seed).await? {
        return Err(StandbyError::HarmfulRules(rules));
    }

    match check_contract(store, ContractPart::Races, seed).await {
        Ok(()) => Ok(()),
        Err(ContractError::ObjectStore(error)) => Err(error.into()),
        Err(error) => Err(StandbyError::Unfit(error)),
    }
}

/// The follower will stop this cluster permanently. Returns what its successor lacks, which the follower will delete.
async fn check_former_primary(
    standby: &Standby,
    primary: &Bucket,
    identity: &BucketIdentity,
    own: &BucketIdentity,
    discards_for: Option<ClusterId>,
) -> Result<Option<String>, StandbyError> {
    lineage::check_descent(identity, own.current())?;
    let remains = Remains::of_former_primary(&standby.bucket, own.current()).await?;
    let lost = remains.discarded_for(primary, identity, discards_for).await?;

    let pulse = Pulse::read(&standby.bucket).await?;
    if let Some(time) = pulse.time.filter(|_| !remains.fence.is_closed)
        && pulse.changes_within(pulse.silence.saturating_sub(standby.clock.wall().since(time))).await?
    {
        return Err(StandbyError::StillRunning);
    }
    Ok(lost)
}
