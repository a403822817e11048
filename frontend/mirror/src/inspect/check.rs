//! Finds what would not work if a mirror were created.

use std::time::Duration;

use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_log::fetch::Fetch;
use carnax_kafka::Uuid;
use carnax_kafka::client::cluster::{AclFilter, ConfigEntry, DescribeTopics, Metadata, Topic};
use carnax_rpc::acl::Operation;
use carnax_rpc::mirror::{MirrorOptions, READ_ONLY, TOPICS_MAX};
use futures::future::{BoxFuture, join_all};

use super::findings::{Findings, MirrorFinding};
use super::schemas;
use super::uncopied::{Occasion, Selection, survey};
use crate::config::value;
use crate::source::{Bound, Source, Target};
use crate::{Mirrors, fence, topics};

/// Below the time that clients wait.
const TIME_MAX: Duration = Duration::from_secs(25);
const CONCURRENT_QUERIES: usize = 64;

struct Check<'a> {
    mirrors: &'a Mirrors,
    source: &'a Source,
    options: &'a MirrorOptions,
    findings: &'a mut Findings,
}

/// A failure ends the check, and is a finding too.
pub fn check<'a>(
    mirrors: &'a Mirrors,
    fetch: &'a Fetch,
    name: &'a str,
    options: &'a MirrorOptions,
) -> BoxFuture<'a, Vec<MirrorFinding>> {
    Box::pin(async move {
        let mut findings = Findings::default();
        let checking = Box::pin(async {
            let source = mirrors.sources.get(name).await?;
            super::vendors::connection(&source, &mut findings).await?;
            Check { mirrors, source: &source, options, findings: &mut findings }.run(name).await?;
            schemas::find_conflicts(&source, &fetch.schemas, &mut findings).await
        });
        let schemas = mirrors.sources.get(name).await.is_ok_and(|source| source.registry().is_some());
        let selection =
            Selection { name, options: &MirrorOptions { schemas, ..options.clone() }, copies: None };
        let (checked, uncopied) = tokio::join!(
            tokio::time::timeout(TIME_MAX, checking),
            survey(mirrors, selection, Occasion::Check)
        );
        if matches!(checked, Ok(Ok(()))) {
            findings.append(uncopied);
        }
        match checked {
            Ok(Ok(())) => {}
            Ok(Err(problem)) => findings.error("", problem.detail),
            Err(_) => findings.error(
                "",
                format!(
                    "check timed out after {TIME_MAX:?}: a server of the source is slow or does not respond"
                ),
            ),
        }
        findings.finish()
    })
}

