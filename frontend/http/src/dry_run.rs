//! Refuses `dry_run` wherever a route would ignore it, so that no request for a dry run is executed.
//!
//! A route with a dry run has the field in its document. The other documents, including those of appends, refuse all
//! unknown fields. That leaves queries, documents that may have unknown fields, and the bodies of routes that need none.
//! Other spellings, such as `dryRun`, count too. Only the value `false` asks for the execution.

use carnax_core::problem::Problem;
use http::{Method, Uri};
use serde_json::{Map, Value};

use super::parameters;

/// The name as [`folded`] returns it.
const NAME: &str = "dryrun";
const UNSUPPORTED: &str = "is not supported by this route";

/// Allocates nothing for an ordinary query, because every request passes here. A read changes nothing anyway.
pub(crate) fn check_query(method: &Method, uri: &Uri) -> Result<(), Problem> {
    let Some(query) = uri.query().filter(|_| !method.is_safe()) else { return Ok(()) };
    let mut names = query.split('&').map(|pair| pair.split_once('=').map_or(pair, |(name, _)| name));
    if !names.any(|name| is_name(name) || name.contains('%')) {
        return Ok(());
    }
    let pairs: Vec<(String, String)> = parameters::query(uri)?;
    let is_asked = pairs.iter().any(|(name, value)| is_name(name) && !value.eq_ignore_ascii_case("false"));
    refuse_if(is_asked, "is not a query parameter; the routes with a dry run take it in the JSON body")
}

/// Checks only the names of the fields, because a value such as a schema may contain the word.
pub(crate) fn check_document(document: &[u8]) -> Result<(), Problem> {
    let Ok(fields) = serde_json::from_slice::<Map<_, _>>(document) else { return check_text(document) };
    refuse_if(fields.iter().any(|(name, value)| is_name(name) && *value != Value::Bool(false)), UNSUPPORTED)
}

/// Checks a body that no handler parses. It may be a form, or JSON whose quotes a shell has removed.
pub(crate) fn check_text(body: &[u8]) -> Result<(), Problem> {
    let text: String = folded(body).collect();
    refuse_if(text.split(NAME).skip(1).any(|value| !value.starts_with("false")), UNSUPPORTED)
}

/// Checks a request that removes everything. An option such as `state=dead` or `validate_only` shows that it expects less.
pub(crate) fn check_no_options(uri: &Uri, body: &[u8]) -> Result<(), Problem> {
    check_text(body)?;
    let mut options: Map<String, Value> = parameters::query(uri)?;
    options.extend(serde_json::from_slice::<Map<_, _>>(body).unwrap_or_default());
    // These parameters sign a URL.
    let Some(name) = options.keys().find(|name| !is_name(name) && !name.starts_with("X-Amz-")) else {
        return Ok(());
    };
    Err(parameters::invalid(&format!("request not executed: {} {UNSUPPORTED}", parameters::quoted(name))))
}

fn is_name(name: &str) -> bool {
    folded(name.as_bytes()).eq(NAME.chars())
}

/// The letters and digits, in lower case.
fn folded(text: &[u8]) -> impl Iterator<Item = char> {
    text.iter().filter(|byte| byte.is_ascii_alphanumeric()).map(|byte| byte.to_ascii_lowercase().into())
}

fn refuse_if(is_asked: bool, reason: &str) -> Result<(), Problem> {
    if is_asked {
        return Err(parameters::invalid(&format!("request not executed: dry_run {reason}")));
    }
    Ok(())
}
