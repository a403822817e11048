//! The routes that delete subjects and versions. Only what is marked as deleted can be deleted permanently.

use std::collections::BTreeSet;

use carnax_core::problem::Problem;
use carnax_rpc::{DeleteSchemas, SchemaVersion};

use super::reply::{Error, Reply, refused, reply};
use super::request::Request;
use super::subject::{ATTEMPTS_MAX, Subject, Version, applied, check_writable, contended};
use crate::confluent::Code;
use crate::dry_run::DryRun;

pub(crate) async fn subject(request: Request) -> Reply {
    let permanent = request.query.permanent;
    let choose = |subject: &Subject| {
        let (all, live) = (subject.versions(true)?, subject.live());
        let name = format!("Subject '{}'", subject.name);
        match (live.is_empty(), permanent) {
            (false, false) => Ok(live),
            (true, true) => Ok(all),
            (true, false) => Err(already_deleted(Code::SubjectDeleted, &name)),
            (false, true) => Err(not_deleted(Code::SubjectNotDeleted, &name)),
        }
    };
    reply(&delete(&request, &choose).await?)
}

pub(crate) async fn version(request: Request) -> Reply {
    let (wanted, permanent) = (request.version()?, request.query.permanent);
    let choose = |subject: &Subject| {
        let version = wanted.find(&subject.versions(permanent || wanted != Version::Latest)?)?;
        let name = format!("Subject '{}' Version {}", subject.name, version.version);
        match (version.deleted, permanent) {
            (false, false) | (true, true) => Ok(vec![version]),
            (true, false) => Err(already_deleted(Code::VersionDeleted, &name)),
            (false, true) => Err(not_deleted(Code::VersionNotDeleted, &name)),
        }
    };
    reply(&delete(&request, &choose).await?.first())
}

/// Counts the versions that a deletion would mark, or remove if it is permanent.
pub(crate) async fn preview(request: Request) -> Result<DryRun, Error> {
    let versions = request.subject().await?.versions(request.query.permanent)?;
    let count = match request.path.version {
        Some(_) => request.version()?.find(&versions).map(|_| 1)?,
        None => versions.len() as u64,
    };
    Ok(DryRun::removing([("versions", count)]))
}

async fn delete(
    request: &Request,
    choose: &impl Fn(&Subject) -> Result<Vec<SchemaVersion>, Error>,
) -> Result<BTreeSet<u32>, Error> {
    for _ in 0..ATTEMPTS_MAX {
        let subject = request.subject().await?;
        let versions: BTreeSet<_> = choose(&subject)?.iter().map(|version| version.version).collect();
        check_writable(Some(&subject.name), &subject.state)?;
        let command = DeleteSchemas {
            subject: subject.name.clone(),
            revision: subject.state.revision,
            versions: versions.clone(),
            permanent: request.query.permanent,
        };
        let referenced = |problem: Problem| {
            let (version, name) = (problem.facts.actual.unwrap_or_default(), &subject.name);
            let how = if request.query.permanent { " permanently" } else { "" };
            refused(
                Code::Referenced,
                format!(
                    "One or more references exist to the schema in version {version} of subject {name}: delete them{how} first"
                ),
            )
        };
        // After an unknown outcome, another attempt could delete a second latest version.
        if applied(request.services.client.command(command).await, referenced)?.is_some() {
            return Ok(versions);
        }
    }
    Err(contended())
}

fn already_deleted(code: Code, name: &str) -> Error {
    refused(code, format!("{name} was soft deleted: remove it with permanent=true"))
}

fn not_deleted(code: Code, name: &str) -> Error {
    refused(
        code,
        format!("{name} was not deleted first before being permanently deleted: omit permanent=true"),
    )
}
