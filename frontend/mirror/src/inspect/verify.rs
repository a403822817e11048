//! Compares all but the records, and lists the ranges of offsets that both clusters hold.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::topic::{ConfigEntries, TopicName, nearest_entries};
use carnax_frontend_log::fetch::Fetch;
use carnax_kafka::KafkaError;
use carnax_kafka::client::cluster::Topic;
use carnax_rpc::mirror::{DescribeMirroredGroup, Mirror, READ_ONLY, TopicStatus};
use carnax_rpc::{FetchOffsets, TopicConfig};
use futures::future::{BoxFuture, try_join, try_join_all};

use super::findings::{Findings, MirrorFinding};
use super::records::MirrorRange;
use super::schemas;
use crate::applications::{acls, queues};
use crate::config::translate;
use crate::source::{Bound, GroupPosition, Source};
use crate::{Mirrors, topics};

const CONCURRENT_REQUESTS: usize = 32;
const OFFSETS_PER_PAGE: u32 = 1_000;
const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// The offset and metadata of a group, by topic and partition.
type Positions = BTreeMap<(String, u32), (Offset, String)>;

/// The differences, and the ranges whose records remain to be compared.
type Verified = (Vec<MirrorFinding>, Vec<MirrorRange>);

struct Comparison<'a> {
    mirrors: &'a Mirrors,
    source: &'a Source,
    copies: BTreeMap<String, TopicStatus>,
    findings: Findings,
}

/// `only` is empty for all topics.
pub fn verify<'a>(
    mirrors: &'a Mirrors,
    fetch: &'a Fetch,
    name: &'a str,
    only: &'a BTreeSet<TopicName>,
) -> BoxFuture<'a, Result<Verified, Problem>> {
    Box::pin(async move {
        let mirror = mirrors.find(name).await?.0.mirror;
        let source = mirrors.sources.get(name).await?;
        // The copies are read first, so that they cannot be ahead of the source.
        let copies = mirrors.topics(mirror.id).await?.into_iter();
        let copies = copies.filter(|copy| only.is_empty() || only.contains(&copy.stored.name));
        let mut copies = BTreeMap::from_iter(copies.map(|copy| (copy.stored.name.to_string(), copy)));
        let originals = source.metadata(None).await?.topics;
        let originals = BTreeMap::from_iter(originals.iter().map(|topic| (topic.name.as_str(), topic)));

        let mut findings = Findings::default();
        let takes_more = only.is_empty() && !mirror.is_closed;
        let selected =
            originals.keys().copied().filter(|name| takes_more && mirror.options.selects_topic(name));
        for name in
            selected.chain(only.iter().map(TopicName::as_str)).filter(|name| !copies.contains_key(*name))
        {
            findings.error(name, "the topic is not copied: see `carnax mirror status`");
        }
        if copies.is_empty() {
            findings.error("", "there is no topic to compare");
        }
        copies.retain(|name, copy| is_comparable(copy, originals.get(name.as_str()).copied(), &mut findings));
        let mut comparison = Comparison { mirrors, source: &source, copies, findings };
        let ranges = comparison.ranges().await?;
        // After its promotion, a topic has a configuration and positions of its own.
        comparison.copies.retain(|_, copy| !copy.stored.phase.is_promoted());
        comparison.configs().await?;
        Box::pin(comparison.groups(&mirror)).await?;
        if mirror.options.acls && !comparison.copies.is_empty() {
            Box::pin(comparison.acls(&mirror)).await?;
        }
        if mirror.options.schemas && !comparison.copies.is_empty() {
            schemas::compare(&source, &fetch.schemas, true, &mut comparison.findings).await?;
        }
        Ok((comparison.findings.finish(), ranges))
    })
}

fn is_comparable(copy: &TopicStatus, original: Option<&Topic>, findings: &mut Findings) -> bool {
    let name = copy.stored.name.as_str();
    match original.map(|original| (topics::is_replaced(copy, original), original.partitions.len())) {
        _ if copy.partitions.is_empty() => findings.note(name, "deleted here after its promotion"),
        None => findings.error(name, "the source does not list the topic"),
        Some((true, _)) => findings.error(name, "the source has another topic with this name"),
        Some((_, count)) if count != copy.partitions.len() && !copy.stored.phase.is_promoted() => {
            findings.error(name, format!("{count} partitions in the source, {} here", copy.partitions.len()));
        }
        Some(_) => return true,
    }
    false
}

