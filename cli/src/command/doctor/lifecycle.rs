//! The checks of the lifecycle rules of a bucket.

use anyhow::anyhow;
use carnax_object_store::{NoncurrentVersions, ObjectStoreUrl, S3Store};
use tokio::time::timeout;

use super::READY_TIMEOUT_MAX;
use super::findings::Findings;
use crate::object_store::S3Options;
use crate::words::counted;

const RULES: &str = "lifecycle rules";
const VERSIONS: &str = "deleted objects";

pub(super) async fn check(
    s3: S3Options,
    url: &ObjectStoreUrl,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    match url {
        ObjectStoreUrl::S3 { bucket, prefix } => {
            let store = s3.open_bucket(bucket, prefix).await;
            check_rules(&store, findings).await?;
            check_versions(&store, findings).await
        }
        ObjectStoreUrl::Cloud { .. } => {
            findings.skip(RULES, "are read only in S3: make sure that none deletes objects")
        }
        ObjectStoreUrl::Folder(_) | ObjectStoreUrl::Memory { .. } => Ok(()),
    }
}

/// Checks that a bucket keeps the objects that Carnax has not deleted.
async fn check_rules(store: &S3Store, findings: &mut Findings<'_>) -> anyhow::Result<()> {
    match timeout(READY_TIMEOUT_MAX, store.harmful_rules()).await {
        Ok(Ok(rules)) if rules.is_empty() => findings.pass(RULES, "keep all current objects"),
        Ok(Ok(rules)) => findings.add(
            RULES,
            Err(anyhow!("{}", rules.join("; "))),
            "remove the rule, or limit it to another prefix, and set retention.ms of the topics instead; then run \
             `carnax cluster verify` to find objects that are already lost",
        ),
        Ok(Err(_)) | Err(_) => findings.skip(
            RULES,
            "are not readable: allow s3:GetLifecycleConfiguration, or make sure that none deletes current objects",
        ),
    }
}

/// Checks that a bucket does not keep deleted objects for ever.
async fn check_versions(store: &S3Store, findings: &mut Findings<'_>) -> anyhow::Result<()> {
    match timeout(READY_TIMEOUT_MAX, store.noncurrent_versions()).await {
        Ok(Ok(NoncurrentVersions::None)) => findings.pass(VERSIONS, "are not kept: the bucket has no versioning"),
        Ok(Ok(NoncurrentVersions::ExpireAfterDays(days))) => check_lock(store, days, findings).await,
        Ok(Ok(NoncurrentVersions::KeptForever)) => findings.warn(
            VERSIONS,
            "stay readable and are billed indefinitely: the bucket has versioning, but noncurrent versions do not expire",
            "add a lifecycle rule that expires all noncurrent versions (docs/operate/deployment.md, \"Object store\")",
        ),
        Ok(Err(_)) | Err(_) => {
            findings.skip(VERSIONS, "versioning and lifecycle rules are not readable, which Carnax does not need")
        }
    }
}

/// A lifecycle rule cannot delete a locked version.
async fn check_lock(store: &S3Store, rule_days: i32, findings: &mut Findings<'_>) -> anyhow::Result<()> {
    let kept = format!("are kept as noncurrent versions for {}", counted(rule_days, "day"));
    match timeout(READY_TIMEOUT_MAX, store.lock_days()).await {
        Ok(Ok(Some(days))) if days > rule_days => findings.warn(
            VERSIONS,
            &format!(
                "stay readable and are billed for {}: the bucket has an Object Lock",
                counted(days, "day")
            ),
            "remove or shorten the default retention of the bucket, which also keeps erased records",
        ),
        Ok(Ok(_)) => findings.pass(VERSIONS, &kept),
        Ok(Err(_)) | Err(_) => findings
            .pass(VERSIONS, &format!("{kept}, unless the bucket has an Object Lock, which is not readable")),
    }
}
