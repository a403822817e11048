//! Requests to the schema registry and the identity provider of a source. Redirects are not followed.

use std::time::Duration;

use bytes::Bytes;
use carnax_platform::outbound::SimpleClient;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Request, StatusCode};

use super::connection::RESPONSE_BYTES_MAX;
use super::error::{Cause, printable};
use super::settings::Endpoint;
use super::transport::client_config;

const REQUEST_TIME_MAX: Duration = Duration::from_secs(30);

pub(super) struct HttpClient {
    client: SimpleClient,
    url: String,
    authorization: Option<String>,
}

impl HttpClient {
    pub(super) fn new(endpoint: &Endpoint) -> Result<Self, String> {
        let client = match &endpoint.tls {
            Some(tls) => SimpleClient::with_tls(client_config(tls)?),
            None => SimpleClient::new(None),
        };
        Ok(Self { client, url: endpoint.url.clone(), authorization: endpoint.authorization.clone() })
    }

    /// Posts a form, or else gets the path. `None` stands for status 404.
    pub(super) async fn send(&self, path: &str, form: Option<String>) -> Result<Option<Bytes>, Cause> {
        let url = format!("{}{path}", self.url);
        let failure = |reason: String| Cause::Http { url: url.clone(), reason: printable(&reason) };
        let request = self.request(&url, form).map_err(|error| failure(error.to_string()))?;
        match self.client.send(request, REQUEST_TIME_MAX, RESPONSE_BYTES_MAX).await {
            Ok((StatusCode::OK, body)) => Ok(Some(body)),
            Ok((StatusCode::NOT_FOUND, _)) => Ok(None),
            Ok((status, _)) => Err(failure(format!("status {status}; check the URL and its credentials"))),
            Err(error) => Err(failure(error.to_string())),
        }
    }

    fn request(&self, url: &str, form: Option<String>) -> http::Result<Request<String>> {
        let mut request = match form {
            Some(_) => Request::post(url).header(CONTENT_TYPE, "application/x-www-form-urlencoded"),
            None => Request::get(url),
        };
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        request.body(form.unwrap_or_default())
    }
}