fn by_partition(positions: Vec<GroupPosition>) -> Positions {
    let entry = |one: GroupPosition| {
        ((one.topic, one.partition.unsigned_abs()), (Offset(one.offset.unsigned_abs()), one.metadata))
    };
    positions.into_iter().map(entry).collect()
}

impl Comparison<'_> {
    async fn ranges(&mut self) -> Result<Vec<MirrorRange>, Problem> {
        let mut copied = Vec::new();
        for copy in self.copies.values() {
            let partitions = (0..).zip(&copy.partitions).map(|(index, own)| (&copy.stored.name, index, own));
            copied.extend(
                partitions
                    .filter(|(.., own)| !copy.stored.phase.is_promoted() || own.stored.promoted.is_some()),
            );
        }
        let partitions = Vec::from_iter(copied.iter().map(|(topic, index, _)| (topic.to_string(), *index)));
        let starts = self.source.offsets(&partitions, Bound::Start).await;
        let ends = self.source.offsets(&partitions, Bound::End).await;
        let (mut ranges, mut uncopied) = (Vec::new(), 0_u64);
        for ((topic, index, own), (start, end)) in copied.into_iter().zip(starts.into_iter().zip(ends)) {
            let (start, end) = (Offset(start?.unsigned_abs()), Offset(end?.unsigned_abs()));
            let (subject, own_end) =
                (format!("{topic}/{index}"), own.stored.promoted.map_or(own.end, |(end, _)| end));
            if own.stored.stop.is_some() {
                self.findings.error(&subject, "the copy has stopped: see `carnax mirror status`");
            } else if end < own_end {
                self.findings.error(&subject, "the source ends before the copy");
            } else if end > own_end && own.stored.promoted.is_some() {
                self.findings.error(&subject, "the source has records after the offset of the promotion");
            } else {
                uncopied = uncopied.saturating_add(end.since(own_end.max(start)));
            }
            if own.log_start > start {
                self.findings.warn(&subject, "the oldest records of the source are already deleted here");
            }
            let (from, to) = (start.max(own.log_start), end.min(own_end));
            if from < to {
                let partition = PartitionIndex(index.unsigned_abs());
                ranges.push(MirrorRange { topic: topic.clone(), partition, from, to: Some(to), side: None });
            }
        }
        if uncopied > 0 {
            self.findings.warn("", format!("{uncopied} offsets are not copied yet, and so not compared"));
        }
        Ok(ranges)
    }

    async fn configs(&mut self) -> Result<(), Problem> {
        let effective =
            |entries: &ConfigEntries| TopicConfig::from_known_entries(&nearest_entries(entries)).to_entries();
        let configs = self.source.topic_configs(&Vec::from_iter(self.copies.keys().cloned())).await?;
        let pairs = Vec::from_iter(self.copies.values().zip(configs));
        for chunk in pairs.chunks(CONCURRENT_REQUESTS) {
            let found =
                try_join_all(chunk.iter().map(|(copy, _)| topics::describe(self.mirrors, &copy.stored.name)))
                    .await?;
            for ((copy, config), own) in chunk.iter().zip(found) {
                let (config, mut own) = (config.clone()?, own.map(|own| own.config).unwrap_or_default());
                // It takes effect at the promotion.
                own.extend(copy.stored.source_config.clone().remove_entry(TIMESTAMP_TYPE));
                let (expected, own) = (effective(&translate(&config).entries), effective(&own));
                for entry in config.iter().map(|entry| &entry.name).filter(|name| *name != READ_ONLY) {
                    if let Some(expected) =
                        expected.get(entry).filter(|expected| own.get(entry) != Some(*expected))
                    {
                        let own = own.get(entry).map_or("not set", String::as_str);
                        self.findings.error(
                            copy.stored.name.as_str(),
                            format!("{entry} is {expected} in the source, and {own} here"),
                        );
                    }
                }
            }
        }
        Ok(())
    }

    async fn acls(&mut self, mirror: &Mirror) -> Result<(), Problem> {
        let change = acls::differences(self.mirrors, mirror, self.source).await?;
        for (rows, text) in [(change.add, "is missing here"), (change.remove, "is removed in the source")] {
            for acl in rows {
                self.findings.error(&acl.name, format!("an ACL of {} {text}", acl.principal));
            }
        }
        Ok(())
    }

    async fn queue(&mut self, mirror: &Mirror, name: &GroupName) -> Result<(), Problem> {
        let expected = by_partition(self.source.share_positions(name.as_str()).await?);
        let query = DescribeMirroredGroup { mirror: mirror.id, group: name.clone() };
        let topics = BTreeMap::from_iter(self.copies.iter().map(|(name, copy)| (copy.id, name.clone())));
        let own = self.mirrors.client.query(query).await?.positions.into_iter();
        let own = own.filter_map(|one| {
            Some(((topics.get(&one.on.topic)?.clone(), one.on.partition.0), (one.offset, one.metadata)))
        });
        self.group(name.as_str(), Some(expected), &own.collect());
        for (setting, value) in queues::differences(self.mirrors, self.source, name).await? {
            self.findings.warn(
                name.as_str(),
                format!("{setting} is {value} only in the source: set it with `carnax queue alter`"),
            );
        }
        Ok(())
    }

    async fn groups(&mut self, mirror: &Mirror) -> Result<(), Problem> {
        let options = &mirror.options;
        if options.groups.is_empty() || self.copies.is_empty() {
            return Ok(());
        }
        let mut names = Vec::new();
        for group in self.source.groups().await?.iter().filter(|group| options.selects_group(&group.group_id))
        {
            match group.group_id.parse::<GroupName>() {
                Ok(name) if group.is_share() => self.queue(mirror, &name).await?,
                Ok(name) => names.push(name),
                Err(error) => self.findings.error(&group.group_id, error),
            }
        }
        for chunk in names.chunks(CONCURRENT_REQUESTS) {
            let reads =
                chunk.iter().map(|name| try_join(self.source_positions(name), self.own_positions(name)));
            let positions = try_join_all(reads).await?;
            for (name, (expected, own)) in chunk.iter().zip(positions) {
                self.group(name.as_str(), expected, &own);
            }
        }
        Ok(())
    }

    fn group(&mut self, name: &str, expected: Option<Positions>, own: &Positions) {
        let Some(expected) = expected else {
            return self.findings.warn(name, "positions are not compared while a transaction moves them");
        };
        for (key @ (topic, partition), (offset, metadata)) in &expected {
            let copy = self.copies.get(topic).and_then(|copy| copy.partitions.get(*partition as usize));
            let Some(copy) = copy else { continue };
            let problem = match own.get(key) {
                None => "is missing here".to_owned(),
                Some((own, _)) if own > offset => {
                    return self
                        .findings
                        .note(name, "the group is ahead of the source, which is normal after its move");
                }
                Some((own, _)) if *own < copy.end.min(*offset) => format!("is behind the source, at {own}"),
                Some((own, text)) if own == offset && text != metadata => {
                    format!("has other metadata, at {own}")
                }
                Some(_) => continue,
            };
            return self.findings.error(name, format!("the position in {topic}/{partition} {problem}"));
        }
    }

    /// `None` while they are part of a transaction.
    async fn source_positions(&self, group: &GroupName) -> Result<Option<Positions>, Problem> {
        match self.source.positions(group.as_str()).await {
            Err(error) if error.code() == Some(KafkaError::UnstableOffsetCommit.into()) => Ok(None),
            result => Ok(Some(by_partition(result?))),
        }
    }

    async fn own_positions(&self, group: &GroupName) -> Result<Positions, Problem> {
        let (mut positions, mut after) = (Positions::new(), None);
        loop {
            let query = FetchOffsets {
                group: group.clone(),
                topics: Vec::new(),
                after,
                limit: OFFSETS_PER_PAGE,
                require_stable: false,
            };
            let page = match self.mirrors.client.query(query).await {
                Err(problem) if problem.code == ErrorCode::GroupNotFound => return Ok(positions),
                result => result?,
            };
            after = page.offsets.last().map(|last| last.on);
            for one in page.offsets {
                positions.extend(
                    one.offset
                        .map(|offset| ((one.topic.to_string(), one.on.partition.0), (offset, one.metadata))),
                );
            }
            if !page.more {
                return Ok(positions);
            }
        }
    }
}
