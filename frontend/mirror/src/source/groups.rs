//! Reads the groups and ACLs of a source.

use std::collections::BTreeMap;

use carnax_kafka::KafkaError;
use carnax_kafka::client::cluster::{
    Acl, AclEntry, AclFilter, AclResource, ConfigEntry, DescribeConfigs, WantedConfig,
};
use carnax_kafka::client::groups::{
    CommitOffsets, DescribeGroups, FetchOffsets, FetchShareOffsets, ListGroups, ListedGroup, NewOffset,
};
use carnax_kafka::message::configs::ConfigResource;

use super::client::{Result, Source, Target};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupPosition {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub metadata: String,
}

impl Source {
    /// The groups of all brokers, in the order of their names.
    pub(crate) async fn groups(&self) -> Result<Vec<ListedGroup>> {
        let mut groups = BTreeMap::new();
        for broker in self.metadata(Some(&[])).await?.brokers {
            let listed = self.groups_at(Target::Broker(broker.node_id)).await?;
            groups.extend(listed.into_iter().map(|group| (group.group_id.clone(), group)));
        }
        Ok(groups.into_values().collect())
    }

    /// Whether a group of any type has members.
    pub(crate) async fn has_members(&self, group: &str) -> Result<bool> {
        if let Some(has_members) = self.has_classic_members(group).await? {
            return Ok(has_members);
        }
        // Each other type has its own request, but the list has the state of all.
        let listed = self.groups_at(Target::Coordinator(group)).await?;
        match listed.iter().find(|listed| listed.group_id == group) {
            Some(listed) => Ok(!matches!(listed.state.as_str(), "Empty" | "Dead")),
            // This fails if the list lacks the group because it has just moved to another broker.
            None => Ok(self.has_classic_members(group).await?.unwrap_or(false)),
        }
    }

    /// The committed offsets. Since Kafka 2.5, this fails while a transaction is about to move one.
    pub async fn positions(&self, group: &str) -> Result<Vec<GroupPosition>> {
        let request = FetchOffsets { group_id: group.to_owned() };
        let fetched = self.call(Target::Coordinator(group), &request).await?;
        self.check(fetched.error, format_args!("group {group}"))?;
        let mut positions = Vec::new();
        for (topic, offsets) in fetched.topics {
            for one in offsets {
                self.check(one.error, format_args!("group {group}"))?;
                let (topic, metadata) = (topic.clone(), one.metadata.unwrap_or_default());
                positions.push(GroupPosition {
                    topic,
                    partition: one.partition,
                    offset: one.offset,
                    metadata,
                });
            }
        }
        positions.retain(|position| position.offset >= 0);
        Ok(positions)
    }

    /// The first unfinished offsets of a share group.
    pub(crate) async fn share_positions(&self, group: &str) -> Result<Vec<GroupPosition>> {
        let request = FetchShareOffsets { group_id: group.to_owned() };
        let fetched = self.call(Target::Coordinator(group), &request).await?.groups.pop();
        let fetched = fetched.ok_or_else(|| self.incomplete::<FetchShareOffsets>())?;
        self.check(fetched.outcome.error, format_args!("group {group}"))?;
        let mut positions = Vec::new();
        for ((topic, _), offsets) in fetched.topics {
            for one in offsets {
                self.check(one.outcome.error, format_args!("group {group}"))?;
                let (topic, offset) = (topic.clone(), one.start_offset);
                positions.push(GroupPosition {
                    topic,
                    partition: one.partition,
                    offset,
                    metadata: String::new(),
                });
            }
        }
        positions.retain(|position| position.offset >= 0);
        Ok(positions)
    }

    /// The effective values, including the defaults of the brokers.
    pub(crate) async fn group_config(&self, group: &str) -> Result<Vec<ConfigEntry>> {
        let wanted = WantedConfig { resource_type: ConfigResource::GROUP, name: group.to_owned() };
        let described =
            self.call(Target::Any, &DescribeConfigs { resources: vec![wanted] }).await?.results.pop();
        let (resource, entries) = described.ok_or_else(|| self.incomplete::<DescribeConfigs>())?;
        self.check(resource.outcome.error, format_args!("configuration of group {group}")).map(|()| entries)
    }

    /// Sets the offsets of a group without members. After an error, some may be set.
    pub(crate) async fn commit_positions(&self, group: &str, positions: &[GroupPosition]) -> Result<()> {
        let mut topics: BTreeMap<String, Vec<NewOffset>> = BTreeMap::new();
        for GroupPosition { topic, partition, offset, metadata } in positions.iter().cloned() {
            topics.entry(topic).or_default().push(NewOffset { partition, offset, metadata });
        }
        let request = CommitOffsets { group_id: group.to_owned(), topics: Vec::from_iter(topics) };
        for (topic, results) in self.call(Target::Coordinator(group), &request).await?.topics {
            for (partition, code) in results {
                self.check(code, format_args!("group {group} in {topic}/{partition}"))?;
            }
        }
        Ok(())
    }

    /// `None` if the source has no authorizer.
    pub async fn acls(&self, target: Target<'_>, filter: AclFilter) -> Result<Option<Vec<Acl>>> {
        if !self.knows::<AclFilter>().await? {
            return Ok(None);
        }
        let described = self.call(target, &filter).await?;
        if described.outcome.error == KafkaError::SecurityDisabled {
            return Ok(None);
        }
        self.check(described.outcome.error, "ACLs")?;
        let mut acls = Vec::new();
        for (AclResource { resource_type, name, pattern_type }, entries) in described.resources {
            for AclEntry { principal, host, operation, permission_type } in entries {
                let name = name.clone();
                acls.push(Acl {
                    resource_type,
                    name,
                    pattern_type,
                    principal,
                    host,
                    operation,
                    permission_type,
                });
            }
        }
        Ok(Some(acls))
    }

    async fn groups_at(&self, target: Target<'_>) -> Result<Vec<ListedGroup>> {
        let listed = self.call(target, &ListGroups {}).await?;
        self.check(listed.error, "list of groups")?;
        Ok(listed.groups)
    }

    /// `None` if there is no such classic group.
    async fn has_classic_members(&self, group: &str) -> Result<Option<bool>> {
        let request = DescribeGroups { groups: vec![group.to_owned()] };
        let described = self.call(Target::Coordinator(group), &request).await?.groups.pop();
        let described = described.ok_or_else(|| self.incomplete::<DescribeGroups>())?;
        self.check(described.error, format_args!("group {group}"))?;
        Ok((described.state != "Dead").then_some(!described.members.is_empty()))
    }
}
