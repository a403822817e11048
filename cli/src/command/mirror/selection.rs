//! The topics and groups that the command line selects.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use carnax::Client;
use carnax::admin::{GroupSummary, QueueDetails};
use carnax::group::{GroupName, TopicPattern};
use carnax::topic::TopicName;
use carnax_core::name::pattern_matches;

use super::progress::PROGRESS_TOPIC;

/// Returns the matching topics.
pub(super) async fn topics(
    source: &Client,
    patterns: &[TopicPattern],
) -> anyhow::Result<BTreeSet<TopicName>> {
    let mut selected = BTreeSet::new();
    for pattern in patterns {
        // A valid pattern can start with dots, which are not a valid name.
        let prefix =
            Some(literal_prefix(pattern.as_str())).filter(|prefix| prefix.parse::<TopicName>().is_ok());
        let listed = source.admin().list_topics(prefix.unwrap_or_default()).await?;
        let is_selected =
            |name: &TopicName| pattern.matches(name.as_str()) && name.as_str() != PROGRESS_TOPIC;
        selected.extend(listed.into_iter().map(|topic| topic.name).filter(is_selected));
    }
    Ok(selected)
}

/// # Errors
/// A pattern matches none of the selected topics.
pub(super) fn check_topics(selected: &BTreeSet<TopicName>, patterns: &[TopicPattern]) -> anyhow::Result<()> {
    for pattern in patterns {
        let matches = selected.iter().any(|name| pattern.matches(name.as_str()));
        ensure!(matches, "no topic in the source matches {}", pattern.as_str());
    }
    Ok(())
}

/// # Errors
/// A group without a pattern does not exist, so its name is probably misspelled.
pub(super) async fn check_groups(source: &Client, patterns: &[GroupPattern]) -> anyhow::Result<()> {
    for pattern in patterns.iter().filter(|pattern| !pattern.0.contains(['*', '?'])) {
        let found = groups(source, std::slice::from_ref(pattern)).await?;
        let is_queue = found.is_empty() && !queues(source, std::slice::from_ref(pattern)).await?.is_empty();
        ensure!(!is_queue, "{} is a queue, and queues are not copied", pattern.0);
        ensure!(!found.is_empty(), "group {} not found in the source", pattern.0);
    }
    Ok(())
}

/// Returns the matching groups, by name.
pub(super) async fn groups(
    client: &Client,
    patterns: &[GroupPattern],
) -> anyhow::Result<BTreeMap<GroupName, GroupSummary>> {
    let mut selected = BTreeMap::new();
    for pattern in patterns {
        let listed = client.admin().list_groups(literal_prefix(&pattern.0)).await?;
        let matching = listed.into_iter().filter(|group| pattern.matches(group.group.as_str()));
        selected.extend(matching.map(|group| (group.group.clone(), group)));
    }
    Ok(selected)
}

/// Returns the matching queues, which include share groups.
pub(super) async fn queues(client: &Client, patterns: &[GroupPattern]) -> anyhow::Result<Vec<QueueDetails>> {
    if patterns.is_empty() {
        return Ok(Vec::new());
    }
    let mut queues = client.admin().list_queue_details("").await?;
    queues.retain(|QueueDetails { queue, .. }| {
        patterns.iter().any(|pattern| pattern.matches(queue.name.as_str()))
    });
    Ok(queues)
}

/// The name of a group, or a pattern. Unlike names of topics, it can contain any text.
#[derive(Debug, Clone)]
pub(super) struct GroupPattern(String);

impl GroupPattern {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let name = text.replace(['*', '?'], "x").parse::<GroupName>();
        name.map(|_| Self(text.to_owned())).map_err(|error| error.to_string())
    }

    fn matches(&self, name: &str) -> bool {
        pattern_matches(&self.0, name)
    }
}

fn literal_prefix(pattern: &str) -> &str {
    pattern.split(['*', '?', '[']).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_patterns_match_whole_names() {
        let matches = |pattern: &str, name: &str| GroupPattern::parse(pattern).unwrap().matches(name);
        assert!(
            matches("a:b", "a:b") && matches("a:*", "a:") && matches("*:?", "a:b:c") && matches("*", "x")
        );
        assert!(
            !matches("a:b", "a:bc") && !matches("a?", "a") && !matches("*b", "abc") && !matches("a*a", "a")
        );
        assert!(GroupPattern::parse(&"a".repeat(10_000)).is_err() && GroupPattern::parse("").is_err());
    }
}
