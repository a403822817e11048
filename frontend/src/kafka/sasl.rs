//! SASL/PLAIN (RFC 4616): the password is an access token, and the user name is ignored.

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_kafka::KafkaError;
use carnax_kafka::message::sasl::{SaslHandshakeRequest, SaslHandshakeResponse};

use super::server::KafkaServer;
use crate::access::Caller;

const PLAIN: &str = "PLAIN";

pub(super) fn handshake(request: &SaslHandshakeRequest) -> SaslHandshakeResponse {
    let error =
        if request.mechanism == PLAIN { KafkaError::None } else { KafkaError::UnsupportedSaslMechanism };
    SaslHandshakeResponse { error, mechanisms: &[PLAIN] }
}

/// Authenticates a client by its token. Returns the caller, or why the token is refused.
///
/// # Errors
/// The token cannot be verified, for example because no metadata node answers. The connection must be closed: clients
/// stop after an error response (KIP-152), but connect again after this.
pub(super) async fn authenticate(
    server: &KafkaServer,
    credentials: &Bytes,
) -> Result<Result<Caller, String>, Problem> {
    let authenticated = match token(credentials) {
        Ok(token) => server.api.access.authenticate_token(Some(token), server.token_requirement).await,
        Err(problem) => Err(problem),
    };
    match authenticated {
        Ok(caller) => Ok(Ok(caller)),
        Err(problem) if problem.code == ErrorCode::Unauthenticated => Ok(Err(problem.detail)),
        Err(problem) => Err(problem),
    }
}

/// The token in a message of the form `[authorization id] NUL user NUL password`.
fn token(message: &Bytes) -> Result<carnax_core::access::Token, Problem> {
    let password = message.split(|byte| *byte == 0).nth(2);
    let token = password.and_then(|password| std::str::from_utf8(password).ok()?.parse().ok());
    token.ok_or_else(|| {
        let detail = "invalid password: expected an access token (carnax_<id>_<secret>)";
        Problem::new(ErrorCode::Unauthenticated, detail)
    })
}
