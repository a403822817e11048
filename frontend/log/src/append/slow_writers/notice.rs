//! Names a slow writer, and what would make it faster.

use std::fmt;
use std::net::IpAddr;

use carnax_core::name::TokenId;
use carnax_core::topic::TopicName;
use carnax_core::usage::Money;

use super::BudgetWait;

const CLIENT_CHARS_MAX: usize = 100;
const SECONDS_PER_MONTH: u128 = 30 * 24 * 60 * 60;
/// Kafka Connect gives the producers of source connectors client ids that start with this.
const CONNECT_PREFIX: &str = "connector-producer-";

/// A client that appends to a topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Writer {
    pub(crate) topic: TopicName,
    /// Shortened, and without characters that could make it look like another part of a notice.
    pub(crate) client: String,
    pub(crate) address: Option<IpAddr>,
    pub(crate) token: Option<TokenId>,
    has_quorum: bool,
}

impl Writer {
    pub(crate) fn of(append: &BudgetWait<'_>) -> Self {
        let plain = |c: char| if c.is_ascii_alphanumeric() || " ._-/+()".contains(c) { c } else { '?' };
        Self {
            topic: append.topic.name.clone(),
            client: append.client.chars().take(CLIENT_CHARS_MAX).map(plain).collect(),
            address: append.address,
            token: append.token.cloned(),
            has_quorum: append.topic.quorum,
        }
    }

    /// The three remedies. `put_price` is in nanodollars.
    pub(crate) fn remedies(&self, puts_per_second: f64, put_price: u64) -> String {
        let quorum = match self.has_quorum {
            true => "let these `quorum` appends skip the upload, for example with a higher `inline.bytes.per.second` \
                     (docs/log/rules.md, \"Small appends that need an upload\")"
                .to_owned(),
            false => format!("run `carnax topic alter {} --config append.durability=quorum`", self.topic),
        };
        let batches = match self.client.starts_with(CONNECT_PREFIX) {
            true => "set `producer.override.batch.size=1000000` in the connector",
            false => "send more records in each request (Kafka clients have `batch.size`)",
        };
        let dollars = Money(u128::from(put_price) * SECONDS_PER_MONTH).dollars();
        format!(
            "{quorum}; or {batches}; or raise `--puts-per-second` from {puts_per_second}, for up to ${dollars:.2} \
             a month for each further request per second and frontend"
        )
    }
}

impl fmt::Display for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "appends to topic {} from ", self.topic)?;
        match self.client.as_str() {
            "" => f.write_str("a client")?,
            client => write!(f, "client \"{client}\"")?,
        }
        self.address.iter().try_for_each(|address| write!(f, " at {address}"))?;
        self.token.iter().try_for_each(|token| write!(f, " with token {token}"))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use carnax_frontend_base::metadata_client::topics::Topic;
    use tokio::time::Instant;

    use super::*;
    use crate::append::Batching;

    fn writer(client: &str, quorum: bool) -> Writer {
        Writer::of(&BudgetWait {
            address: Some([10, 0, 0, 7].into()),
            client,
            token: None,
            topic: &Topic { quorum, ..Topic::missing("orders".parse().unwrap()) },
            arrived: Instant::now(),
            wait: Duration::ZERO,
            batching: Batching::Unknown,
        })
    }

    #[test]
    fn the_remedies_fit_the_client_the_topic_and_the_price() {
        let any = writer("curl/8.5", false).remedies(4.0, 5_000);
        for part in ["alter orders --config append.durability=quorum", "more records", "from 4,", "$12.96"] {
            assert!(any.contains(part), "{any}");
        }
        let connect = writer("connector-producer-shop-0", true).remedies(0.5, 1_000);
        for part in ["skip the upload", "`producer.override.batch.size=1000000`", "from 0.5,", "$2.59"] {
            assert!(connect.contains(part), "{connect}");
        }
    }

    #[test]
    fn the_name_of_a_client_stays_a_short_name() {
        assert_eq!(writer("", false).to_string(), "appends to topic orders from a client at 10.0.0.7");
        assert_eq!(writer("a\": run `b`\n", false).client, "a?? run ?b??");
        assert_eq!(writer(&"é".repeat(10_000), false).client.len(), CLIENT_CHARS_MAX);
    }
}
