//! The client's side of SASL: PLAIN (RFC 4616), SCRAM (RFC 5802), OAUTHBEARER (RFC 7628) and AWS_MSK_IAM.

use std::num::NonZeroU32;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use carnax_core::access::scram::{SaltedPassword, ScramHash};
use carnax_frontend_base::cpu_bound::run_blocking;
use carnax_kafka::client::cluster::{Challenge, SaslHandshake};
use carnax_kafka::message::sasl::SaslAuthenticateRequest;
use carnax_kafka::sasl::scram::ServerFirst;
use carnax_rpc::user::SCRAM_ITERATIONS;
use serde::Deserialize;

use super::connection::Connection;
use super::error::{Cause, printable};
use super::http::HttpClient;

/// The response of an identity provider.
#[derive(Deserialize)]
pub(super) struct Token {
    pub(super) access_token: String,
    /// Some providers send text.
    #[serde(default)]
    expires_in: serde_json::Value,
}

impl Token {
    pub(super) async fn request(provider: &HttpClient, scope: Option<&str>) -> Result<Self, Cause> {
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("grant_type", "client_credentials")
            .extend_pairs(scope.map(|scope| ("scope", scope)))
            .finish();
        let body = provider.send("", Some(form)).await?.unwrap_or_default();
        serde_json::from_slice(&body).map_err(|_| failure("the token endpoint returned no access_token"))
    }

    pub(super) fn lifetime(&self) -> Duration {
        Duration::from_secs(self.expires_in.as_u64().unwrap_or(60))
    }
}

pub(super) async fn with_password(
    connection: &mut Connection,
    mechanism: &'static str,
    user: &str,
    password: &str,
    is_delegation_token: bool,
    nonce: u128,
) -> Result<Challenge, Cause> {
    handshake(connection, mechanism).await?;
    if mechanism == "PLAIN" {
        return send(connection, format!("\0{user}\0{password}")).await;
    }
    let extension = if is_delegation_token { ",tokenauth=true" } else { "" };
    let first = format!("n={},r={nonce:032x}{extension}", user.replace('=', "=3D").replace(',', "=2C"));
    let challenge = send(connection, format!("n,,{first}")).await?.auth_bytes;
    let proven = run_blocking(|| scram_proof(mechanism, password, &first, str::from_utf8(&challenge).ok()?));
    let (last, signature) = proven.ok_or_else(|| failure("invalid SCRAM challenge"))?;
    let accepted = send(connection, last).await?;
    if accepted.auth_bytes.split(|byte| *byte == b',').next() != Some(signature.as_bytes()) {
        return Err(failure("the broker did not prove that it knows the password"));
    }
    Ok(accepted)
}

pub(super) async fn with_token(
    connection: &mut Connection,
    token: &str,
    extensions: &[String],
) -> Result<Challenge, Cause> {
    handshake(connection, "OAUTHBEARER").await?;
    let extensions: String = extensions.iter().flat_map(|pair| [pair, "\x01"]).collect();
    let reply = send(connection, format!("n,,\x01auth=Bearer {token}\x01{extensions}\x01")).await?;
    // A refusal comes as a challenge.
    if reply.auth_bytes.is_empty() {
        Ok(reply)
    } else {
        Err(failure(&String::from_utf8_lossy(&reply.auth_bytes)))
    }
}

pub(super) async fn with_signature(connection: &mut Connection, message: String) -> Result<Challenge, Cause> {
    handshake(connection, "AWS_MSK_IAM").await?;
    send(connection, message).await
}

/// The client's last message, and the one with which the server must answer.
pub(super) fn scram_proof(
    mechanism: &str,
    password: &str,
    first: &str,
    challenge: &str,
) -> Option<(String, String)> {
    let hash = if mechanism == "SCRAM-SHA-256" { ScramHash::Sha256 } else { ScramHash::Sha512 };
    let own_nonce = first.split(',').find_map(|part| part.strip_prefix("r="))?;
    let ServerFirst { nonce, salt, iterations } = ServerFirst::parse(challenge)?;
    if !nonce.starts_with(own_nonce) || !SCRAM_ITERATIONS.contains(&iterations) {
        return None;
    }
    let salted = SaltedPassword::derive(hash, NonZeroU32::new(iterations)?, &salt, password.as_bytes());

    let last = format!("c=biws,r={nonce}");
    let messages = format!("{first},{challenge},{last}");
    Some((
        format!("{last},p={}", BASE64_STANDARD.encode(salted.proof(messages.as_bytes()))),
        format!("v={}", BASE64_STANDARD.encode(salted.server_signature(messages.as_bytes()))),
    ))
}

async fn handshake(connection: &mut Connection, mechanism: &'static str) -> Result<(), Cause> {
    let offered = connection.call(&SaslHandshake { mechanism }).await?;
    match offered.mechanisms.as_slice() {
        _ if offered.error.is_ok() => Ok(()),
        [] => Err(failure("the port does not support SASL, which security.protocol requires")),
        others => Err(failure(&format!("the port offers {}, not {mechanism}", others.join(" and ")))),
    }
}

async fn send(connection: &mut Connection, message: String) -> Result<Challenge, Cause> {
    let reply = connection.call(&SaslAuthenticateRequest { auth_bytes: message.into() }).await?;
    if reply.outcome.error.is_ok() {
        return Ok(reply);
    }
    Err(failure(&reply.outcome.error_message.unwrap_or_else(|| reply.outcome.error.to_string())))
}

pub(super) fn failure(reason: &str) -> Cause {
    Cause::Login(printable(reason))
}
