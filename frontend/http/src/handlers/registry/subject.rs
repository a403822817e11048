//! One revision of a subject, and the rules for changing it.

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::SubjectName;
use carnax_core::problem::{Problem, Reason};
use carnax_frontend_base::metadata_client::CommandError;
use carnax_rpc::{CompatibilityLevel, SchemaVersion, SubjectDescription, SubjectMode};

use super::reply::{Error, refused};
use crate::confluent::Code;

/// How often a change is checked. Each further attempt follows a successful change by another request.
pub(super) const ATTEMPTS_MAX: usize = 64;

pub(super) struct Subject {
    pub(super) name: SubjectName,
    pub(super) state: SubjectDescription,
}

/// A version in a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Version {
    Latest,
    Number(u32),
}

impl Version {
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        match text.parse() {
            Ok(number @ 1..=limits::SCHEMA_NUMBER_MAX) => Ok(Self::Number(number)),
            _ if text == "-1" || text.eq_ignore_ascii_case("latest") => Ok(Self::Latest),
            _ => {
                let max = limits::SCHEMA_NUMBER_MAX;
                let message = format!(
                    "The specified version '{text:.60}' is not a valid version id: expected 1 to {max}, or latest"
                );
                Err(refused(Code::InvalidVersion, message))
            }
        }
    }

    pub(super) fn find(self, versions: &[SchemaVersion]) -> Result<SchemaVersion, Error> {
        let (found, number) = match self {
            Self::Latest => (versions.last(), -1),
            Self::Number(number) => {
                (versions.iter().find(|known| known.version == number), i64::from(number))
            }
        };
        found.copied().ok_or_else(|| refused(Code::VersionNotFound, format!("Version {number} not found.")))
    }
}

impl Subject {
    /// The versions that are not deleted.
    pub(super) fn live(&self) -> Vec<SchemaVersion> {
        self.state.versions.iter().copied().filter(|version| !version.deleted).collect()
    }

    /// At least one version, or the error that the subject does not exist.
    pub(super) fn versions(&self, with_deleted: bool) -> Result<Vec<SchemaVersion>, Error> {
        let versions = if with_deleted { self.state.versions.clone() } else { self.live() };
        if versions.is_empty() { Err(not_found(&self.name)) } else { Ok(versions) }
    }
}

pub(super) fn not_found(subject: &SubjectName) -> Error {
    refused(Code::SubjectNotFound, format!("Subject '{subject}' not found."))
}

pub(super) fn compatibility(state: &SubjectDescription) -> CompatibilityLevel {
    state.config.compatibility.or(state.defaults.compatibility).unwrap_or_default()
}

pub(super) fn normalize(state: &SubjectDescription) -> Option<bool> {
    state.config.normalize.or(state.defaults.normalize)
}

pub(super) fn mode(state: &SubjectDescription) -> SubjectMode {
    match state.defaults.mode {
        Some(SubjectMode::ReadOnlyOverride) => SubjectMode::ReadOnlyOverride,
        default => state.config.mode.or(default).unwrap_or_default(),
    }
}

pub(super) fn check_writable(name: Option<&SubjectName>, state: &SubjectDescription) -> Result<(), Error> {
    match mode(state) {
        SubjectMode::ReadWrite | SubjectMode::Import => Ok(()),
        SubjectMode::ReadOnly | SubjectMode::ReadOnlyOverride => {
            let scope = name.map_or("The registry".to_owned(), |name| format!("Subject {name}"));
            Err(refused(
                Code::NotPermitted,
                format!("{scope} is in read-only mode: set the mode to READWRITE"),
            ))
        }
    }
}

/// The reply to a change; `None` if its revision is outdated. `conflict` describes that refusal of the command.
pub(super) fn applied<T>(
    result: Result<T, CommandError>,
    conflict: impl FnOnce(Problem) -> Error,
) -> Result<Option<T>, Error> {
    let problem = match result {
        Ok(reply) => return Ok(Some(reply)),
        Err(error) => error.into_problem(),
    };
    Err(match (problem.code, problem.reason()) {
        (ErrorCode::ConditionFailed, _) => return Ok(None),
        (ErrorCode::Conflict, _) => conflict(problem),
        (_, Some(Reason::RegistryFull)) => refused(Code::NotPermitted, problem.detail),
        (_, Some(Reason::ReferenceDeleted)) => refused(Code::InvalidSchema, problem.detail),
        _ => problem.into(),
    })
}

pub(super) fn contended() -> Error {
    Problem::new(ErrorCode::Unavailable, "subject changed repeatedly during the request; retry after a delay")
        .into()
}
