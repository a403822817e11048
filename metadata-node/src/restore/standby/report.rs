//! Tells the primary how current its standby is, so that an operator who watches only the primary notices a stale one.

use carnax_core::cluster_document::FORMAT_VERSION;
use carnax_metadata_state::FeatureLevel;
use carnax_platform::log_repeated;
use carnax_rpc::standby::{STANDBY_REPORT, StandbyReport};
use tokio::sync::watch;

use super::Bucket;
use super::document::Document;
use super::error::StandbyError;
use super::settings::FollowSettings;
use crate::restore::fence;
use crate::tasks::backup::heartbeat::ReportDocument;

/// Reports until it is dropped, if the settings ask for it. It does not depend on the rounds, which may hang.
pub(super) async fn run(
    primary: &Bucket,
    settings: &FollowSettings,
    published: watch::Receiver<Option<Document>>,
) {
    if !settings.report {
        return;
    }
    loop {
        let report = published.borrow().as_ref().map(report_of);
        if let Some(report) = report
            && let Err(error) = put(primary, &report).await
        {
            log_repeated!(warn, error = error.described(), "failed to report to the primary, retrying");
        }
        tokio::time::sleep(settings.report_period()).await;
    }
}

fn report_of(document: &Document) -> ReportDocument {
    let report = StandbyReport {
        location: document.location.clone(),
        current_at: document.progress.map_or(document.created, |progress| progress.current_at),
        is_complete: document.progress.is_some() && document.missing.count == 0,
    };
    ReportDocument {
        format_version: FORMAT_VERSION,
        cluster: document.following.cluster,
        level_max: Some(FeatureLevel::CURRENT),
        report,
    }
}

async fn put(primary: &Bucket, report: &ReportDocument) -> Result<(), StandbyError> {
    let replaced = fence::version_of(&*primary.store, STANDBY_REPORT).await?;
    Ok(fence::swap(&*primary.store, STANDBY_REPORT, replaced, report).await.map(drop)?)
}
