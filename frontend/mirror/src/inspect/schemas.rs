//! Compares the schema registry of a source with that of this cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::SchemaId;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::schemas::Schemas;
use carnax_rpc::mirror::{OWN_SCHEMA_IDS_FROM, TopicStatus};
use carnax_rpc::{CompatibilityLevel, SchemaKey, SchemaVersion, VersionFilter};
use futures::future::{BoxFuture, try_join, try_join_all};
use serde_json::json;

use super::findings::Findings;
use super::vendors;
use crate::Mirrors;
use crate::applications::schemas::describe;
use crate::source::{RegisteredVersion, Source};

const CONCURRENT_LEVELS: usize = 16;
const CREATION_TIME_MAX: Duration = Duration::from_secs(8);
const TAKEN: &str = "the id belongs to another schema here";

/// By subject and version.
type Versions = BTreeMap<(String, u32), SchemaVersion>;

/// Refuses a mirror whose records would name other schemas here. If the source does not answer, the import reports them.
pub fn check_schema_ids<'a>(mirrors: &'a Mirrors, name: &'a str) -> BoxFuture<'a, Result<(), Problem>> {
    Box::pin(async move {
        let schemas = &mirrors.accept.schemas;
        if own_versions(schemas).await?.is_empty() {
            return Ok(());
        }
        let source = mirrors.sources.get(name).await?;
        let Ok(Ok(theirs)) = tokio::time::timeout(CREATION_TIME_MAX, source.schema_versions(true)).await
        else {
            return Ok(());
        };
        let Some(first) = taken(schemas, &theirs).await?.into_iter().next() else { return Ok(()) };
        let detail = format!(
            "the source has {}, and {TAKEN}: delete the schema here permanently, and see `carnax mirror check`",
            label(first).escape_debug()
        );
        Err(Problem::new(ErrorCode::Conflict, detail))
    })
}

/// Reports what would prevent an import.
pub(super) async fn find_conflicts(
    source: &Source,
    schemas: &Schemas,
    findings: &mut Findings,
) -> Result<(), Problem> {
    let own = own_versions(schemas).await?;
    let highest = own.values().map(|one| one.id.0).filter(|id| *id <= OWN_SCHEMA_IDS_FROM).max();
    if source.registry().is_none() {
        if highest.is_some() {
            findings.warn(
                "",
                "the ids in records of the source may name other schemas here: set schema.registry.url",
            );
        }
        return Ok(());
    }
    let theirs = source.schema_versions(true).await?;
    let live = source.schema_versions(false).await?;
    findings.note("", format!("the registry of the source has {} versions", live.len()));
    vendors::registry(source, &live, findings).await;
    if let Some(id) = highest.filter(|id| theirs.iter().all(|one| one.id < *id)) {
        findings.warn(
            "",
            format!("the source can still assign ids that are taken here, up to {id}; the import then stops"),
        );
    }
    conflicts(schemas, &own, &theirs, findings).await
}

/// Reports all differences. After the promotion, this cluster may have changed its own versions and levels.
pub(super) async fn compare(
    mirrors: &Mirrors,
    source: &Source,
    topics: &[TopicStatus],
    findings: &mut Findings,
) -> Result<(), Problem> {
    let schemas = &mirrors.accept.schemas;
    let own = own_versions(schemas).await?;
    let (all, live) = (source.schema_versions(true).await?, source.schema_versions(false).await?);
    conflicts(schemas, &own, &all, findings).await?;
    vendors::registry(source, &live, findings).await;
    let follows = topics.iter().any(|topic| !topic.stored.phase.is_promoted());
    for theirs in live.iter().filter(|one| own.get(&one.key()).is_none_or(|own| own.deleted && follows)) {
        findings.error(&label(theirs), "the version is missing here");
    }
    if !follows {
        return Ok(());
    }
    let mut subjects = BTreeSet::from_iter(all.iter().map(|one| one.subject.clone()));
    subjects.extend(
        topics.iter().flat_map(|topic| ["key", "value"].map(|part| format!("{}-{part}", topic.stored.name))),
    );
    let live = BTreeSet::from_iter(live.iter().map(RegisteredVersion::key));
    for (key @ (subject, version), one) in &own {
        if !one.deleted && subjects.contains(subject) && !live.contains(key) {
            findings
                .error(&format!("{subject} version {version} (id {})", one.id.0), "the version is only here");
        }
    }
    let shared =
        BTreeSet::from_iter(live.iter().filter(|key| own.contains_key(key)).map(|(subject, _)| subject));
    for subjects in Vec::from_iter(shared).chunks(CONCURRENT_LEVELS) {
        let reads = Vec::from_iter(
            subjects
                .iter()
                .map(|subject| try_join(source.compatibility(subject), describe(mirrors, subject))),
        );
        for (theirs, (subject, own)) in try_join_all(reads).await? {
            let own = own.config.compatibility.or(own.defaults.compatibility).unwrap_or_default();
            match theirs {
                None => findings.warn(
                    subject.as_str(),
                    "the source reports no compatibility level, so it is not compared",
                ),
                Some(theirs) if theirs != own => {
                    let text = format!(
                        "the compatibility level is {} in the source, and {} here",
                        word(theirs),
                        word(own)
                    );
                    findings.error(subject.as_str(), text);
                }
                Some(_) => {}
            }
        }
    }
    Ok(())
}

async fn conflicts(
    schemas: &Schemas,
    own: &Versions,
    theirs: &[RegisteredVersion],
    findings: &mut Findings,
) -> Result<(), Problem> {
    for one in taken(schemas, theirs).await? {
        findings.error(&label(one), TAKEN);
    }
    for one in theirs.iter().filter(|one| own.get(&one.key()).is_some_and(|own| own.id.0 != one.id)) {
        findings.error(&label(one), "the version has another id here");
    }
    Ok(())
}

/// The versions whose ids name other schemas here.
async fn taken<'a>(
    schemas: &Schemas,
    mut rest: &'a [RegisteredVersion],
) -> Result<Vec<&'a RegisteredVersion>, Problem> {
    let mut taken = Vec::new();
    while !rest.is_empty() {
        let found = schemas.find(rest.iter().map(|one| SchemaKey::Id(SchemaId(one.id)))).await?;
        let page;
        (page, rest) = rest.split_at(found.ids.len());
        taken.extend(page.iter().filter(|theirs| theirs.is_taken(&found)));
    }
    Ok(taken)
}

async fn own_versions(schemas: &Schemas) -> Result<Versions, Problem> {
    let own = schemas.versions(VersionFilter::Prefix(String::new())).await?.into_iter();
    Ok(own.map(|(subject, one)| ((subject.to_string(), one.version), one)).collect())
}

fn label(RegisteredVersion { subject, version, id, .. }: &RegisteredVersion) -> String {
    format!("{subject} version {version} (id {id})")
}

fn word(level: CompatibilityLevel) -> String {
    json!(level).as_str().unwrap_or_default().to_owned()
}
