//! Decides whether the requests to an endpoint are signed for AWS, and explains refusals by AWS.
//!
//! Design: `docs/dev/design/sdks.md`.

use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Request, StatusCode};

#[cfg(feature = "aws")]
use super::aws::Aws;
use super::endpoint::Endpoint;
use super::request::ApiResponse;
use crate::error::{EnvironmentError, RequestError};

/// Later parts of a message of AWS can contain the session token.
const QUOTED_CHARACTERS_MAX: usize = 180;

/// Which requests are signed with the AWS credentials of the process (Signature Version 4). Signing needs the feature
/// `aws`. A request with a token is never signed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sign {
    /// Those to Lambda function URLs, if there are credentials.
    #[default]
    FunctionUrls,
    /// All. Endpoints other than function URLs are taken for API Gateway.
    Aws,
    /// None.
    Off,
}

/// Parses a value of `CARNAX_SIGN`: `aws`, `off`, or the empty text for the default.
impl FromStr for Sign {
    type Err = EnvironmentError;

    fn from_str(text: &str) -> Result<Self, EnvironmentError> {
        match text.trim() {
            "" => Ok(Self::FunctionUrls),
            "aws" => Ok(Self::Aws),
            "off" => Ok(Self::Off),
            other => Err(EnvironmentError::new("CARNAX_SIGN", format!("{other}, expected aws or off"))),
        }
    }
}

/// Why a request has no signature.
pub(super) type Unsigned = Option<String>;

/// Signs the requests to one endpoint.
pub(super) struct Signer {
    endpoint: String,
    sign: Sign,
    is_function_url: bool,
    /// The region in the name of the host.
    region: Option<String>,
    aws: Aws,
    has_signed: AtomicBool,
    /// Why requests are not signed until AWS refuses one. A search for credentials can take seconds.
    suspended: Mutex<Unsigned>,
}

impl Signer {
    pub(super) fn new(endpoint: &Endpoint, sign: Sign) -> Self {
        let host = endpoint.host();
        let (is_function_url, region) = classify(&host);
        Self {
            endpoint: endpoint.to_string(),
            sign,
            is_function_url,
            region: region.map(str::to_owned),
            aws: Aws::default(),
            has_signed: AtomicBool::new(false),
            suspended: Mutex::new(None),
        }
    }

    /// Adds the headers of a signature, or returns why there is none. If it is dropped, the next call looks for
    /// credentials again.
    pub(super) async fn sign(&self, request: &mut Request<Bytes>) -> Result<Unsigned, RequestError> {
        let unsigned = match self.sign {
            _ if request.headers().contains_key(AUTHORIZATION) => {
                Some("the client has a token, which replaces the signature".to_owned())
            }
            Sign::Off => Some("signing is off".to_owned()),
            Sign::FunctionUrls if !self.is_function_url => Some("set CARNAX_SIGN=aws".to_owned()),
            Sign::FunctionUrls | Sign::Aws => self.suspended().clone(),
        };
        if unsigned.is_some() {
            return Ok(unsigned);
        }
        let service = if self.is_function_url { "lambda" } else { "execute-api" };
        let Err(reason) = self.aws.sign(request, service, self.region.as_deref()).await else {
            self.has_signed.store(true, Ordering::Relaxed);
            return Ok(None);
        };
        // A source of credentials that has worked before may recover.
        if self.has_signed.load(Ordering::Relaxed) {
            let source = Arc::new(SigningFailed(reason));
            return Err(RequestError::Connect { endpoint: self.endpoint.clone(), source });
        }
        if self.sign == Sign::Aws {
            return Err(RequestError::invalid(SigningFailed(reason)));
        }
        // LocalStack accepts such requests, so the first sign could otherwise be a refusal in production.
        tracing::warn!(
            endpoint = self.endpoint,
            reason,
            "cannot sign requests, which AWS refuses if it requires IAM"
        );
        *self.suspended() = Some(reason.clone());
        Ok(Some(reason))
    }

    /// Explains a response if it is a refusal by AWS. The next request then looks for credentials again.
    pub(super) fn refusal(&self, response: &ApiResponse, unsigned: Option<&str>) -> Option<RequestError> {
        let content_type = response.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let is_from_frontend = content_type.is_some_and(|text| text.contains("problem+json"));
        let is_aws = self.region.is_some() || self.sign == Sign::Aws;
        if !is_aws || response.status != StatusCode::FORBIDDEN || is_from_frontend {
            return None;
        }
        *self.suspended() = None;
        self.aws.forget();
        let text: String =
            String::from_utf8_lossy(&response.body).chars().take(QUOTED_CHARACTERS_MAX).collect();
        let answer = format!("AWS refused the request ({})", text.trim().replace(char::is_control, " "));
        let actions = if self.is_function_url {
            "lambda:InvokeFunctionUrl and lambda:InvokeFunction"
        } else {
            "execute-api:Invoke"
        };
        Some(response.unexpected(match unsigned {
            Some(reason) => format!("{answer}, which was not signed: {reason}"),
            None => format!("{answer}: check that the credentials are valid and allow {actions}"),
        }))
    }

    fn suspended(&self) -> MutexGuard<'_, Unsigned> {
        self.suspended.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("cannot sign the request: {0}")]
struct SigningFailed(String);

/// Whether a host is a function URL, and its region if it is one or belongs to API Gateway.
fn classify(host: &str) -> (bool, Option<&str>) {
    let is_region = |text: &str| text.contains('-') && text.ends_with(|last: char| last.is_ascii_digit());
    match host.splitn(4, '.').collect::<Vec<_>>()[..] {
        [_, "lambda-url", region, "on.aws" | "localhost" | "localhost.localstack.cloud"]
            if is_region(region) =>
        {
            (true, Some(region))
        }
        [_, "execute-api", region, _] if is_region(region) => (false, Some(region)),
        _ => (false, None),
    }
}

/// Without the feature, there are never credentials.
#[cfg(not(feature = "aws"))]
#[derive(Default)]
struct Aws {}

#[cfg(not(feature = "aws"))]
impl Aws {
    async fn sign(&self, _: &mut Request<Bytes>, _: &str, _: Option<&str>) -> Result<(), String> {
        Err("the feature `aws` of the crate carnax is missing: enable it".to_owned())
    }

    fn forget(&self) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_names_the_service_and_the_region() {
        for (host, expected) in [
            ("id.lambda-url.us-gov-west-1.on.aws", (true, Some("us-gov-west-1"))),
            ("id.lambda-url.us-east-1.localhost.localstack.cloud", (true, Some("us-east-1"))),
            ("id.execute-api.eu-west-1.amazonaws.com", (false, Some("eu-west-1"))),
            ("id.execute-api.localhost.localstack.cloud", (false, None)),
            ("id.lambda-url.eu-west-1.on.aws.example.com", (false, None)),
            ("127.0.0.1", (false, None)),
        ] {
            assert_eq!(classify(host), expected, "{host}");
        }
    }
}
