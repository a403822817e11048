//! Names what a mirror does not copy, for `check`, `verify` and `promote`: the whole list, and what this source has of it.

mod list;

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::topic::{TABLE_MODE, TopicName};
use carnax_kafka::client::cluster::{AclFilter, ConfigEntry, DescribeConfigs, Topic, WantedConfig};
use carnax_rpc::acl::{Permission, WILDCARD};
use carnax_rpc::mirror::{
    CountUncopied, Holder, Mirror, MirrorOptions, READ_ONLY, TopicStatus, Uncopied, UncopiedCounts,
};
use futures::future::{BoxFuture, join_all};
use tokio::time::timeout;

use super::findings::{Findings, MirrorFinding};
use super::vendors;
use crate::applications::{acls, queues};
use crate::config::{translate, value};
use crate::source::{Bound, Source, Target};
use crate::{Mirrors, topics};

const HOLDERS_PER_REQUEST: usize = 200;
const CONCURRENT_GROUPS: usize = 32;

/// The command that asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Occasion {
    Check,
    /// What the copy is known to lack is an error.
    Verify,
    /// The dry run of a promotion, with the errors of `Verify`.
    Preview,
    Promotion,
    ForcedPromotion,
}

/// The selection of a mirror, which need not exist.
#[derive(Clone, Copy)]
pub(super) struct Selection<'a> {
    pub(super) name: &'a str,
    pub(super) options: &'a MirrorOptions,
    /// `None` for all topics that the options select.
    pub(super) copies: Option<&'a [TopicStatus]>,
}

struct Survey<'a> {
    mirrors: &'a Mirrors,
    selection: Selection<'a>,
    occasion: Occasion,
    /// `None` until the source has answered.
    is_carnax: Option<bool>,
    /// The kinds that have a finding of their own.
    counted: Vec<Uncopied>,
    findings: Findings,
}

/// What the promotion of these topics leaves at the source.
pub fn left_behind<'a>(
    mirrors: &'a Mirrors,
    mirror: &'a Mirror,
    topics: &'a [TopicStatus],
    occasion: Occasion,
) -> BoxFuture<'a, Vec<MirrorFinding>> {
    let selection = Selection { name: &mirror.name, options: &mirror.options, copies: Some(topics) };
    Box::pin(async move { survey(mirrors, selection, occasion).await.finish() })
}

/// A source that fails or is slow gets the general list, and what was found until then.
pub(super) fn survey<'a>(
    mirrors: &'a Mirrors,
    selection: Selection<'a>,
    occasion: Occasion,
) -> BoxFuture<'a, Findings> {
    Box::pin(async move {
        let time_max = Duration::from_secs(match occasion {
            Occasion::Check | Occasion::Verify | Occasion::Preview => 15,
            Occasion::Promotion => 12,
            Occasion::ForcedPromotion => 3,
        });
        let mut survey = Survey {
            mirrors,
            selection,
            occasion,
            is_carnax: None,
            counted: Vec::new(),
            findings: Findings::default(),
        };
        let failure = match timeout(time_max, Box::pin(survey.examine())).await {
            Ok(result) => result.err().map(|problem| problem.detail),
            Err(_) => Some(format!("no answer within {time_max:?}")),
        };
        match failure.map(|failure| format!("the source may have more that is not copied: {failure}")) {
            Some(text) if survey.is_carnax == Some(true) => survey.lacks("", &text),
            Some(text) => survey.findings.warn("", text),
            None => {}
        }
        let Survey { is_carnax, counted, mut findings, .. } = survey;
        let verb =
            if occasion == Occasion::Verify { "are neither copied nor compared" } else { "are not copied" };
        findings.warn(
            "",
            format!("these {verb}: {}", list::all(selection.options, is_carnax != Some(false), &counted)),
        );
        if occasion == Occasion::ForcedPromotion {
            findings.warn("", list::RECENT_CHANGES);
        }
        findings
    })
}

