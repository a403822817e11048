//! Compares the selected groups and queues of both clusters.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::error_code::ErrorCode;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_kafka::KafkaError;
use carnax_rpc::mirror::{DescribeMirroredGroup, Place};
use carnax_rpc::{DescribeQueue, FetchOffsets, ListGroups, ListQueues};
use futures::future::try_join_all;

use super::{CONCURRENT_REQUESTS, Comparison};
use crate::applications::queues;
use crate::source::GroupPosition;

const PAGE_ROWS: u32 = 1_000;

/// The offset and metadata of a group, by topic and partition.
type Positions = BTreeMap<(String, u32), (Offset, String)>;

/// A group in both clusters.
struct Pair {
    /// `None` while a transaction moves them.
    theirs: Option<Positions>,
    own: Positions,
    place: Place,
    /// Those of the settings of a queue.
    differences: Vec<String>,
}

impl Comparison<'_> {
    pub(super) async fn groups(&mut self) -> Result<(), Problem> {
        let options = &self.mirror.options;
        if options.groups.is_empty() || self.copies.is_empty() {
            return Ok(());
        }
        // Each name, with whether it is a queue, and whether the source has it.
        let mut names = self.own_names().await?;
        names.retain(|(name, _), _| options.selects_group(name.as_str()));
        for group in self.source.groups().await?.iter().filter(|group| options.selects_group(&group.group_id))
        {
            match group.group_id.parse::<GroupName>() {
                Ok(name) => drop(names.insert((name, group.is_share()), true)),
                Err(error) => self.findings.error(&group.group_id, error),
            }
        }
        for chunk in Vec::from_iter(names).chunks(CONCURRENT_REQUESTS) {
            let reads = Vec::from_iter(
                chunk.iter().map(|((name, is_queue), is_listed)| self.read(name, *is_queue, *is_listed)),
            );
            let pairs = try_join_all(reads).await?;
            for (((name, _), _), pair) in chunk.iter().zip(pairs) {
                self.group(name.as_str(), pair);
            }
        }
        Ok(())
    }

    fn group(&mut self, name: &str, Pair { theirs, own, place, differences }: Pair) {
        let Some(theirs) = theirs else {
            return self.findings.warn(name, "not compared: positions that a transaction is moving");
        };
        differences.into_iter().for_each(|difference| self.findings.error(name, difference));
        let mut has_moved = false;
        for key @ (topic, partition) in BTreeSet::from_iter(theirs.keys().chain(own.keys())) {
            let Some(copy) = self.copies.get(topic) else { continue };
            let Some(bounds) = copy.partitions.get(*partition as usize) else { continue };
            let is_here = place != Place::Source || copy.stored.phase.is_promoted();
            let end = bounds.stored.promoted.map_or(bounds.end, |(end, _)| end);
            let problem = match (theirs.get(key), own.get(key)) {
                (_, None) => "is missing here".to_owned(),
                (Some((offset, _)), Some((own, _))) if *own < end.min(*offset) => {
                    format!("is behind the source, at {own}")
                }
                (Some(theirs), Some(own)) if theirs == own => continue,
                _ if is_here => {
                    has_moved = true;
                    continue;
                }
                (None, _) => "is only here: it was deleted or has expired at the source".to_owned(),
                // A queue is never before the log start.
                (Some((offset, _)), Some((own, _))) if *own > bounds.log_start.max(*offset) => {
                    format!("is ahead of the source, at {own}")
                }
                (Some((offset, _)), Some((own, _))) if own == offset => {
                    format!("has other metadata, at {own}")
                }
                _ => continue,
            };
            return self.findings.error(name, format!("the position in {topic}/{partition} {problem}"));
        }
        if has_moved {
            self.findings.warn(name, "the group is active here, and has other positions than at the source");
        }
    }

    async fn read(&self, name: &GroupName, is_queue: bool, is_listed: bool) -> Result<Pair, Problem> {
        let query = DescribeMirroredGroup { mirror: self.mirror.id, group: name.clone() };
        let place = self.mirrors.client.query(query).await?.stored.place;
        let own =
            if is_queue { self.queue_positions(name).await? } else { self.group_positions(name).await? };
        let theirs = match (is_listed, is_queue) {
            (false, _) => Ok(Vec::new()),
            (true, true) => self.source.share_positions(name.as_str()).await,
            (true, false) => self.source.positions(name.as_str()).await,
        };
        let theirs = match theirs {
            Err(error) if error.code() == Some(KafkaError::UnstableOffsetCommit.into()) => None,
            theirs => Some(by_partition(theirs?)),
        };
        let follows = |(topic, _): &(String, u32)| {
            self.copies.get(topic).is_some_and(|copy| !copy.stored.phase.is_promoted())
        };
        let differences = match is_queue && is_listed && own.keys().any(follows) {
            true => queues::differences(self.mirrors, self.source, name, self.is_carnax).await?,
            false => Vec::new(),
        };
        Ok(Pair { theirs, own, place, differences })
    }

    async fn own_names(&self) -> Result<BTreeMap<(GroupName, bool), bool>, Problem> {
        let (client, mut names) = (&self.mirrors.client, BTreeMap::new());
        let mut groups =
            Some(ListGroups { prefix: String::new(), after: None, limit: PAGE_ROWS, topic: None });
        while let Some(query) = groups {
            let page = client.query(query.clone()).await?;
            groups = page
                .groups
                .last()
                .filter(|_| page.more)
                .map(|last| ListGroups { after: Some(last.group.clone()), ..query });
            names.extend(page.groups.into_iter().map(|one| ((one.group, false), false)));
        }
        let mut queues = Some(ListQueues { prefix: String::new(), after: None, limit: PAGE_ROWS });
        while let Some(query) = queues {
            let page = client.query(query.clone()).await?;
            queues = page
                .queues
                .last()
                .filter(|_| page.more)
                .map(|last| ListQueues { after: Some(last.queue.clone()), ..query });
            names.extend(page.queues.into_iter().map(|one| ((one.queue, true), false)));
        }
        Ok(names)
    }

    async fn queue_positions(&self, queue: &GroupName) -> Result<Positions, Problem> {
        let own =
            match self.mirrors.client.query(DescribeQueue { queue: queue.clone(), with_details: true }).await
            {
                Err(problem) if problem.code == ErrorCode::QueueNotFound => return Ok(Positions::new()),
                described => described?,
            };
        let names =
            BTreeMap::from_iter(own.topics.iter().filter_map(|topic| Some((topic.id?, topic.name.as_str()))));
        let positions = own.partitions.iter().filter_map(|one| {
            Some((((*names.get(&one.on.topic)?).to_owned(), one.on.partition.0), (one.start, String::new())))
        });
        Ok(positions.collect())
    }

    async fn group_positions(&self, group: &GroupName) -> Result<Positions, Problem> {
        let (mut positions, mut after) = (Positions::new(), None);
        loop {
            let query = FetchOffsets {
                group: group.clone(),
                topics: Vec::new(),
                after,
                limit: PAGE_ROWS,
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

fn by_partition(positions: Vec<GroupPosition>) -> Positions {
    let entry = |one: GroupPosition| {
        ((one.topic, one.partition.unsigned_abs()), (Offset(one.offset.unsigned_abs()), one.metadata))
    };
    positions.into_iter().map(entry).collect()
}
