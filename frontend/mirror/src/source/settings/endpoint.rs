//! The entries of an HTTP service.

use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::Uri;

use super::tls::Tls;
use crate::source::properties::{Properties, split};

/// A schema registry or an identity provider.
#[derive(PartialEq, Eq)]
#[expect(missing_debug_implementations, reason = "contains secrets, which must not be logged")]
pub struct Endpoint {
    pub(in crate::source) url: String,
    pub(in crate::source) authorization: Option<String>,
    pub(in crate::source) tls: Option<Tls>,
}

impl Endpoint {
    /// `inherited` is the `user:password` of the login at the brokers.
    pub(super) fn registry(
        file: &mut Properties,
        inherited: Option<String>,
        folder: &Path,
    ) -> Result<Option<Self>, String> {
        let basic_source = file.choose("basic.auth.credentials.source", &["USER_INFO", "SASL_INHERIT"])?;
        let Some(urls) = file.take("schema.registry.url") else { return Ok(None) };
        // The others are replicas.
        let url = split(&urls).next().unwrap_or_default().trim_end_matches('/');
        // A comma in a password must not make its first half an address.
        let is_https = is_https("schema.registry.url", if urls.contains('@') { &urls } else { url })?;
        let tls = is_https.then(|| Tls::parse(file, "schema.registry.ssl", folder)).transpose()?;
        file.choose("bearer.auth.credentials.source", &["STATIC_TOKEN"])?;
        let authorization = if let Some(token) = file.take("bearer.auth.token") {
            Some(format!("Bearer {token}"))
        } else if basic_source == "SASL_INHERIT" {
            Some(basic(&inherited.ok_or("basic.auth.credentials.source: SASL_INHERIT needs PLAIN or SCRAM")?))
        } else {
            file.take("basic.auth.user.info").as_deref().map(basic)
        };
        Ok(Some(Self { url: url.to_owned(), authorization, tls }))
    }

    pub(super) fn identity_provider(file: &mut Properties, folder: &Path) -> Result<Self, String> {
        let url = file.require("sasl.oauthbearer.token.endpoint.url")?;
        let mut credentials =
            [file.require("sasl.oauthbearer.client.id")?, file.require("sasl.oauthbearer.client.secret")?];
        if file.choose("sasl.oauthbearer.header.urlencode", &["false", "true"])? == "true" {
            credentials = credentials.map(|part| form_urlencoded::byte_serialize(part.as_bytes()).collect());
        }
        let is_https = is_https("sasl.oauthbearer.token.endpoint.url", &url)?;
        let tls = is_https.then(|| Tls::parse(file, "https", folder)).transpose()?;
        Ok(Self { url, authorization: Some(basic(&credentials.join(":"))), tls })
    }
}

fn is_https(name: &str, url: &str) -> Result<bool, String> {
    let uri = url.parse::<Uri>().ok().filter(|_| !url.contains(['@', ',']));
    match uri.as_ref().and_then(Uri::scheme_str) {
        Some(scheme @ ("http" | "https")) => Ok(scheme == "https"),
        _ => Err(format!("{name}: expected an http or https URL without credentials")),
    }
}

fn basic(credentials: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(credentials))
}
