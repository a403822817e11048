//! Sends the requests of the crate `object_store` with the HTTP client that S3 uses, so that all stores share TLS and the rules for proxies.

use async_trait::async_trait;
use aws_smithy_runtime_api::client::http::{HttpConnector as _, SharedHttpConnector};
use aws_smithy_types::body::SdkBody;
use http::HeaderValue;
use http_body_util::{BodyExt, Limited};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
    HttpService,
};

use super::errors::{HIERARCHICAL_NAMESPACE, Outcome, RequestFailure};
use crate::contract;
use crate::remote::attempt::{chain, is_connect_error};

/// The largest error response that is read.
const ERROR_BYTES_MAX: usize = 64 * 1024;

/// An extension of a put request: the checksum that Google verifies.
#[derive(Debug, Clone, Copy)]
pub(super) struct GoogleCrc32c(pub(super) u32);

#[derive(Debug, Clone)]
pub(super) struct Sender {
    pub(super) connector: SharedHttpConnector,
    pub(super) is_for_credentials: bool,
}

impl Sender {
    fn failure(&self, outcome: Outcome, message: String) -> HttpError {
        HttpError::new(
            HttpErrorKind::Unknown,
            RequestFailure { outcome, is_for_credentials: self.is_for_credentials, message },
        )
    }

    async fn refusal(&self, response: http::Response<SdkBody>) -> HttpError {
        let (head, body) = response.into_parts();
        let body = Limited::new(body, ERROR_BYTES_MAX)
            .collect()
            .await
            .map(|body| body.to_bytes())
            .unwrap_or_default();
        let body = String::from_utf8_lossy(&body);
        let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        // Responses to HEAD have no body.
        let code = header("x-ms-error-code").or_else(|| element(&body, "Code")).unwrap_or("no code");
        let text = element(&body, "Message").unwrap_or(&body);
        let text: String = text.chars().take(300).map(|it| if it.is_control() { ' ' } else { it }).collect();
        let status = head.status.as_u16();
        self.failure(
            Outcome::Refused { status, code: code.to_owned() },
            format!("status {status}, {code}: {text}"),
        )
    }
}

/// The text of the first element with this name in an error document.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

impl HttpConnector for Sender {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Sender {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if let Some(GoogleCrc32c(crc32c)) = request.extensions_mut().remove() {
            let hash = format!("crc32c={}", aws_smithy_types::base64::encode(crc32c.to_be_bytes()));
            request
                .headers_mut()
                .insert("x-goog-hash", HeaderValue::try_from(hash).expect("base64 is a valid header value"));
        }
        let is_check = request.uri().path().contains(contract::CHECK_FOLDER);
        let request = request.map(SdkBody::from_body_1_x).try_into();
        let request = request.map_err(|error| self.failure(Outcome::NotSent, chain(&error)))?;
        let response = self.connector.call(request).await.map_err(|error| {
            self.failure(
                if is_connect_error(&error) { Outcome::NotSent } else { Outcome::NoResponse },
                chain(&error),
            )
        })?;
        let mut response =
            response.try_into_http1x().map_err(|error| self.failure(Outcome::NoResponse, chain(&error)))?;
        // Azure's emulator answers a range that starts at the end of a blob with no bytes.
        if response.status() == 206
            && response.headers().get("content-length").is_some_and(|length| length == "0")
        {
            *response.status_mut() = http::StatusCode::RANGE_NOT_SATISFIABLE;
        }
        if !response.status().is_success() {
            return Err(self.refusal(response).await);
        }
        // Only accounts with a hierarchical namespace send this header. New clusters are refused; existing ones must stay readable.
        if response.headers().contains_key("x-ms-resource-type") {
            if is_check {
                return Err(self
                    .failure(Outcome::HierarchicalNamespace, "response with x-ms-resource-type".to_owned()));
            }
            carnax_platform::log_repeated!(
                error,
                reason = HIERARCHICAL_NAMESPACE,
                "unsupported object store"
            );
        }
        Ok(response.map(|body| {
            HttpResponseBody::new(
                body.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error)),
            )
        }))
    }
}
