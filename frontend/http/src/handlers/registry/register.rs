//! The routes with a schema in their body: registration, lookup and compatibility.

use std::sync::Arc;

use axum::body::Body;
use carnax_core::id::SchemaId;
use carnax_frontend_base::audit::Change;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{RegisterSchema, SchemaVersion, SubjectMode};
use serde_json::json;

use super::candidate::{Candidate, SchemaBody};
use super::read::{schema_not_found, version_document};
use super::reply::{Error, Reply, refused, reply};
use super::request::Request;
use super::subject::{
    ATTEMPTS_MAX, Subject, Version, applied, check_writable, compatibility, contended, mode,
};
use crate::confluent::Code;

/// Registers a schema, unless the subject has it.
pub(crate) async fn register(request: Request, body: Body) -> Reply {
    let body: SchemaBody = request.body(body).await?;
    for _ in 0..ATTEMPTS_MAX {
        if let Some(SchemaVersion { version, id, guid, .. }) = try_register(&request, &body).await? {
            return reply(&json!({"id": id, "guid": guid.to_string(), "version": version}));
        }
    }
    Err(contended())
}

/// Finds the version of a subject that has a schema.
pub(crate) async fn look_up(request: Request, body: Body) -> Reply {
    let body = request.body(body).await?;
    let subject = request.subject().await?;
    let versions = subject.versions(request.query.deleted)?;
    let candidate = Candidate::parse(&request, &subject, &body).await?;
    let version = candidate.find(&request, &versions).await?.ok_or_else(schema_not_found)?;
    reply(&version_document(&request, &subject.name, version).await?)
}

/// Compares a schema with the version in the path, or with those that a registration would compare.
pub(crate) async fn check(request: Request, body: Body) -> Reply {
    let body = request.body(body).await?;
    let subject = request.subject().await?;
    let earlier = match request.path.version.as_deref().map(Version::parse).transpose()? {
        // Build pipelines also check the first schema of a subject against the latest one.
        Some(Version::Latest) => Vec::from_iter(subject.live().pop()),
        Some(number) => vec![number.find(&subject.live())?],
        None => subject.live(),
    };
    let candidate = Candidate::parse(&request, &subject, &body).await?;
    if !subject.live().iter().any(|known| known.guid == candidate.stored.guid) {
        candidate.check_as_new()?;
    }
    let messages = candidate.incompatibilities(&request, compatibility(&subject.state), &earlier).await?;
    let mut result = json!({"is_compatible": messages.is_empty()});
    if request.query.verbose || !messages.is_empty() {
        result["messages"] = messages.into();
    }
    reply(&result)
}

/// `None` if the subject has changed meanwhile.
async fn try_register(request: &Request, body: &SchemaBody) -> Result<Option<SchemaVersion>, Error> {
    let subject = request.subject().await?;
    let candidate = Candidate::parse(request, &subject, body).await?;
    // Clients send 0 or -1 for a number that the registry should choose.
    let chosen = |number: Option<i32>| u32::try_from(number?).ok().filter(|number| *number > 0);
    let command = RegisterSchema {
        subject: subject.name.clone(),
        revision: subject.state.revision,
        schema: Arc::clone(&candidate.stored),
        id: chosen(body.id).map(SchemaId),
        version: chosen(body.version),
        token: request.caller.account().cloned(),
    };
    if let Some(known) = subject.state.versions.iter().rfind(|known| is_result_of(known, &command)) {
        return Ok(Some(*known));
    }
    if (command.id, command.version) == (None, None)
        && let Some(known) = candidate.find(request, &subject.live()).await?
    {
        return Ok(Some(known));
    }
    check_writable(Some(&subject.name), &subject.state)?;
    match (mode(&subject.state), command.id) {
        // All subjects share the ids.
        (SubjectMode::Import, Some(_)) => request.caller.check(Operation::AlterConfigs, Resource::Cluster)?,
        (SubjectMode::Import, None) => {
            return Err(refused(
                Code::NotPermitted,
                format!("Subject {} is not in read-write mode: the mode IMPORT needs an id", subject.name),
            ));
        }
        (_, Some(_)) => {
            let message = format!("Subject {} is not in import mode, which an id requires", subject.name);
            return Err(refused(Code::NotPermitted, message));
        }
        (_, None) => check_next_version(request, &subject, &candidate, command.version).await?,
    }
    let taken = format!(
        "Overwrite new schema with id {} is not permitted: the id names another schema, or the subject has that version",
        body.id.unwrap_or_default()
    );
    let values =
        json!({"guid": command.schema.guid.to_string(), "id": command.id, "version": command.version});
    let change = Change::new("schema.register", format_args!("subject/{}", subject.name)).with(values);
    let register = request.services.client.idempotent_command(command);
    applied(request.services.change(&request.caller, change, register).await, |_| {
        refused(Code::NotPermitted, taken)
    })
}

/// Whether a version makes the command unnecessary. A deleted one does so only for a repeated import.
fn is_result_of(known: &SchemaVersion, command: &RegisterSchema) -> bool {
    known.guid == command.schema.guid
        && command.id.is_none_or(|id| id == known.id)
        && command.version.is_none_or(|version| version == known.version)
        && (!known.deleted || (command.id.is_some() && command.version.is_some()))
}

async fn check_next_version(
    request: &Request,
    subject: &Subject,
    candidate: &Candidate,
    version: Option<u32>,
) -> Result<(), Error> {
    candidate.check_as_new()?;
    let next = subject.state.versions.last().map_or(1, |last| last.version.saturating_add(1));
    if let Some(version) = version.filter(|version| *version != next) {
        return Err(refused(
            Code::InvalidSchema,
            format!("Version is not one more than previous version: expected {next}, actual {version}"),
        ));
    }
    let level = compatibility(&subject.state);
    let reasons = candidate.incompatibilities(request, level, &subject.live()).await?;
    if reasons.is_empty() {
        return Ok(());
    }
    let message = format!(
        "Schema being registered is incompatible with an earlier schema for subject \"{}\" at level {}: {}",
        subject.name,
        json!(level),
        reasons.join("; ")
    );
    Err(refused(Code::Incompatible, message))
}
