//! The parts of a signed JWT (RFC 7515, RFC 7519), and the checks of its claims.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::access::unauthenticated;

/// Leaves room in a SASL message, and in the headers of an HTTP/2 request.
const JWT_BYTES_MAX: usize = 15 * 1024;
const ALGORITHMS: [&str; 5] = ["RS256", "PS256", "ES256", "EdDSA", "Ed25519"];

/// A token whose signature is not verified.
pub(super) struct Jwt<'a> {
    pub(super) header: Header,
    claims: Map<String, Value>,
    pub(super) signed: &'a str,
    pub(super) signature: Vec<u8>,
}

/// Keys and URLs of keys in the header are ignored.
#[derive(Deserialize)]
pub(super) struct Header {
    pub(super) alg: String,
    pub(super) kid: Option<String>,
    crit: Option<Value>,
}

impl<'a> Jwt<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, Problem> {
        if text.len() > JWT_BYTES_MAX {
            return Err(unauthenticated(&format!(
                "JWT too large: {} bytes, limit {JWT_BYTES_MAX}",
                text.len()
            )));
        }
        let jwt = Self::split(text).ok_or_else(|| unauthenticated("malformed JWT"))?;
        let Header { alg, crit, .. } = &jwt.header;
        if !ALGORITHMS.contains(&alg.as_str()) {
            let expected = ALGORITHMS.join(", ");
            return Err(unauthenticated(&format!(
                "unsupported algorithm of the JWT: {alg:.20}, expected {expected}"
            )));
        }
        if crit.is_some() {
            return Err(unauthenticated("unsupported critical extension in the JWT"));
        }
        Ok(jwt)
    }

    fn split(text: &'a str) -> Option<Self> {
        let decode = |part| URL_SAFE_NO_PAD.decode(part).ok();
        let (signed, signature) = text.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        Some(Self {
            header: serde_json::from_slice(&decode(header)?).ok()?,
            claims: serde_json::from_slice(&decode(claims)?).ok()?,
            signed,
            signature: decode(signature)?,
        })
    }

    /// The claim with this name, or else at this path, such as `realm_access.roles`.
    pub(super) fn claim(&self, name: &str) -> Option<&Value> {
        self.claims.get(name).or_else(|| {
            let (first, rest) = name.split_once('.')?;
            rest.split('.').try_fold(self.claims.get(first)?, |value, key| value.get(key))
        })
    }

    pub(super) fn text(&self, name: &str) -> Result<&str, Problem> {
        self.claim(name).and_then(Value::as_str).ok_or_else(|| invalid_claim(name, "a string"))
    }

    /// A claim that is absent, one string, or a list of them.
    pub(super) fn texts(&self, name: &str) -> Result<Vec<&str>, Problem> {
        let texts = match self.claim(name) {
            None | Some(Value::Null) => Some(Vec::new()),
            Some(Value::Array(values)) => values.iter().map(Value::as_str).collect(),
            Some(value) => value.as_str().map(|text| vec![text]),
        };
        texts.ok_or_else(|| invalid_claim(name, "strings"))
    }

    pub(super) fn time(&self, name: &str) -> Result<Timestamp, Problem> {
        let seconds = self.claim(name).and_then(|value| Duration::try_from_secs_f64(value.as_f64()?).ok());
        Ok(Timestamp::EPOCH.saturating_add(seconds.ok_or_else(|| invalid_claim(name, "seconds since 1970"))?))
    }

    pub(super) fn check_audience(&self, accepted: &[String]) -> Result<(), Problem> {
        let audiences = self.texts("aud")?;
        if accepted.iter().any(|audience| audiences.contains(&audience.as_str())) {
            return Ok(());
        }
        let (actual, expected) = (audiences.join(", "), accepted.join(" or "));
        Err(unauthenticated(&format!("wrong audience of the JWT: [{actual:.200}], expected {expected}")))
    }
}

fn invalid_claim(name: &str, expected: &str) -> Problem {
    unauthenticated(&format!("claim {name} of the JWT is missing or invalid: expected {expected}"))
}
