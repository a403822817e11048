//! Logs failures of which a client learns little or nothing, so that an operator can find the client and the cause.

use std::fmt::Display;
use std::net::IpAddr;

use carnax_platform::log_rate::LogRate;

/// Characters of a client's name, and of a reason, in a line.
const TEXT_CHARS_MAX: usize = 200;

pub(crate) const CLOSED: &str = "Kafka connection closed";
pub(crate) const LOGIN_FAILED: &str = "Kafka login failed";

/// Writes one line per minute for each event and client.
#[derive(Debug, Default)]
pub(crate) struct ClientLog(LogRate<(&'static str, IpAddr, String)>);

impl ClientLog {
    pub(crate) fn warn(&self, event: &'static str, address: IpAddr, client: &str, reason: &dyn Display) {
        // Both can contain any text of the client. Fields of this type are escaped.
        let (client, reason) = (shortened(client), shortened(&reason.to_string()));
        match self.0.admit((event, address, client.clone())) {
            Some(suppressed) => tracing::warn!(%address, client, reason, suppressed, "{event}"),
            None => tracing::debug!(%address, client, reason, "{event}"),
        }
    }
}

pub(crate) fn shortened(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}
