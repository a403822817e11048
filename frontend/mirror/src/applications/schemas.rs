//! Imports the schemas of the source with their ids, GUIDs and versions. Deleted versions too, because old records have their ids.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::SchemaId;
use carnax_core::name::SubjectName;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_frontend_base::cpu_bound::run_blocking;
use carnax_frontend_base::metadata_client::schemas::Dependencies;
use carnax_rpc::mirror::{REFUSED_SCHEMAS_MAX, SchemaImport};
use carnax_rpc::{
    ConfigureSubject, DeleteSchemas, DescribeSubject, RegisterSchema, SchemaFormat, SchemaGuid, SchemaKey,
    SchemaReference, SchemasFound, StoredSchema, SubjectConfig, SubjectDescription, SubjectVersion,
    VersionFilter,
};
use futures::future::try_join_all;

use super::{COPY_INTERVAL, conflict};
use crate::Mirrors;
use crate::part::Part;
use crate::source::{RegisteredVersion, Source};

/// A level takes a request, so each import compares those of this many subjects.
const LEVELS_PER_IMPORT: usize = 200;
const CONCURRENT_LEVELS: usize = 8;

/// Returns the refusals of single versions.
pub(super) async fn import(part: &Part, source: &Source) -> Result<Vec<String>, Problem> {
    let (mirrors, started) = (&*part.mirrors, part.now());
    let own = mirrors.accept.schemas.versions(VersionFilter::Prefix(String::new())).await?;
    let own =
        BTreeMap::from_iter(own.into_iter().map(|(subject, one)| ((subject.to_string(), one.version), one)));
    // In this order, a version that is registered meanwhile does not count as deleted.
    let mut all = source.schema_versions(true).await?;
    let live = BTreeSet::from_iter(source.schema_versions(false).await?.iter().map(RegisteredVersion::key));
    // A schema is younger than those that it refers to. Exceptions succeed in a later round.
    all.sort_by_key(|theirs| theirs.id);
    let (mut refusals, mut deleted) = (Vec::new(), Vec::new());
    for theirs in &all {
        let known = own.get(&theirs.key());
        let result = match known {
            None => register(mirrors, theirs).await,
            Some(known) if known.id.0 != theirs.id => {
                Err(conflict(format!("the version has id {} here", known.id.0)))
            }
            Some(_) => Ok(()),
        };
        match result {
            Err(problem) if problem.code.retryable() => return Err(problem),
            Err(problem) => refusals.push(refusal(theirs, &problem.detail)),
            Ok(()) if live.contains(&theirs.key()) || known.is_some_and(|known| known.deleted) => {}
            Ok(()) => deleted.push(theirs),
        }
    }
    let (collisions, refused) = unusable(mirrors, &all).await?;
    refusals.extend(collisions);
    let (last_id, refused) =
        (all.last().map_or(0, |last| last.id), refused.into_iter().take(REFUSED_SCHEMAS_MAX).collect());
    part.set_schemas(SchemaImport { complete_at: started, last_id, refused });
    if !refusals.is_empty() {
        return Ok(refusals);
    }
    for theirs in deleted.into_iter().rev() {
        let (subject, SubjectDescription { revision, .. }) = describe(mirrors, &theirs.subject).await?;
        let command =
            DeleteSchemas { subject, revision, versions: [theirs.version].into(), permanent: false };
        mirrors.ask_leader(command).await.map_err(explained)?;
    }
    let subjects = BTreeSet::from_iter(live.iter().map(|(subject, _)| subject.clone()));
    let turn = started.since(Timestamp::EPOCH).as_secs() / COPY_INTERVAL.as_secs();
    let turn = usize::try_from(turn).unwrap_or(0) % subjects.len().div_ceil(LEVELS_PER_IMPORT).max(1);
    let mut due =
        BTreeSet::from_iter(subjects.into_iter().skip(turn * LEVELS_PER_IMPORT).take(LEVELS_PER_IMPORT));
    due.extend(live.into_iter().filter(|key| !own.contains_key(key)).map(|(subject, _)| subject));
    for subjects in Vec::from_iter(due).chunks(CONCURRENT_LEVELS) {
        try_join_all(subjects.iter().map(|subject| copy_level(mirrors, source, subject))).await?;
    }
    Ok(refusals)
}

async fn register(mirrors: &Mirrors, theirs: &RegisteredVersion) -> Result<(), Problem> {
    let (subject, state) = describe(mirrors, &theirs.subject).await?;
    let (id, version) = (SchemaId(theirs.id), theirs.version);
    // Another worker was faster.
    if state.versions.iter().any(|known| (known.id, known.version) == (id, version)) {
        return Ok(());
    }
    let (schema, revision) = (Arc::new(parse(mirrors, theirs).await?), state.revision);
    let command =
        RegisterSchema { subject, revision, schema, id: Some(id), version: Some(version), token: None };
    mirrors.ask_leader(command).await.map(drop).map_err(explained)
}

