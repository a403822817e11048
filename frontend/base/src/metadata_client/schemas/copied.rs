//! The schemas of records that a mirror has copied. Their ids are those of the source, which may name other schemas here,
//! or none yet.

use std::collections::BTreeSet;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::VersionFilter;
use carnax_rpc::mirror::{ListMirrors, MirrorStatus, OWN_SCHEMA_IDS_FROM};
use carnax_schema::SchemaId as FrameId;
use futures::future::BoxFuture;

use super::{Resolved, Schemas};
use crate::metadata_client::CommandError;
use crate::metadata_client::topics::Topic;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Together, the time of two imports.
const POLLS_MAX: usize = 24;

impl Schemas {
    /// Removes the ids that must not decode the records of a topic, because they may name another schema at its source.
    ///
    /// # Errors
    /// `no_quorum`.
    pub fn remove_foreign<'a>(
        &'a self,
        topic: &'a Topic,
        ids: &'a mut BTreeSet<FrameId>,
    ) -> BoxFuture<'a, Result<(), Problem>> {
        Box::pin(async move {
            let Some(status) = self.mirror_of(topic, ids).await? else { return Ok(()) };
            if status.mirror.options.schemas {
                ids.retain(|id| !is_refused(&status, *id));
                return Ok(());
            }
            // The source's registry is unknown, so only the subjects of the topic count.
            let mut own = BTreeSet::new();
            let prefixes = topic.subject_prefix.iter().map(ToString::to_string);
            for prefix in prefixes.chain([format!("{}-", topic.name)]) {
                let versions = self.versions(VersionFilter::Prefix(prefix)).await?;
                own.extend(versions.iter().map(|(_, version)| version.id.0));
            }
            ids.retain(
                |id| !matches!(id, FrameId::Id(id) if *id <= OWN_SCHEMA_IDS_FROM && !own.contains(id)),
            );
            Ok(())
        })
    }

    /// As [`resolve`](Self::resolve), for records that were stored before a log time. If the topic follows a mirror, an id is
    /// unknown only if the source lacks it too.
    ///
    /// # Errors
    /// `unavailable` while the mirror has not imported a schema; `no_quorum`.
    pub fn resolve_stored<'a>(
        &'a self,
        topic: &'a Topic,
        ids: &'a BTreeSet<FrameId>,
        stored_before: Timestamp,
    ) -> BoxFuture<'a, Result<Resolved, Problem>> {
        Box::pin(async move {
            if topic.mirror.as_ref().is_some_and(|mirror| !mirror.phase.is_promoted()) {
                self.await_import(topic, ids, stored_before).await?;
            }
            let mut ids = ids.clone();
            self.remove_foreign(topic, &mut ids).await?;
            self.resolve(&ids).await
        })
    }

    async fn await_import(
        &self,
        topic: &Topic,
        ids: &BTreeSet<FrameId>,
        time: Timestamp,
    ) -> Result<(), Problem> {
        let mut polls = 0;
        while let Some(status) =
            self.mirror_of(topic, ids).await?.filter(|status| status.mirror.options.schemas)
        {
            let import = status.schemas.as_ref();
            let is_refused = ids.iter().any(|id| is_refused(&status, *id));
            if !is_refused {
                let resolved = self.resolve(ids).await?;
                let last_id = import.map_or(u32::MAX, |import| import.last_id);
                let is_imported = |id: &FrameId| resolved.get(*id).is_some_and(|found| found.id <= last_id);
                if ids.iter().all(is_imported) || import.is_some_and(|import| import.complete_at >= time) {
                    break;
                }
            }
            polls += 1;
            if is_refused || status.mirror.is_paused || polls > POLLS_MAX {
                let detail = format!(
                    "records of topic {} wait for a schema of their source: see `carnax mirror status {}`",
                    topic.name, status.mirror.name
                );
                return Err(Problem::new(ErrorCode::Unavailable, detail));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// The mirror of a topic, if there are ids to decide about.
    async fn mirror_of(
        &self,
        topic: &Topic,
        ids: &BTreeSet<FrameId>,
    ) -> Result<Option<MirrorStatus>, Problem> {
        let Some(mirror) = topic.mirror.as_ref().filter(|_| !ids.is_empty()) else { return Ok(None) };
        // Sent like a command, because only the leader answers.
        let list = self.client.idempotent_command(ListMirrors {}).await.map_err(|error| match error {
            CommandError::Unknown(problem) => problem.with_code(ErrorCode::NoQuorum),
            error => error.into_problem(),
        })?;
        Ok(list.mirrors.into_iter().find(|status| status.mirror.name == mirror.name))
    }
}

/// A GUID names the same schema everywhere.
fn is_refused(status: &MirrorStatus, id: FrameId) -> bool {
    matches!((id, &status.schemas), (FrameId::Id(id), Some(import)) if import.refused.contains(&id))
}
