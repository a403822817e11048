//! Requests to a running LocalStack instance.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// LocalStack reads only the name of the service from this header and does not verify the signature.
fn authorization(service: &str) -> String {
    format!(
        "AWS4-HMAC-SHA256 Credential=test/20250101/us-east-1/{service}/aws4_request, SignedHeaders=host, Signature=0"
    )
}

/// A client of LocalStack.
#[derive(Debug)]
pub struct LocalStack {
    endpoint: String,
    client: Client<HttpConnector, Full<Bytes>>,
}

impl LocalStack {
    pub(crate) fn new(endpoint: String) -> Self {
        Self { endpoint, client: Client::builder(TokioExecutor::new()).build_http() }
    }

    /// The URL of all services.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Returns the keys of the first 1,000 objects in a bucket.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn keys(&self, bucket: &str) -> Result<Vec<String>> {
        let page = self.call(http::Method::GET, &format!("/{bucket}?list-type=2")).await?;
        let keys = page.split("<Key>").skip(1).filter_map(|rest| rest.split_once("</Key>"));
        Ok(keys.map(|(key, _)| key.to_owned()).collect())
    }

    /// Creates an empty object.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn create_object(&self, bucket: &str, key: &str) -> Result<()> {
        self.call(http::Method::PUT, &format!("/{bucket}/{key}")).await.map(drop)
    }

    /// Returns the names of all buckets.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn buckets(&self) -> Result<Vec<String>> {
        let page = self.call(http::Method::GET, "/").await?;
        let names = page.split("<Name>").skip(1).filter_map(|rest| rest.split_once("</Name>"));
        Ok(names.map(|(name, _)| name.to_owned()).collect())
    }

    /// Calls a Lambda function by its URL, with an access token if there is one, and returns the status and the body.
    ///
    /// # Errors
    /// If there is no response.
    pub async fn call_function(
        &self,
        url: &str,
        method: http::Method,
        path: &str,
        body: &str,
        token: Option<&str>,
    ) -> Result<(http::StatusCode, String)> {
        let url: http::Uri = url.parse()?;
        let host = url.authority().context("function URL without a host")?;
        // LocalStack selects the function by the `Host` header, so the name need not be resolvable.
        let mut request = http::Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.endpoint))
            .header(http::header::HOST, host.as_str())
            .header(http::header::CONTENT_TYPE, "application/json");
        if let Some(token) = token {
            request = request.header(http::header::AUTHORIZATION, format!("Bearer {token}"));
        }
        let request = request.body(Full::from(body.to_owned()))?;
        self.send(request).await.with_context(|| format!("no response from the function at {host}"))
    }

    /// Invokes a Lambda function by its name and returns its response.
    ///
    /// # Errors
    /// If the function does not exist or LocalStack does not respond.
    pub async fn invoke(&self, function: &str, payload: &str) -> Result<String> {
        let path = format!("/2015-03-31/functions/{function}/invocations");
        self.call_service("lambda", http::Method::POST, &path, payload).await
    }

    async fn call(&self, method: http::Method, path: &str) -> Result<String> {
        self.call_service("s3", method, path, "").await
    }

    async fn call_service(
        &self,
        service: &str,
        method: http::Method,
        path: &str,
        body: &str,
    ) -> Result<String> {
        let request = http::Request::builder()
            .method(&method)
            .uri(format!("{}{path}", self.endpoint))
            .header(http::header::AUTHORIZATION, authorization(service))
            .body(Full::from(body.to_owned()))?;
        let (status, body) = self.send(request).await.with_context(|| format!("{method} {path}"))?;
        ensure!(status.is_success(), "{method} {path} failed with status {status}: {body}");
        Ok(body)
    }

    async fn send(&self, request: http::Request<Full<Bytes>>) -> Result<(http::StatusCode, String)> {
        let response = tokio::time::timeout(REQUEST_TIMEOUT, async {
            let response = self.client.request(request).await?;
            let status = response.status();
            anyhow::Ok((status, response.into_body().collect().await?.to_bytes()))
        });
        let (status, body) = response.await.context("request timed out")??;
        Ok((status, String::from_utf8_lossy(&body).into_owned()))
    }
}
