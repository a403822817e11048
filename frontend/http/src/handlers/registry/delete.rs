//! The routes that delete subjects and versions. Only what is marked as deleted can be deleted permanently.
//!
//! The SDKs of version 0.7 ask for one dry run of both steps, so that of a permanent deletion also accepts versions without the mark.

use std::collections::BTreeSet;
use std::future::ready;

use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_rpc::{DeleteSchemas, SchemaVersion};

use super::reply::{Error, Reply, refused, reply};
use super::request::Request;
use super::subject::{ATTEMPTS_MAX, Subject, Version, applied, check_writable, contended};
use crate::confluent::Code;
use crate::dry_run::DryRun;
use crate::plan::{Mode, Outcome};

pub(crate) async fn subject(mode: Mode, request: Request) -> Result<Outcome, Error> {
    let permanent = request.query.permanent;
    let choose = |subject: &Subject| {
        let (all, live) = (subject.versions(true)?, subject.live());
        let name = format!("Subject '{}'", subject.name);
        match (live.is_empty(), permanent) {
            (false, false) => Ok(live),
            (true, true) => Ok(all),
            (true, false) => Err(already_deleted(Code::SubjectDeleted, &name)),
            (false, true) if mode.is_dry_run() => Ok(all),
            (false, true) => Err(not_deleted(Code::SubjectNotDeleted, &name)),
        }
    };
    delete(&mode, &request, &choose, reply).await
}

pub(crate) async fn version(mode: Mode, request: Request) -> Result<Outcome, Error> {
    let (wanted, permanent) = (request.version()?, request.query.permanent);
    let choose = |subject: &Subject| {
        let version = wanted.find(&subject.versions(permanent || wanted != Version::Latest)?)?;
        let name = format!("Subject '{}' Version {}", subject.name, version.version);
        match (version.deleted, permanent) {
            (false, false) | (true, true) => Ok(vec![version]),
            (true, false) => Err(already_deleted(Code::VersionDeleted, &name)),
            (false, true) if mode.is_dry_run() => Ok(vec![version]),
            (false, true) => Err(not_deleted(Code::VersionNotDeleted, &name)),
        }
    };
    delete(&mode, &request, &choose, |versions| reply(&versions.first())).await
}

async fn delete(
    mode: &Mode,
    request: &Request,
    choose: &impl Fn(&Subject) -> Result<Vec<SchemaVersion>, Error>,
    respond: fn(&BTreeSet<u32>) -> Reply,
) -> Result<Outcome, Error> {
    for _ in 0..ATTEMPTS_MAX {
        let subject = request.subject().await?;
        let chosen = choose(&subject)?;
        check_writable(Some(&subject.name), &subject.state)?;
        let permanent = chosen.iter().all(|version| version.deleted);
        let changed = chosen.iter().filter(|version| version.deleted == permanent);
        let versions: BTreeSet<_> = changed.map(|version| version.version).collect();
        let command = DeleteSchemas {
            subject: subject.name.clone(),
            revision: subject.state.revision,
            versions: versions.clone(),
            permanent,
        };

        let note = (request.query.permanent && !permanent)
            .then_some("this includes the deletion without permanent=true, which must come first");
        let counts = ready(Ok(DryRun::removing([("versions", chosen.len() as u64)]).with_note(note)));
        let execute = |command: DeleteSchemas| async {
            request.services.client.command(command).await?;
            Ok(respond(&versions))
        };
        let outcome = mode.run_command(command, counts, execute).await.map_err(CommandError::from);
        let referenced = |problem: Problem| {
            let (version, name) = (problem.facts.actual.unwrap_or_default(), &subject.name);
            let how = if permanent { " permanently" } else { "" };
            refused(
                Code::Referenced,
                format!(
                    "One or more references exist to the schema in version {version} of subject {name}: delete them{how} first"
                ),
            )
        };
        // After an unknown outcome, another attempt could delete a second latest version.
        if let Some(outcome) = applied(outcome, referenced)? {
            return Ok(outcome);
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