impl Survey<'_> {
    async fn examine(&mut self) -> Result<(), Problem> {
        let Selection { name, options, copies } = self.selection;
        let by_name = copies
            .map(|copies| BTreeMap::from_iter(copies.iter().map(|copy| (copy.stored.name.as_str(), copy))));
        for copy in copies.into_iter().flatten() {
            self.skipped(copy);
        }
        let source = self.mirrors.sources.get(name).await?;
        let mut selected = source.metadata(None).await?.topics;
        selected.retain(|topic| match &by_name {
            Some(copies) => copies.contains_key(topic.name.as_str()),
            None => !topic.is_internal && options.selects_topic(&topic.name),
        });
        selected.sort_by(|one, other| one.name.cmp(&other.name));
        let names = Vec::from_iter(selected.iter().map(|topic| topic.name.clone()));
        let configs = source.topic_configs(&names).await?;
        self.is_carnax = configs.iter().flatten().next().map(|config| value(config, READ_ONLY).is_some());
        let starts = topics::offsets(&source, &selected, Bound::Start).await;
        for ((topic, config), starts) in selected.iter().zip(configs).zip(starts) {
            let copy = by_name.as_ref().and_then(|copies| copies.get(topic.name.as_str())).copied();
            self.topic(topic, &config?, &starts?, copy);
        }
        let mut holders = vec![Holder::Cluster];
        holders.extend(names.iter().filter_map(|name| name.parse::<TopicName>().ok().map(Holder::Topic)));
        let queues = self.groups(&source, &names).await?;
        self.count(&source, &Vec::from_iter(queues.into_iter().map(Holder::Queue))).await?;
        self.count(&source, &holders).await?;
        self.acls(&source).await;
        // The other commands list the registry themselves.
        if options.schemas && !matches!(self.occasion, Occasion::Check | Occasion::Verify) {
            vendors::registry(&source, &source.schema_versions(false).await?, &mut self.findings).await;
        }
        Ok(())
    }

    fn skipped(&mut self, copy: &TopicStatus) {
        for (index, partition) in copy.partitions.iter().enumerate() {
            if let Some((from, to)) = partition.stored.skipped {
                let text = format!("the source deleted offsets within {from}..{to} before they were copied");
                self.findings.warn(&format!("{}/{index}", copy.stored.name), text);
            }
        }
    }

    fn topic(
        &mut self,
        Topic { name, .. }: &Topic,
        config: &[ConfigEntry],
        starts: &[Offset],
        copy: Option<&TopicStatus>,
    ) {
        for entry in translate(config).refused {
            self.findings.warn(name, format!("{entry} is not copied: Carnax lacks this entry or its value"));
        }
        let is_read_only = match copy {
            Some(copy) => copy.stored.source_config.get(READ_ONLY).map(String::as_str),
            None => value(config, READ_ONLY),
        };
        if is_read_only == Some("true") {
            self.findings.note(name, "read.only=true is copied, and stays after the promotion");
        }
        if value(config, TABLE_MODE).is_none_or(|mode| mode == "off") {
            return;
        }
        // A table outlives its records, and the one here is built from the copied ones.
        let known = Vec::from_iter(copy.into_iter().flat_map(|copy| &copy.partitions).map(|own| &own.stored));
        let missing = known.iter().map(|own| {
            own.first.unwrap_or(Offset::ZERO).0 + own.skipped.map_or(0, |(from, to)| to.since(from))
        });
        let missing = match copy {
            Some(_) => missing.fold(0, u64::saturating_add),
            None => starts.iter().map(|start| start.0).fold(0, u64::saturating_add),
        };
        if missing > 0 {
            self.lacks(name, &format!("table rows of {missing} offsets that the source has deleted are not copied: its table can have rows that the one here lacks"));
        } else if known.iter().zip(starts).any(|(own, start)| own.first.is_none() && *start > Offset::ZERO) {
            self.findings.warn(
                name,
                "the table here lacks the rows of records that the source deleted before the copy began",
            );
        }
    }

    /// Names the groups that are left out, and returns the selected queues of the topics.
    async fn groups(&mut self, source: &Source, topics: &[String]) -> Result<Vec<GroupName>, Problem> {
        let (options, mut queues) = (self.selection.options, Vec::new());
        let mut groups = source.groups().await?;
        groups.retain(|group| group.is_share() || !options.selects_group(&group.group_id));
        for groups in groups.chunks(CONCURRENT_GROUPS) {
            let reads = groups.iter().map(|group| async move {
                match group.is_share() {
                    true => source.share_positions(&group.group_id).await,
                    false => source.positions(&group.group_id).await,
                }
            });
            for (group, positions) in groups.iter().zip(join_all(Vec::from_iter(reads)).await) {
                let name = &group.group_id;
                if positions.is_ok_and(|all| all.iter().all(|one| topics.binary_search(&one.topic).is_err()))
                {
                    continue;
                } else if !options.selects_group(name) {
                    self.findings
                        .warn(name, "groups outside --groups are not copied, and start without positions");
                } else if self.is_carnax == Some(true) {
                    queues.extend(name.parse::<GroupName>());
                } else {
                    self.findings.warn(
                        name,
                        "share groups restart at their first unfinished record, and may repeat later ones",
                    );
                }
            }
        }
        for queue in &queues {
            if let Some(topic) = queues::dead_letter_topic(self.mirrors, source, queue).await? {
                self.lacks(
                    queue.as_str(),
                    &format!(
                        "dead.letter.topic is {topic} only in the source: set it with `carnax queue alter`"
                    ),
                );
            }
        }
        Ok(queues)
    }

    /// Asks a Carnax source what it has.
    async fn count(&mut self, source: &Source, holders: &[Holder]) -> Result<(), Problem> {
        if self.is_carnax != Some(true) {
            return Ok(());
        }
        for holders in holders.chunks(HOLDERS_PER_REQUEST) {
            let resources = Vec::from_iter(holders.iter().map(resource));
            let results = source.call(Target::Any, &DescribeConfigs { resources }).await?.results;
            let by_name = BTreeMap::from_iter(
                results
                    .iter()
                    .map(|(resource, entries)| (resource.name.as_str(), (resource.outcome.error, entries))),
            );
            for holder in holders {
                let name = resource(holder).name;
                let Some((_, entries)) = by_name.get(name.as_str()).filter(|(error, _)| error.is_ok()) else {
                    self.findings.warn(&name, "the source does not report what else it has: it is older than 0.5, or the mirror's user lacks DescribeConfigs");
                    continue;
                };
                let counts = entries
                    .iter()
                    .filter_map(|entry| Some((entry.name.clone(), entry.value.as_ref()?.parse().ok()?)));
                let counts = UncopiedCounts::from_iter(counts.filter(|(_, count)| *count > 0));
                self.compare(holder, &name, counts).await;
            }
        }
        Ok(())
    }

    async fn compare(&mut self, holder: &Holder, subject: &str, theirs: UncopiedCounts) {
        if theirs.is_empty() {
            return;
        }
        // After a failure, everything that the source has is reported as missing.
        let own = match self.occasion {
            Occasion::Verify | Occasion::Preview => {
                self.mirrors.client.query(CountUncopied { holder: holder.clone() }).await.unwrap_or_default()
            }
            _ => UncopiedCounts::new(),
        };
        let each = match holder {
            Holder::Cluster => "",
            Holder::Topic(_) => " in each listed topic",
            Holder::Queue(_) => " in each listed queue",
        };
        for (word, count) in theirs {
            let Some(kind) = Uncopied::ALL.iter().find(|kind| kind.as_str() == word) else {
                self.findings.warn(subject, format!("{word} are not copied: the source has {count}{each}"));
                continue;
            };
            let list::Item { what, effect, fails_verify } = list::item(*kind);
            let text = format!("{what} are not copied: the source has {count}{each}; {effect}");
            self.counted.extend((!self.counted.contains(kind)).then_some(*kind));
            // Only `verify` finds the erased records themselves.
            let is_loss = fails_verify || (*kind == Uncopied::Erasures && self.occasion == Occasion::Preview);
            if is_loss && own.get(&word).is_none_or(|own| *own < count) {
                self.lacks(subject, &text);
            } else {
                self.findings.warn(subject, text);
            }
        }
    }

    /// A failure is left to the comparison of ACLs, which needs the permission.
    async fn acls(&mut self, source: &Source) {
        let Ok(Some(all)) = source.acls(Target::Any, AclFilter::ALL).await else { return };
        if !self.selection.options.acls && !all.is_empty() {
            return self.findings.warn("", format!("{} ACLs are not copied without --acls", all.len()));
        }
        for acl in &all {
            match acls::translate(acl) {
                Err(reason) => self
                    .findings
                    .warn(&acl.name, format!("an ACL of {} is not copied: {reason}", acl.principal)),
                Ok(own) if own.permission == Permission::Deny && acl.host != WILDCARD => {
                    self.findings.warn(
                        &acl.name,
                        format!("a deny of {} for one host applies to all hosts here", acl.principal),
                    );
                }
                Ok(_) => {}
            }
        }
    }

    fn lacks(&mut self, subject: &str, text: &str) {
        match self.occasion {
            Occasion::Verify | Occasion::Preview => self.findings.error(subject, text),
            _ => self.findings.warn(subject, text),
        }
    }
}

fn resource(holder: &Holder) -> WantedConfig {
    let (resource_type, name) = match holder {
        Holder::Cluster => (Holder::CLUSTER, String::new()),
        Holder::Topic(name) => (Holder::TOPIC, name.to_string()),
        Holder::Queue(name) => (Holder::QUEUE, name.to_string()),
    };
    WantedConfig { resource_type, name }
}
