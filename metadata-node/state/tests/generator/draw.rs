//! What the generator of a command sees, and the few names that all features share.

use std::cell::RefCell;
use std::fmt::Debug;
use std::ops::Deref;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::access::Token;
use carnax_core::id::{Incarnation, PageId, SegmentId, TopicPartition};
use carnax_core::name::{GroupName, MemberId, TokenId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_metadata_state::invariant::{Ledger, Records};
use carnax_metadata_state::{FeatureLevel, State, answer};
use carnax_rpc::{MessageRange, TopicRef};

use crate::clients::Clients;
use crate::random::Random;
use crate::scenario::{Feature, Scenario};

pub(crate) const TOPICS: [&str; 3] = ["a", "b", "c"];

/// All commands of an entry are drawn from the state before it, as those of concurrent callers are.
pub(crate) struct Draw<'a> {
    pub(crate) random: &'a Random,
    pub(crate) scenario: &'a Scenario,
    pub(crate) state: &'a State,
    pub(crate) ledger: &'a Ledger,
    pub(crate) clients: &'a Clients,
    /// The log time at which the entry is applied.
    pub(crate) now: Timestamp,
    /// The level of the entry.
    pub(crate) level: FeatureLevel,
    /// The manifest pages that the commands refer to.
    pub(crate) uploaded: RefCell<Vec<(PageId, Bytes)>>,
}

impl Deref for Draw<'_> {
    type Target = Random;

    fn deref(&self) -> &Random {
        self.random
    }
}

pub(crate) fn parse<T: FromStr<Err: Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

impl Draw<'_> {
    /// A probability, if the seed has the feature.
    pub(crate) fn uses(&self, feature: Feature, percent: u64) -> bool {
        self.scenario.has(feature) && self.chance(percent)
    }

    pub(crate) fn name<T: FromStr<Err: Debug>>(&self, names: &[&str]) -> T {
        parse(self.one_of(names))
    }

    /// Some entries of a configuration that the level knows, each with one of its values.
    pub(crate) fn entries(&self, percent: u64, table: &[(&str, u32, &[&str])]) -> Vec<(String, String)> {
        let known = table.iter().filter(|(_, level, _)| *level <= self.level.0 && self.chance(percent));
        known.map(|(name, _, values)| ((*name).to_owned(), self.name(values))).collect()
    }

    pub(crate) fn topic_name(&self) -> TopicName {
        self.name(&TOPICS)
    }

    pub(crate) fn topic_names(&self) -> Vec<TopicName> {
        self.some_of(55, TOPICS).into_iter().map(parse).collect()
    }

    pub(crate) fn group(&self) -> GroupName {
        self.name(&["g", "g", "g", "h", "h", "k", "q"])
    }

    pub(crate) fn queue_name(&self) -> GroupName {
        self.name(&["q", "q", "q", "q", "q", "r", "q.redrive", "k"])
    }

    /// A queue that exists.
    pub(crate) fn queue(&self) -> Option<GroupName> {
        let name = self.queue_name();
        let queues = &self.ledger.queues;
        if queues.contains_key(&name) { Some(name) } else { self.pick(queues.keys()).cloned() }
    }

    pub(crate) fn member(&self) -> MemberId {
        self.name(&["m", "n", "o"])
    }

    pub(crate) fn secret_token(&self) -> Token {
        Token::from_random(self.within(1..=2).into(), [self.within(1..=2).into(), 0])
    }

    pub(crate) fn token(&self) -> Option<TokenId> {
        self.uses(Feature::Access, 50).then(|| self.secret_token().id().clone())
    }

    /// A partition, rarely of a deleted topic.
    pub(crate) fn partition(&self) -> Option<(TopicPartition, &Records)> {
        let may_be_deleted = self.chance(5);
        let all = self.ledger.partitions.iter().filter(|(_, records)| may_be_deleted || !records.is_deleted);
        self.pick(all).map(|(on, records)| (*on, records))
    }

    pub(crate) fn partitions(&self) -> Vec<(TopicPartition, &Records)> {
        let live = self.ledger.partitions.iter().filter(|(_, records)| !records.is_deleted);
        self.some_of(50, live.map(|(on, records)| (*on, records)))
    }

    pub(crate) fn topic(&self) -> Option<TopicRef> {
        self.partition().map(|(on, _)| self.topic_of(on))
    }

    pub(crate) fn topic_of(&self, on: TopicPartition) -> TopicRef {
        TopicRef { name: self.ledger.partitions[&on].topic.clone(), id: self.maybe(30, || on.topic) }
    }

    /// An offset from the log start to the stable offset.
    pub(crate) fn offset(&self, records: &Records) -> Offset {
        Offset(self.within(records.readable.start.0..=records.readable.end.0))
    }

    /// A range or a part of it.
    pub(crate) fn part(&self, range: MessageRange) -> MessageRange {
        let from = Offset(self.within(range.from.0..=range.to.0 - 1));
        let to = Offset(self.within(from.0 + 1..=range.to.0));
        self.one_of(&[range, MessageRange { from, to, ..range }])
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        answer::status(self.state).incarnation.unwrap_or(Incarnation(1))
    }

    pub(crate) fn segment(&self) -> SegmentId {
        SegmentId::from_parts(self.now, self.number().into())
    }

    pub(crate) fn later(&self, millis: &[u64]) -> Timestamp {
        self.now.saturating_add(Duration::from_millis(self.one_of(millis)))
    }
}
