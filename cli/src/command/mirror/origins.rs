//! The topics that a copy descends from, so that no mirror copies records back to one of them.
//!
//! They are part of the fencing token of the copy: `mirror-<random>.<source>.<source of the source>…`. A mirror reads the
//! token of its source after it has set that of its destination, so of two opposite mirrors at least one sees the other.

use anyhow::Context;
use carnax::append::FencingToken;
use carnax::topic::TopicName;
use carnax::{Client, PartitionIndex, TopicId};

/// The partition of each destination topic that has the fencing token of the mirror, for all partitions of the topic.
pub(super) const FENCED_PARTITION: PartitionIndex = PartitionIndex(0);

const PREFIX: &str = "mirror-";
/// The end of a topic id is random. With these two limits, a token has at most 63 bytes.
const ID_CHARACTERS: usize = 7;
const ORIGINS_MAX: usize = 5;

/// The ends of topic ids, the direct source first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Origins(Vec<String>);

impl Origins {
    /// Empty unless a mirror has set the token.
    pub(super) fn parse(token: Option<&FencingToken>) -> Self {
        let text = token.and_then(|token| token.as_str().strip_prefix(PREFIX)).unwrap_or_default();
        Self(text.split('.').skip(1).filter(|id| id.len() == ID_CHARACTERS).map(str::to_owned).collect())
    }

    pub(super) fn contains(&self, topic: TopicId) -> bool {
        self.0.contains(&short_id(topic))
    }

    pub(super) fn is_copy_of(&self, topic: TopicId) -> bool {
        self.0.first() == Some(&short_id(topic))
    }

    /// The token for a copy of `source`, which has these origins.
    pub(super) fn token_of_copy(&self, source: TopicId, random: u64) -> anyhow::Result<FencingToken> {
        let mut parts = vec![format!("{PREFIX}{random:016x}"), short_id(source)];
        parts.extend(self.0.iter().take(ORIGINS_MAX - 1).cloned());
        Ok(parts.join(".").parse()?)
    }
}

/// Whether a mirror of version 0.1 or 0.2 has set the token. Those name no origins.
pub(super) fn is_from_earlier_version(token: Option<&FencingToken>) -> bool {
    token.is_some_and(|token| token.as_str().starts_with(PREFIX) && !token.as_str().contains('.'))
}

pub(super) async fn read_token(cluster: &Client, topic: &TopicName) -> anyhow::Result<Option<FencingToken>> {
    let response = cluster.admin().fencing_token(topic.as_str(), FENCED_PARTITION).await;
    Ok(response.with_context(|| format!("cannot read the fencing token of topic {topic}"))?.token)
}

fn short_id(topic: TopicId) -> String {
    let mut id = topic.to_string();
    id.split_off(id.len() - ID_CHARACTERS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_names_the_five_nearest_origins() {
        let id = |number: u8| format!("{number:026}").parse::<TopicId>().unwrap();
        let mut token = None;
        for number in 1..=7 {
            token = Some(Origins::parse(token.as_ref()).token_of_copy(id(number), 0xab).unwrap());
        }
        let expected = "mirror-00000000000000ab.0000007.0000006.0000005.0000004.0000003";
        assert_eq!(token.as_ref().unwrap().as_str(), expected);
        let origins = Origins::parse(token.as_ref());
        assert!(origins.contains(id(3)) && !origins.contains(id(2)));
        assert!(!is_from_earlier_version(token.as_ref()));

        for (other, is_earlier) in [("mirror-00000000000000ab", true), ("writer.0000007", false)] {
            let other: FencingToken = other.parse().unwrap();
            assert_eq!(Origins::parse(Some(&other)), Origins::default());
            assert_eq!(is_from_earlier_version(Some(&other)), is_earlier);
        }
    }
}