async fn parse(mirrors: &Mirrors, theirs: &RegisteredVersion) -> Result<StoredSchema, Problem> {
    let format = match theirs.schema_type.as_deref() {
        None | Some("" | "AVRO") => SchemaFormat::Avro,
        Some("JSON") => SchemaFormat::Json,
        Some("PROTOBUF") => SchemaFormat::Protobuf,
        Some(_) => return Err(conflict("unknown schemaType".to_owned())),
    };
    let (mut references, mut found) = (Vec::new(), SchemasFound::default());
    for reference in theirs.references.iter().flatten() {
        let to = SubjectVersion { subject: subject_name(&reference.subject)?, version: reference.version };
        let more = mirrors.accept.schemas.find([SchemaKey::Version(to.clone())]).await?;
        let missing = || conflict("it refers to a version that is not imported".to_owned());
        let id = more.ids.first().copied().flatten().ok_or_else(missing)?;
        references.push(SchemaReference { name: reference.name.clone(), to, id });
        found.schemas.extend(more.schemas);
    }
    let parsed = run_blocking(|| Dependencies::prepare(format, &theirs.schema, references, &found));
    let (_, mut stored) = parsed.map_err(conflict)?;
    // Records can name their schema by the GUID of the source. An id that is already here keeps the one that it has.
    let own = mirrors.accept.schemas.find([SchemaKey::Id(SchemaId(theirs.id))]).await?;
    let guid = match own.schemas.get(&SchemaId(theirs.id)) {
        Some(known) => (!theirs.is_taken(&own)).then_some(known.guid),
        None => theirs.guid.as_deref().and_then(SchemaGuid::parse),
    };
    stored.guid = guid.unwrap_or(stored.guid);
    Ok(stored)
}

/// Finds the ids that name no schema here, or another one even though subject and version may be equal. The latter get a refusal.
async fn unusable(
    mirrors: &Mirrors,
    mut rest: &[RegisteredVersion],
) -> Result<(Vec<String>, BTreeSet<u32>), Problem> {
    let (mut refusals, mut ids) = (Vec::new(), BTreeSet::new());
    while !rest.is_empty() {
        let found =
            mirrors.accept.schemas.find(rest.iter().map(|one| SchemaKey::Id(SchemaId(one.id)))).await?;
        let page;
        (page, rest) = rest.split_at(found.ids.len());
        for (theirs, own) in page.iter().zip(&found.ids) {
            let is_taken = theirs.is_taken(&found);
            refusals.extend(is_taken.then(|| refusal(theirs, "the id belongs to another schema here")));
            ids.extend((is_taken || own.is_none()).then_some(theirs.id));
        }
    }
    Ok((refusals, ids))
}

/// The default level of this cluster stays, because other subjects use it.
async fn copy_level(mirrors: &Mirrors, source: &Source, subject: &str) -> Result<(), Problem> {
    let level = source.compatibility(subject).await?;
    let (subject, SubjectDescription { revision, config, .. }) = describe(mirrors, subject).await?;
    if level.is_none() || level == config.compatibility {
        return Ok(());
    }
    let config = SubjectConfig { compatibility: level, ..config };
    let command = ConfigureSubject { subject: Some(subject), revision, config, token: None };
    mirrors.ask_leader(command).await.map(drop).map_err(explained)
}

pub(crate) async fn describe(
    mirrors: &Mirrors,
    subject: &str,
) -> Result<(SubjectName, SubjectDescription), Problem> {
    let subject = subject_name(subject)?;
    Ok((subject.clone(), mirrors.client.query(DescribeSubject { subject: Some(subject) }).await?))
}

fn subject_name(name: &str) -> Result<SubjectName, Problem> {
    name.parse().map_err(|_| conflict("invalid subject".to_owned()))
}

fn explained(problem: Problem) -> Problem {
    match problem.code {
        ErrorCode::ConditionFailed => Problem::new(ErrorCode::Unavailable, "a subject was changed meanwhile"),
        ErrorCode::Conflict => conflict("it conflicts with a schema of this cluster".to_owned()),
        _ => problem,
    }
}

fn refusal(RegisteredVersion { subject, version, id, .. }: &RegisteredVersion, reason: &str) -> String {
    format!("schema {id} (version {version} of {subject:?}) is not imported: {reason}")
}
