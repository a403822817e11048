//! Requests to a provider, with limits of time and size.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use carnax_platform::network::is_loopback;
use carnax_platform::outbound::SimpleClient;
use http::header::AUTHORIZATION;
use http::{Request, StatusCode, Uri};
use serde::de::DeserializeOwned;

const PROVIDER_TIMEOUT: Duration = Duration::from_secs(5);
const PROVIDER_RESPONSE_BYTES_MAX: usize = 1024 * 1024;

/// Keys and secrets must not cross a network without TLS.
pub(super) fn check_url(url: &str) -> Result<()> {
    let is_safe = url.parse().is_ok_and(|uri: Uri| match (uri.scheme_str(), uri.host()) {
        (Some("https"), Some(_)) => true,
        (Some("http"), Some(host)) => is_loopback(&format!("{host}:0")),
        _ => false,
    });
    ensure!(is_safe, "invalid URL {url:?}: expected https, or http on a loopback address");
    Ok(())
}

pub(super) async fn get<T: DeserializeOwned>(
    client: &SimpleClient,
    url: &str,
    token: Option<&str>,
) -> Result<T> {
    let mut request = Request::get(url);
    if let Some(token) = token {
        request = request.header(AUTHORIZATION, format!("Bearer {}", token.trim()));
    }
    let (status, body) = send(client, request.body(String::new())?).await?;
    ensure!(status.is_success(), "status {status} from {url}");
    serde_json::from_slice(&body).with_context(|| format!("invalid response from {url}"))
}

pub(super) async fn send(client: &SimpleClient, request: Request<String>) -> Result<(StatusCode, Bytes)> {
    let url = request.uri().to_string();
    check_url(&url)?;
    let response = client.send(request, PROVIDER_TIMEOUT, PROVIDER_RESPONSE_BYTES_MAX).await;
    response.with_context(|| format!("request to {url} failed"))
}
