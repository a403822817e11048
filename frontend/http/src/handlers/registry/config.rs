//! `/config` and `/mode`: the settings of the subject in the path, or without one their defaults.

use std::collections::BTreeMap;

use axum::body::Body;
use carnax_rpc::{
    CompatibilityLevel, ConfigureSubject, SubjectConfig, SubjectDescription, SubjectMode, VersionFilter,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::candidate::is_blank;
use super::reply::{Error, Reply, refused, reply};
use super::request::Request;
use super::subject::{self, ATTEMPTS_MAX, applied, check_writable, contended};
use crate::confluent::Code;
use crate::parameters::quoted;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ConfigBody {
    compatibility: Option<String>,
    /// The name in responses, which some clients send back.
    compatibility_level: Option<String>,
    normalize: Option<bool>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

#[derive(Debug, Deserialize)]
struct ModeBody {
    mode: Option<String>,
}

pub(crate) async fn get(request: Request) -> Reply {
    let name = request.subject_name()?;
    let state = request.describe(name.as_ref()).await?;
    if let Some(name) = name.filter(|_| !has_config(&state) && !request.query.default_to_global) {
        return Err(refused(
            Code::NoCompatibility,
            format!("Subject '{name}' does not have subject-level compatibility configured"),
        ));
    }
    reply(&document("compatibilityLevel", &state))
}

pub(crate) async fn put(request: Request, body: Body) -> Reply {
    let body: ConfigBody = request.body(body).await?;
    if let Some((name, _)) = body.others.iter().find(|(_, value)| !is_blank(value)) {
        let message = format!("unsupported setting {}: expected compatibility or normalize", quoted(name));
        return Err(refused(Code::NotPermitted, message));
    }
    let expected =
        "NONE, BACKWARD, FORWARD, FULL, BACKWARD_TRANSITIVE, FORWARD_TRANSITIVE or FULL_TRANSITIVE";
    let level = body.compatibility.or(body.compatibility_level);
    let level: Option<CompatibilityLevel> =
        level.map(|text| choice(&text, Code::InvalidCompatibility, expected)).transpose()?;
    let updated = |config: SubjectConfig| SubjectConfig {
        compatibility: level.or(config.compatibility),
        normalize: body.normalize.or(config.normalize),
        ..config
    };
    let name = request.subject_name()?;
    let mut state =
        change(&request, &|state| check_writable(name.as_ref(), state).map(|()| updated(state.config)))
            .await?;
    state.config = updated(state.config);
    reply(&document("compatibility", &state))
}

/// Returns the former settings.
pub(crate) async fn delete(request: Request) -> Reply {
    let cleared = |state: &SubjectDescription| {
        check_writable(request.subject_name()?.as_ref(), state)?;
        Ok(SubjectConfig { mode: state.config.mode, ..SubjectConfig::default() })
    };
    let former = change(&request, &cleared).await?;
    if let Some(name) = request.subject_name()?.filter(|_| !has_config(&former)) {
        return Err(subject::not_found(&name));
    }
    reply(&document("compatibilityLevel", &former))
}

pub(crate) async fn get_mode(request: Request) -> Reply {
    let name = request.subject_name()?;
    let state = request.describe(name.as_ref()).await?;
    if let Some(name) = name.filter(|_| state.config.mode.is_none() && !request.query.default_to_global) {
        return Err(refused(
            Code::NoMode,
            format!("Subject '{name}' does not have subject-level mode configured"),
        ));
    }
    reply(&json!({"mode": subject::mode(&state)}))
}

pub(crate) async fn put_mode(request: Request, body: Body) -> Reply {
    let ModeBody { mode } = request.body(body).await?;
    let expected = "READWRITE, READONLY, READONLY_OVERRIDE or IMPORT";
    let mode = choice(&mode.unwrap_or_default(), Code::InvalidMode, expected)?;
    if mode == SubjectMode::Import && !request.query.force {
        check_import(&request).await?;
    }
    change(&request, &|state| Ok(SubjectConfig { mode: Some(mode), ..state.config })).await?;
    reply(&json!({"mode": mode}))
}

/// Returns the former mode.
pub(crate) async fn delete_mode(request: Request) -> Reply {
    let former =
        change(&request, &|state| Ok(SubjectConfig { mode: None, ..state.config })).await?.config.mode;
    if let Some(name) = request.subject_name()?.filter(|_| former.is_none()) {
        return Err(subject::not_found(&name));
    }
    reply(&json!({"mode": former.unwrap_or_default()}))
}

/// Refuses to start an import among existing versions, with which it may collide halfway.
async fn check_import(request: &Request) -> Result<(), Error> {
    let name = request.subject_name()?;
    let state = request.describe(name.as_ref()).await?;
    let is_empty = match name {
        Some(_) => state.versions.iter().all(|version| version.deleted),
        None => request
            .schemas()
            .versions(VersionFilter::Prefix(String::new()))
            .await?
            .iter()
            .all(|(_, version)| version.deleted),
    };
    if is_empty || subject::mode(&state) == SubjectMode::Import {
        return Ok(());
    }
    Err(refused(
        Code::NotPermitted,
        "Cannot import since found existing subjects: use force=true to import beside them",
    ))
}

/// Replaces the configuration, and returns the state before that.
async fn change(
    request: &Request,
    new: &(dyn Fn(&SubjectDescription) -> Result<SubjectConfig, Error> + Sync),
) -> Result<SubjectDescription, Error> {
    for _ in 0..ATTEMPTS_MAX {
        let subject = request.subject_name()?;
        let state = request.describe(subject.as_ref()).await?;
        let command = ConfigureSubject {
            subject,
            revision: state.revision,
            config: new(&state)?,
            token: request.caller.account().cloned(),
        };
        if command.config == state.config
            || applied(request.services.client.command(command).await, Error::from)?.is_some()
        {
            return Ok(state);
        }
    }
    Err(contended())
}

fn has_config(state: &SubjectDescription) -> bool {
    state.config.compatibility.is_some() || state.config.normalize.is_some()
}

fn document(level_field: &str, state: &SubjectDescription) -> Value {
    let mut document = json!({level_field: subject::compatibility(state)});
    if let Some(normalize) = subject::normalize(state) {
        document["normalize"] = normalize.into();
    }
    document
}

fn choice<T: DeserializeOwned>(text: &str, code: Code, expected: &str) -> Result<T, Error> {
    let what = if matches!(code, Code::InvalidMode) { "mode" } else { "compatibility level" };
    serde_json::from_value(text.to_ascii_uppercase().into())
        .map_err(|_| refused(code, format!("Invalid {what} {}: expected {expected}", quoted(text))))
}