impl Check<'_> {
    async fn run(&mut self, name: &str) -> Result<(), Problem> {
        let mut metadata =
            self.source.call(Target::Any, &DescribeTopics { topics: None, include_operations: true }).await?;
        metadata.topics.retain(|topic| self.options.selects_topic(&topic.name));
        metadata.topics.sort_by(|one, other| one.name.cmp(&other.name));
        let names = Vec::from_iter(metadata.topics.iter().map(|topic| topic.name.clone()));
        for pattern in &self.options.topics {
            if !names.iter().any(|name| pattern.matches(name)) {
                self.findings.error(
                    pattern.as_str(),
                    "no topic is selected: check the pattern, and the permission Describe",
                );
            }
        }
        if names.len() > TOPICS_MAX {
            self.findings
                .error("", format!("too many topics for one mirror: {}, limit {TOPICS_MAX}", names.len()));
            return Ok(());
        }
        self.partitions(&metadata).await;
        let mut configs = Vec::new();
        for (topic, config) in metadata.topics.iter().zip(self.source.topic_configs(&names).await?) {
            self.topic(topic);
            match config {
                Ok(config) => configs.push((topic, config)),
                Err(error) if allows(topic.authorized_operations, Operation::DescribeConfigs) => {
                    self.findings.error("", error)
                }
                Err(_) => {}
            }
        }
        configs.iter().for_each(|(topic, config)| self.config(topic, config));
        self.names(name, &configs).await?;
        let is_kafka = configs.iter().any(|(_, config)| value(config, READ_ONLY).is_none());
        self.acls(&metadata, is_kafka).await;
        self.groups().await
    }

    /// Reaches every leader.
    async fn partitions(&mut self, metadata: &Metadata) {
        let mut partitions = Vec::new();
        for topic in &metadata.topics {
            partitions.extend(topic.partitions.iter().map(|one| (topic.name.clone(), one.partition)));
        }
        let list = |bound| self.source.offsets(&partitions, bound);
        let (starts, ends) = futures::future::join(list(Bound::Start), list(Bound::End)).await;
        let mut offsets = 0_i64;
        for bounds in starts.into_iter().zip(ends) {
            match bounds {
                (Ok(start), Ok(end)) => offsets = offsets.saturating_add(end - start),
                (Err(error), _) | (_, Err(error)) => self.findings.error("", error),
            }
        }
        let (topics, partitions) = (metadata.topics.len(), partitions.len());
        self.findings
            .note("", format!("selected: {topics} topics, {partitions} partitions, {offsets} offsets"));
    }

    fn topic(&mut self, Topic { name, topic_id, partitions, authorized_operations, .. }: &Topic) {
        let needed = [Operation::Read, Operation::DescribeConfigs]
            .into_iter()
            .chain(self.options.forward.then_some(Operation::Write));
        for operation in needed.filter(|operation| !allows(*authorized_operations, *operation)) {
            self.findings
                .error(name, format!("the mirror's user lacks the permission {operation:?} in the source"));
        }
        if *authorized_operations < 0 {
            self.findings
                .warn("", "the source does not report permissions, so Read and Write are not checked");
        }
        if partitions.len() > limits::TOPIC_PARTITIONS_MAX as usize {
            self.findings.error(name, format!("too many partitions: limit {}", limits::TOPIC_PARTITIONS_MAX));
        }
        if *topic_id == Uuid::default() {
            self.findings
                .warn("", "the source has no topic ids: do not delete and recreate a mirrored topic");
        }
    }

    fn config(&mut self, Topic { name, authorized_operations, .. }: &Topic, config: &[ConfigEntry]) {
        if value(config, "max.message.bytes").and_then(|bytes| bytes.parse().ok())
            > Some(limits::BATCH_BYTES_MAX)
        {
            let limit = limits::BATCH_BYTES_MAX;
            self.findings.warn(
                name,
                format!("max.message.bytes allows records above {limit} bytes, which would stop the copy"),
            );
        }
        if value(config, "unclean.leader.election.enable") == Some("true") {
            self.findings.warn(
                name,
                "an unclean leader election can remove copied records, which would stop the copy",
            );
        }
        if value(config, READ_ONLY).is_some() && !allows(*authorized_operations, Operation::AlterConfigs) {
            self.unfenced(name, "the mirror's user lacks the permission AlterConfigs");
        }
    }

    /// Finds the names that are invalid or taken here.
    async fn names(&mut self, mirror: &str, configs: &[(&Topic, Vec<ConfigEntry>)]) -> Result<(), Problem> {
        let mut valid = Vec::new();
        for (topic, config) in configs {
            match topic.name.parse::<TopicName>() {
                Ok(name) => valid.push((name, config)),
                Err(error) => self.findings.error(&topic.name, error),
            }
        }
        for chunk in valid.chunks(CONCURRENT_QUERIES) {
            let found = join_all(chunk.iter().map(|(name, _)| topics::describe(self.mirrors, name))).await;
            for ((name, config), own) in chunk.iter().zip(found) {
                let foreign = own?.filter(|own| own.mirror.as_ref().is_none_or(|owner| owner.name != mirror));
                if let Some(Err(refusal)) = foreign.map(|own| topics::check_adoption(&own, config)) {
                    self.findings.error(name.as_str(), refusal.detail);
                }
            }
        }
        Ok(())
    }

    async fn acls(&mut self, metadata: &Metadata, needs_fence: bool) {
        if !needs_fence && !self.options.acls {
            return;
        }
        let acls = match self.source.acls(Target::Any, AclFilter::ALL).await {
            Ok(Some(acls)) => acls,
            Ok(None) if needs_fence => return self.unfenced("", "the source has no authorizer"),
            Ok(None) => return,
            Err(error) if self.options.acls || error.is_transient() => return self.findings.error("", error),
            Err(_) => {
                return self.unfenced("", "the mirror's user lacks the permission Alter on the cluster");
            }
        };
        if needs_fence {
            if !allows(metadata.authorized_operations, Operation::Alter) {
                self.unfenced("", "the mirror's user lacks the permission Alter on the cluster");
            }
            let patterns = fence::patterns(&acls);
            for topic in metadata.topics.iter().filter(|topic| !fence::has_acl(&patterns, &topic.name)) {
                self.unfenced(&topic.name, "the topic has no ACL");
            }
        }
    }

    async fn groups(&mut self) -> Result<(), Problem> {
        if self.options.groups.is_empty() {
            return Ok(());
        }
        let mut groups = self.source.groups().await?;
        groups.retain(|group| self.options.selects_group(&group.group_id));
        self.findings.note("", format!("selected: {} groups", groups.len()));
        for group in &groups {
            let name = &group.group_id;
            if let Err(error) = name.parse::<GroupName>() {
                self.findings.error(name, error);
            } else if group.group_type.eq_ignore_ascii_case("streams") {
                self.findings
                    .warn(name, "Carnax lacks group.protocol=streams: set it to classic in the application");
            }
        }
        Ok(())
    }

    fn unfenced(&mut self, subject: &str, reason: &str) {
        self.findings.warn(
            subject,
            format!("`promote` cannot stop the writers, and needs --writers-stopped: {reason}"),
        );
    }
}

/// Whether the source allows the operation. An unknown permission counts as allowed.
fn allows(operations: i32, operation: Operation) -> bool {
    operations < 0 || (operations >> operation as i8) & 1 == 1
}
