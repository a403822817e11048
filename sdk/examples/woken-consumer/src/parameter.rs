//! Reads a secret through AWS's Parameters and Secrets extension, which runs beside the function and caches it.

use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: u64 = 64 * 1024;

/// The extension responds only during an invocation.
pub(crate) async fn read(name: &str) -> anyhow::Result<String> {
    let response = tokio::time::timeout(TIMEOUT, request(name))
        .await
        .context("timeout while reading the token parameter")?;
    value(&response.context("failed to call the Parameters and Secrets extension")?)
}

async fn request(name: &str) -> anyhow::Result<String> {
    let port = std::env::var("PARAMETERS_SECRETS_EXTENSION_HTTP_PORT").unwrap_or_else(|_| "2773".to_owned());
    let session = std::env::var("AWS_SESSION_TOKEN").context("AWS_SESSION_TOKEN is not set")?;
    let name = name.replace('/', "%2F");
    // With HTTP/1.0, the body has no chunks and ends with the connection.
    let request = format!(
        "GET /systemsmanager/parameters/get?name={name}&withDecryption=true HTTP/1.0\r\n\
         Host: localhost:{port}\r\nX-Aws-Parameters-Secrets-Token: {session}\r\n\r\n"
    );
    let mut stream = TcpStream::connect(format!("127.0.0.1:{port}")).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response).await?;
    Ok(response)
}

fn value(response: &str) -> anyhow::Result<String> {
    let (head, body) = response.split_once("\r\n\r\n").context("incomplete response of the extension")?;
    ensure!(head.split(' ').nth(1) == Some("200"), "failed to read the token parameter: {body:.300}");
    let document: Value = serde_json::from_str(body)?;
    Ok(document["Parameter"]["Value"].as_str().context("parameter without a value")?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_has_the_value_or_the_reason() {
        assert_eq!(
            value("HTTP/1.0 200 OK\r\n\r\n{\"Parameter\":{\"Value\":\"secret\\n\"}}").unwrap(),
            "secret"
        );
        assert!(value("HTTP/1.0 400 Bad Request\r\n\r\ndenied").unwrap_err().to_string().ends_with("denied"));
    }
}
