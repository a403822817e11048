//! A plain HTTP client on the simulated network. It opens a connection for each request and never retries.

use std::time::Duration;

use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_core::problem::ProblemDocument;
use carnax_platform::network::Network;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::world::{SimulatedNetwork, admin_token};

/// An HTTP request without its host.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    method: &'static str,
    path: String,
    headers: String,
    token: Option<String>,
    body: Vec<u8>,
}

#[derive(Debug, Clone)]
pub(crate) enum Failure {
    Rejected(Box<ProblemDocument>),
    /// There is no valid response.
    Unknown,
}

impl Failure {
    /// Whether it is a refusal that a client cannot retry.
    pub(crate) fn is_fatal(&self) -> bool {
        matches!(self, Self::Rejected(problem) if !problem.retryable && problem.side_effects == SideEffects::None)
    }

    pub(crate) fn is(&self, code: ErrorCode) -> bool {
        self.code() == Some(code.as_str())
    }

    /// The error code, if the request had no side effects.
    pub(crate) fn code(&self) -> Option<&str> {
        match self {
            Self::Rejected(problem) if problem.side_effects == SideEffects::None => Some(&problem.code),
            Self::Rejected(_) | Self::Unknown => None,
        }
    }
}

impl std::fmt::Display for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {} {}", self.method, self.path, String::from_utf8_lossy(&self.body))
    }
}

impl Call {
    pub(crate) fn get(path: String) -> Self {
        Self {
            method: "GET",
            path,
            headers: String::new(),
            token: admin_token().map(str::to_owned),
            body: Vec::new(),
        }
    }

    pub(crate) fn delete(path: String) -> Self {
        Self { method: "DELETE", ..Self::get(path) }
    }

    pub(crate) fn post(path: String, body: &impl Serialize) -> Result<Self, serde_json::Error> {
        Ok(Self { method: "POST", body: serde_json::to_vec(body)?, ..Self::get(path) })
    }

    pub(crate) fn put(path: String, body: &impl Serialize) -> Result<Self, serde_json::Error> {
        Ok(Self { method: "PUT", ..Self::post(path, body)? })
    }

    pub(crate) fn patch(path: String, body: &impl Serialize) -> Result<Self, serde_json::Error> {
        Ok(Self { method: "PATCH", ..Self::post(path, body)? })
    }

    pub(crate) fn header(mut self, name: &str, value: impl std::fmt::Display) -> Self {
        self.headers.push_str(&format!("{name}: {value}\r\n"));
        self
    }

    pub(crate) fn token(self, token: Option<String>) -> Self {
        Self { token, ..self }
    }

    /// Sends the request to a frontend.
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        host: &str,
        timeout: Duration,
    ) -> Result<T, Failure> {
        let response = tokio::time::timeout(timeout, self.exchange(host, 8080)).await;
        let Ok(Ok(response)) = response else { return Err(Failure::Unknown) };
        let end = response.windows(4).position(|bytes| bytes == b"\r\n\r\n").ok_or(Failure::Unknown)?;
        let head = &response[..end];
        let body = &response[end + 4..];
        let status = head.split(|byte| *byte == b' ').nth(1).unwrap_or_default();
        if status.starts_with(b"2") {
            return serde_json::from_slice(body).map_err(|_| Failure::Unknown);
        }
        let problem = serde_json::from_slice(body).map_err(|_| Failure::Unknown)?;
        Err(Failure::Rejected(Box::new(problem)))
    }

    /// Sends the request to a metadata node, and returns the whole response.
    pub(crate) async fn send_to_node(&self, host: &str, timeout: Duration) -> Option<String> {
        let response = tokio::time::timeout(timeout, self.exchange(host, 7101)).await.ok()?;
        String::from_utf8(response.ok()?).ok()
    }

    async fn exchange(&self, host: &str, port: u16) -> std::io::Result<Vec<u8>> {
        let Self { method, path, headers, token, body } = self;
        let login =
            token.as_ref().map(|token| format!("authorization: Bearer {token}\r\n")).unwrap_or_default();
        let mut connection = SimulatedNetwork.connect(&format!("{host}:{port}")).await?;
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\
             content-type: application/json\r\ncontent-length: {}\r\n{login}{headers}\r\n",
            body.len()
        );
        connection.write_all(&[head.as_bytes(), body].concat()).await?;
        let mut response = Vec::new();
        connection.read_to_end(&mut response).await?;
        Ok(response)
    }
}
