//! Recognizes the credentials in a request or a SASL message.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use carnax_core::access::Token;
use http::Request;
use http::header::AUTHORIZATION;

use super::evidence::Evidence;
use crate::iam::IamCaller;

#[derive(Clone)]
#[expect(missing_debug_implementations, reason = "contains secrets, which must not be logged")]
pub enum Presented {
    Nothing,
    Invalid(&'static str),
    Token(Token),
    Evidence(Arc<Evidence>),
    Password { user: String, password: String },
    Iam(IamCaller),
}

impl Presented {
    /// The `Authorization` header, or else the IAM caller or the certificate of the connection.
    pub fn of<B>(request: &Request<B>) -> Self {
        let mut values = request.headers().get_all(AUTHORIZATION).iter();
        match (values.next(), values.next()) {
            (Some(_), Some(_)) => Self::Invalid("duplicate Authorization header"),
            (Some(value), None) => value.to_str().ok().and_then(Self::of_header).unwrap_or(Self::Invalid(
                "invalid Authorization header: expected `Bearer carnax_<id>_<secret>`, a JWT, or Basic",
            )),
            (None, _) => {
                if let Some(caller) = request.extensions().get::<IamCaller>() {
                    return Self::Iam(caller.clone());
                }
                // Browsers also present their certificate for requests that a foreign page makes.
                let site = request.headers().get("sec-fetch-site");
                let is_own = site.is_none_or(|site| site == "same-origin" || site == "none");
                let certificate = request.extensions().get::<Arc<Evidence>>().filter(|_| is_own);
                certificate.cloned().map_or(Self::Nothing, Self::Evidence)
            }
        }
    }

    /// An access token or a JWT, which begins with an encoded JSON object.
    pub fn of_bearer(text: &str) -> Option<Self> {
        if ["eyJ", "eyA", "ewo", "ew0"].iter().any(|start| text.starts_with(start))
            && text.split('.').count() == 3
        {
            return Some(Self::Evidence(Evidence::of_jwt(text.trim_end())));
        }
        text.parse().ok().map(Self::Token)
    }

    /// If the password is an access token or a JWT, the user name is ignored.
    pub fn of_password(user: &str, password: &str) -> Self {
        Self::of_bearer(password)
            .unwrap_or_else(|| Self::Password { user: user.to_owned(), password: password.to_owned() })
    }

    /// Schemes are case-insensitive (RFC 9110, section 11.1).
    fn of_header(value: &str) -> Option<Self> {
        let (scheme, text) = value.trim().split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Self::of_bearer(text.trim());
        }
        let pair = STANDARD.decode(text.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
        let (user, password) = str::from_utf8(&pair).ok()?.split_once(':')?;
        Some(Self::of_password(user, password))
    }
}
