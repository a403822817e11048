//! Requests to the schema registry and the identity provider of a source. Redirects are not followed.

use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use bytes::Bytes;
use carnax_platform::network::Network;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::TokioIo;

use super::connection::RESPONSE_BYTES_MAX;
use super::error::Cause;
use super::settings::Endpoint;
use super::transport::Transport;

const REQUEST_TIME_MAX: Duration = Duration::from_secs(30);

pub(super) struct HttpClient {
    transport: Transport,
    url: String,
    authorization: Option<String>,
}

impl HttpClient {
    pub(super) fn new(network: Arc<dyn Network>, endpoint: &Endpoint) -> Result<Self, String> {
        let transport = Transport::new(network, endpoint.tls.as_ref())?;
        Ok(Self { transport, url: endpoint.url.clone(), authorization: endpoint.authorization.clone() })
    }

    /// Posts a form, or else gets the path. `None` stands for status 404.
    pub(super) async fn send(&self, path: &str, form: Option<String>) -> Result<Option<Bytes>, Cause> {
        let url = format!("{}{path}", self.url);
        let reason = match tokio::time::timeout(REQUEST_TIME_MAX, Box::pin(self.exchange(&url, form))).await {
            Ok(Ok((StatusCode::OK, body))) => return Ok(Some(body)),
            Ok(Ok((StatusCode::NOT_FOUND, _))) => return Ok(None),
            Ok(Ok((status, _))) => format!("status {status}; check the URL and its credentials"),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("timed out after {REQUEST_TIME_MAX:?}"),
        };
        Err(Cause::Http { url, reason })
    }

    async fn exchange(&self, url: &str, form: Option<String>) -> Result<(StatusCode, Bytes), BoxError> {
        let uri: Uri = url.parse()?;
        let (authority, path) = uri.authority().zip(uri.path_and_query()).ok_or("invalid URL")?;
        let mut request = match form {
            Some(_) => Request::post(path.as_str()).header(CONTENT_TYPE, "application/x-www-form-urlencoded"),
            None => Request::get(path.as_str()),
        };
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let body = Full::new(Bytes::from(form.unwrap_or_default()));
        let request = request.header(HOST, authority.as_str()).body(body)?;
        let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
        let stream = self.transport.connect(&format!("{}:{port}", authority.host())).await?;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        // The connection ends when the sender is dropped.
        let receiving = async move {
            let (head, body) = sender.send_request(request).await?.into_parts();
            Ok((head.status, Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes()))
        };
        futures::future::join(receiving, connection).await.0
    }
}
