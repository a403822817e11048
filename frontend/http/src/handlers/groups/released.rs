//! Lists of groups for the Rust SDK before version 0.3, which rejects a whole page if a name is not [plain](GroupName::is_plain).
//!
//! Version 0.3 must get all names, and its first request is the same. But only it percent-encodes the cursor. So instead of a page with
//! such a name, both get an empty page whose cursor has a colon, and the next request shows the version.

use carnax_core::http::GroupsResponse;
use carnax_core::name::GroupName;
use http::header::{ACCEPT, USER_AGENT};
use http::{HeaderMap, Uri};

/// The end of that cursor. It sorts early, because frontends of earlier versions take the cursor for a name.
const PROBE: &str = "--:--";

/// The names that a client can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadableNames {
    All,
    Plain,
    Unknown,
}

/// The names that the client of a request can read, and its cursor without the probe.
pub(super) fn readable_names<'a>(
    uri: &Uri,
    headers: &HeaderMap,
    after: Option<&'a str>,
) -> (ReadableNames, Option<&'a str>) {
    let query = uri.query().unwrap_or_default();
    let is_released_sdk = !headers.contains_key(USER_AGENT)
        && headers.get(ACCEPT).is_some_and(|accept| accept == "application/json")
        && query.starts_with("prefix=")
        && query.split('&').skip(1).all(|parameter| parameter.starts_with("after="));
    match after.and_then(|after| after.strip_suffix(PROBE)) {
        _ if !is_released_sdk => (ReadableNames::All, after),
        None => (ReadableNames::Unknown, after),
        Some(after) => {
            let names = if query.ends_with(PROBE) { ReadableNames::Plain } else { ReadableNames::All };
            (names, Some(after).filter(|after| !after.is_empty()))
        }
    }
}

/// The empty page; `None` if its cursor would be too long.
pub(super) fn probe(after: Option<&str>) -> Option<GroupsResponse> {
    let cursor: GroupName = format!("{}{PROBE}", after.unwrap_or_default()).parse().ok()?;
    Some(GroupsResponse { groups: Vec::new(), next_after: Some(cursor) })
}
