//! Parses path parameters, queries and headers.

use std::borrow::Cow;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::header;
use carnax_core::id::{MessageId, PartitionIndex, TopicId};
use carnax_core::name::{GroupName, MemberId, ProducerId};
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use http::{HeaderMap, Uri};
use serde::de::DeserializeOwned;

use super::units;

pub(crate) fn topic(text: &str) -> Result<TopicName, Problem> {
    text.parse().map_err(|error| Problem::new(ErrorCode::InvalidValue, error))
}

pub(crate) fn partition(text: &str) -> Result<PartitionIndex, Problem> {
    let number = text.parse().map(PartitionIndex);
    number.map_err(|_| invalid(&format!("invalid partition {}: expected a number", quoted(text))))
}

pub(crate) fn group(text: &str) -> Result<GroupName, Problem> {
    text.parse().map_err(|error| Problem::new(ErrorCode::InvalidValue, error))
}

pub(crate) fn member(text: &str) -> Result<MemberId, Problem> {
    text.parse().map_err(|error| Problem::new(ErrorCode::InvalidValue, error))
}

pub(crate) fn message_id(text: &str) -> Result<MessageId, Problem> {
    text.parse().map_err(|error| Problem::new(ErrorCode::InvalidValue, error))
}

/// Whether the response to an append is to have the id of each record.
pub(crate) fn wants_ids(headers: &HeaderMap) -> Result<bool, Problem> {
    let parse = |text: &str| {
        text.parse()
            .map_err(|_| invalid(&format!("header carnax-ids: expected true or false, got {}", quoted(text))))
    };
    text_header(headers, "carnax-ids")?.map_or(Ok(false), parse)
}

/// The queue that must read the records of an append.
pub(crate) fn reader(headers: &HeaderMap) -> Result<Option<GroupName>, Problem> {
    let parse = |text| match percent_encoding::percent_decode_str(text).decode_utf8() {
        Ok(name) => group(&name),
        Err(_) => Err(invalid("header carnax-queue: expected percent-encoded UTF-8")),
    };
    text_header(headers, "carnax-queue")?.map(parse).transpose()
}

pub(crate) fn producer(text: &str) -> Result<ProducerId, Problem> {
    text.parse().map_err(|error| Problem::new(ErrorCode::InvalidValue, error))
}

/// A parameter with a time. `others` lists its other values for the message.
pub(crate) fn time(name: &str, text: &str, others: &str) -> Result<Timestamp, Problem> {
    let expected = "a timestamp in milliseconds, or a time such as 2026-12-23T10:00:00Z";
    units::query_time(text)
        .ok_or_else(|| invalid(&format!("invalid {name} {}: expected {others}{expected}", quoted(text))))
}

/// The page size of a list.
///
/// # Errors
/// `invalid_value` unless it is from 1 to `max`.
pub(crate) fn limit(limit: Option<u32>, default: u32, max: u32) -> Result<u32, Problem> {
    in_range("limit", limit.unwrap_or(default).into(), 1, max)
}

/// # Errors
/// `invalid_value` unless the value is from `min` to `max`.
pub(crate) fn in_range(name: &str, value: u64, min: u32, max: u32) -> Result<u32, Problem> {
    u32::try_from(value).ok().filter(|value| (min..=max).contains(value)).ok_or_else(|| {
        invalid(&format!("invalid {name} {value}: expected {min} to {max}"))
            .with(|facts| facts.limit = Some(max.into()))
    })
}

/// Parses the query of a URI.
///
/// # Errors
/// `invalid_value`, naming the parameter.
pub(crate) fn query<T: DeserializeOwned>(uri: &Uri) -> Result<T, Problem> {
    let plain = match units::plain_query(uri.query().unwrap_or_default()) {
        Cow::Owned(query) => format!("/?{query}").parse().ok(),
        Cow::Borrowed(_) => None,
    };
    let parsed = axum::extract::Query::<T>::try_from_uri(plain.as_ref().unwrap_or(uri));
    parsed.map(|query| query.0).map_err(|rejection| invalid(&rejection.body_text()))
}

/// The topic id that the client expects, if any.
pub(crate) fn topic_id(headers: &HeaderMap) -> Result<Option<TopicId>, Problem> {
    text_header(headers, header::TOPIC_ID)?
        .map(|text| text.parse().map_err(|error| invalid(&format!("header {}: {error}", header::TOPIC_ID))))
        .transpose()
}

/// The partition count with which the client routed the records, if any.
pub(crate) fn partition_count(headers: &HeaderMap) -> Result<Option<u32>, Problem> {
    let parse = |text: &str| {
        text.parse().map_err(|_| {
            invalid(&format!("header {}: expected a number, got {}", header::PARTITION_COUNT, quoted(text)))
        })
    };
    text_header(headers, header::PARTITION_COUNT)?.map(parse).transpose()
}

/// The value of a header that must be text, if present.
pub(crate) fn text_header<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Problem> {
    headers
        .get(name)
        .map(|value| {
            value.to_str().map_err(|_| invalid(&format!("header {name}: expected visible ASCII text")))
        })
        .transpose()
}

/// The media type of a header, in lower case and without parameters; empty if absent.
pub(crate) fn media_type(headers: &HeaderMap, name: http::header::HeaderName) -> String {
    let text = headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    text.split([';', ',']).next().unwrap_or_default().trim().to_ascii_lowercase()
}

pub(crate) fn invalid(detail: &str) -> Problem {
    Problem::new(ErrorCode::InvalidValue, detail)
}

/// Quotes client input for an error message, truncated.
pub(crate) fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(100).collect::<String>())
}
