//! Copies the positions of the groups that are active at the source.
//!
//! A consumer commits a position after it has written its results, possibly to other topics. So positions are held until
//! all topics are copied up to the time at which they were read. Otherwise, a forced promotion would skip work whose results
//! it has lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_rpc::mirror::Place;
use futures::{FutureExt, StreamExt, stream};
use tokio::time::sleep;

use super::{Group, Groups, PARALLEL_GROUPS};
use crate::part::Part;
use crate::source::GroupPosition;
use crate::{lock, topics};

/// The times of two workers can differ by the time of a report.
const CLOCK_MARGIN: Duration = Duration::from_millis(250);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// An idle copy is complete within this many polls. Further ones wait for the next round.
const POLLS_MAX: usize = 4;
/// Shorter waits are the usual lag.
const REPORTED_WAIT: Duration = Duration::from_secs(60);

/// Positions that wait for the records.
pub(in crate::applications) struct Held<'a> {
    read_at: Timestamp,
    /// The selected topics of the source at that time, with their numbers of partitions.
    topics: BTreeMap<String, usize>,
    groups: Vec<Read<'a>>,
}

type Read<'a> = (Group<'a>, Vec<GroupPosition>);

impl<'a> Groups<'a> {
    /// Returns the problems of single groups. Older positions stay held, so that a copy that always lags gets some too.
    pub(in crate::applications) async fn copy_all(
        mut self,
        part: &Part,
        held: &Mutex<Option<Held<'a>>>,
    ) -> Result<Vec<String>, Problem> {
        let (mut problems, mut changed) = (Vec::new(), Vec::new());
        let names = Vec::from_iter(self.listed.keys().cloned());
        let reads = stream::iter(names).map(|name| self.read(name).boxed()).buffered(PARALLEL_GROUPS);
        let results: Vec<_> = reads.collect().boxed().await;
        for (name, result) in self.listed.keys().zip(results) {
            match result {
                Ok(read) => changed.extend(read),
                Err(problem) => problems.push(not_copied(name, &problem)),
            }
        }
        let earlier = lock(held).take();
        let (waiting, later) = match earlier {
            _ if changed.is_empty() => return Ok(problems),
            Some(earlier) => (earlier, Some(changed)),
            None => (self.hold(part, changed).await?, None),
        };
        let Some(topic) = self.await_records(&waiting).await? else {
            problems.extend(self.store_all(waiting.groups).await);
            return Ok(problems);
        };
        if part.now().since(waiting.read_at) >= REPORTED_WAIT {
            problems.push(format!("the positions of groups wait for the copy of topic {topic}"));
        }
        let starts = Vec::from_iter(later.into_iter().flatten().filter_map(|read| self.missing_starts(read)));
        // The held positions require the revisions that this changes.
        if starts.is_empty() {
            *lock(held) = Some(waiting);
        }
        problems.extend(self.store_all(starts).await);
        Ok(problems)
    }

    /// Returns a group with its positions at the source, if they differ.
    async fn read(&self, name: GroupName) -> Result<Option<Read<'a>>, Problem> {
        let mut group = self.group(&name).await?;
        if group.status.stored.place != Place::Source {
            return self.check_moved(&group).await.map(|()| None);
        }
        let positions = self.positions(&name).await?;
        if self.changed(&group, &positions).is_empty() {
            return self.store(&mut group, &[]).await.map(|()| None);
        }
        Ok(Some((group, positions)))
    }

    async fn hold(&self, part: &Part, groups: Vec<Read<'a>>) -> Result<Held<'a>, Problem> {
        let (read_at, mut selected) = (part.now().saturating_add(CLOCK_MARGIN), BTreeMap::new());
        for topic in self.source.metadata(None).await?.topics {
            let Ok(name) = topic.name.parse::<TopicName>() else { continue };
            // A name that is taken here is never copied.
            if !topic.is_internal
                && self.is_following(&topic.name)
                && (self.topics.contains_key(&topic.name)
                    || topics::describe(self.mirrors, &name).await?.is_none())
            {
                selected.insert(topic.name, topic.partitions.len());
            }
        }
        Ok(Held { read_at, topics: selected, groups })
    }

    /// Returns a topic that still lacks records which are older than the positions.
    async fn await_records(&mut self, held: &Held<'_>) -> Result<Option<String>, Problem> {
        for poll in 0.. {
            let is_behind = |(name, partitions): &(&String, &usize)| {
                self.is_following(name)
                    && self.topics.get(*name).is_none_or(|topic| {
                        topic.partitions.len() < **partitions || topic.complete_at < Some(held.read_at)
                    })
            };
            match held.topics.iter().find(is_behind) {
                Some((name, _)) if poll == POLLS_MAX => return Ok(Some(name.clone())),
                Some(_) => sleep(POLL_INTERVAL).await,
                None => break,
            }
            let topics = self.mirrors.topics(self.mirror.id).await?.into_iter();
            self.topics = topics.map(|topic| (topic.stored.name.to_string(), topic)).collect();
        }
        Ok(None)
    }

    /// The log starts of the partitions in which a group has no position yet. Without one, it might start at the end.
    fn missing_starts(&self, (group, mut positions): Read<'a>) -> Option<Read<'a>> {
        let known = BTreeSet::from_iter(group.status.positions.iter().map(|one| one.on));
        positions.retain(|one| self.capped(one, false).is_some_and(|own| !known.contains(&own.on)));
        for one in &mut positions {
            let start = self.capped(&GroupPosition { offset: 0, ..one.clone() }, true)?.offset;
            (one.offset, one.metadata) = (one.offset.min(start.as_i64()), String::new());
        }
        (!positions.is_empty()).then_some((group, positions))
    }

    async fn store_all(&self, groups: Vec<Read<'a>>) -> Vec<String> {
        let mut stores = Vec::new();
        for (mut group, mut positions) in groups {
            positions.retain(|one| self.is_following(&one.topic));
            let store = async move {
                let failure = self.store(&mut group, &positions).await.err();
                // The group was changed while its positions were held, and the next round reads it again.
                failure
                    .filter(|problem| !problem.code.retryable())
                    .map(|problem| not_copied(&group.name, &problem))
            };
            stores.push(store.boxed());
        }
        let failures: Vec<_> = stream::iter(stores).buffered(PARALLEL_GROUPS).collect().boxed().await;
        failures.into_iter().flatten().collect()
    }
}

fn not_copied(name: &GroupName, problem: &Problem) -> String {
    format!("group {name} is not copied: {}", problem.detail)
}
