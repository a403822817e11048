//! Rules that map SQS queues to topics and message fields to record keys.

use std::collections::BTreeMap;
use std::str::FromStr;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use serde::Deserialize;

const RULES_MAX: usize = 1_000;

/// The ingest rules, one per queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IngestRules {
    by_queue: BTreeMap<String, IngestRule>,
}

/// How messages of a queue are converted to records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IngestRule {
    /// The topic to append to.
    pub topic: TopicName,
    /// The source of the record key.
    pub key: KeySource,
    /// URL of the dead-letter queue for invalid messages. Without it, they are returned to their queue.
    pub dead_letters: Option<String>,
}

/// The source of the record key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeySource {
    /// The message group id: `group`, the default for FIFO queues.
    Group,
    /// No key: `none`, the default for standard queues.
    None,
    /// An attribute of the message: `attribute:NAME`.
    Attribute(String),
    /// A string, number or boolean in the JSON body, given as a JSON pointer (RFC 6901): `json:/customer/id`.
    Json(String),
}

/// An error in the ingest rules.
#[derive(Debug, thiserror::Error)]
pub enum InvalidRules {
    /// The text is not JSON or has the wrong structure.
    #[error(
        "invalid ingest rules: expected a JSON list of {{\"queue\": ARN, \"topic\": name, \"key\": source, \"dead_letters\": URL}}: {0}"
    )]
    Json(#[from] serde_json::Error),
    /// A rule is invalid.
    #[error("invalid ingest rule for queue {queue:?}: {reason}")]
    Rule {
        queue: String,
        /// What is invalid.
        reason: String,
    },
    /// The number of rules is invalid.
    #[error("invalid number of ingest rules: {0}, expected 1 to {RULES_MAX}")]
    Count(usize),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonRule {
    queue: String,
    topic: TopicName,
    key: Option<String>,
    dead_letters: Option<String>,
}

impl IngestRules {
    /// The ARNs of the queues.
    pub fn queues(&self) -> impl Iterator<Item = &str> {
        self.by_queue.keys().map(String::as_str)
    }
}

impl FromStr for IngestRules {
    type Err = InvalidRules;

    fn from_str(text: &str) -> Result<Self, InvalidRules> {
        let rules: Vec<JsonRule> = serde_json::from_str(text)?;
        if !(1..=RULES_MAX).contains(&rules.len()) {
            return Err(InvalidRules::Count(rules.len()));
        }
        let mut by_queue = BTreeMap::new();
        for JsonRule { queue, topic, key, dead_letters } in rules {
            let invalid =
                |reason: &str| InvalidRules::Rule { queue: queue.clone(), reason: reason.to_owned() };
            if !queue.starts_with("arn:") || !queue.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(invalid("queue must be an ARN"));
            }
            let key = key
                .map_or_else(|| Ok(KeySource::default_of(&queue)), |key| key.parse())
                .map_err(|reason: String| invalid(&reason))?;
            if key == KeySource::Group && !is_fifo(&queue) {
                return Err(invalid("key \"group\" requires a FIFO queue"));
            }
            if dead_letters.as_ref().is_some_and(|url| is_fifo(url) != is_fifo(&queue)) {
                return Err(invalid("the dead-letter queue must be of the same type, FIFO or standard"));
            }
            if by_queue.insert(queue.clone(), IngestRule { topic, key, dead_letters }).is_some() {
                return Err(invalid("duplicate rule"));
            }
        }
        Ok(Self { by_queue })
    }
}

impl IngestRules {
    pub fn of(&self, queue: &str) -> Result<&IngestRule, Problem> {
        self.by_queue
            .get(queue)
            .ok_or_else(|| Problem::new(ErrorCode::InvalidValue, format!("no ingest rule for queue {queue}")))
    }
}

impl KeySource {
    fn default_of(queue: &str) -> Self {
        if is_fifo(queue) { Self::Group } else { Self::None }
    }
}

impl FromStr for KeySource {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once(':') {
            None if text == "group" => Ok(Self::Group),
            None if text == "none" => Ok(Self::None),
            Some(("attribute", name)) if !name.is_empty() => Ok(Self::Attribute(name.to_owned())),
            Some(("json", pointer)) if pointer.starts_with('/') => Ok(Self::Json(pointer.to_owned())),
            _ => Err(format!("invalid key {text:?}: expected group, none, attribute:NAME or json:/POINTER")),
        }
    }
}

/// Whether a queue is a FIFO queue, which its name or URL shows.
pub fn is_fifo(queue: &str) -> bool {
    queue.ends_with(".fifo")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_key_depends_on_the_type_of_the_queue() {
        let text = r#"[
            {"queue": "arn:aws:sqs:eu:1:a.fifo", "topic": "a"},
            {"queue": "arn:aws:sqs:eu:1:b", "topic": "b"},
            {"queue": "arn:aws:sqs:eu:1:c", "topic": "b", "key": "attribute:customer"},
            {"queue": "arn:aws:sqs:eu:1:d.fifo", "topic": "b", "key": "json:/a/b"}
        ]"#;
        let rules: IngestRules = text.parse().unwrap();
        let key = |queue: &str| rules.of(&format!("arn:aws:sqs:eu:1:{queue}")).unwrap().key.clone();
        assert_eq!(key("a.fifo"), KeySource::Group);
        assert_eq!(key("b"), KeySource::None);
        assert_eq!(key("c"), KeySource::Attribute("customer".to_owned()));
        assert_eq!(key("d.fifo"), KeySource::Json("/a/b".to_owned()));
        assert!(rules.of("arn:aws:sqs:eu:1:e").is_err());
    }

    #[test]
    fn invalid_rules_are_rejected_with_a_reason() {
        for (invalid, reason) in [
            ("", "JSON list"),
            ("{}", "JSON list"),
            ("[]", "expected 1 to 1000"),
            (r#"[{"queue": "arn:x", "topic": "a", "more": 1}]"#, "unknown field"),
            (r#"[{"queue": "arn:x", "topic": "a/b"}]"#, "JSON list"),
            (r#"[{"queue": "https://x", "topic": "a"}]"#, "must be an ARN"),
            (r#"[{"queue": "arn:x", "topic": "a", "key": "group"}]"#, "requires a FIFO queue"),
            (r#"[{"queue": "arn:x", "topic": "a", "key": "body"}]"#, "invalid key"),
            (r#"[{"queue": "arn:x.fifo", "topic": "a", "dead_letters": "https://x/1/d"}]"#, "same type"),
            (r#"[{"queue": "arn:x", "topic": "a", "key": "json:a"}]"#, "invalid key"),
            (r#"[{"queue": "arn:x", "topic": "a"}, {"queue": "arn:x", "topic": "b"}]"#, "duplicate rule"),
        ] {
            let error = invalid.parse::<IngestRules>().unwrap_err().to_string();
            assert!(error.contains(reason), "{invalid}: {error}");
        }
    }
}
