//! A group against a naive model, with random clients that miss, repeat and delay messages, and with topics that are
//! created, altered and deleted.
//!
//! - No two clients use the same partition at the same time, and a partition leaves its owner only for a known reason.
//! - All replies match the model, and snapshots change nothing.
//! - When no more messages are pending, all partitions are assigned evenly.
//!
//! Two of the clients use Kafka's consumer protocol, and one of them is a static member that leaves only for restarts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use carnax_core::id::LogIndex;
use carnax_core::name::MemberId;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Entry, FeatureLevel, State};
use proptest::prelude::*;

use self::steps::{OffsetStep, Step, steps};
use super::*;
use crate::support::{commit, create, open_session};

mod commits;
mod steps;

const TOPICS: [&str; 3] = ["orders-eu", "orders-us", "other"];
const MEMBERS: [&str; 5] = ["a", "b", "c", "kafka", "static-kafka"];
const FIRST_KAFKA: usize = 3;
const STATIC: usize = 4;
const DAY: i64 = 24 * 60 * 60 * 1_000;

/// A process that was a member, and may still consider itself one.
#[derive(Default)]
struct Client {
    /// The member epoch. Kafka clients do not know it.
    epoch: u32,
    assignment_epoch: u64,
    previous_assignment_epoch: u64,
    partitions: BTreeSet<TopicPartition>,
    replies: VecDeque<MemberAssignment>,
    /// The highest number of its offset commits.
    number: Option<u64>,
}

#[derive(Default)]
struct Model {
    clients: BTreeMap<usize, Client>,
    /// The current members, with their subscriptions.
    members: BTreeMap<usize, usize>,
    group_exists: bool,
    last_active: i64,
    epoch: u32,
    /// Id and number of partitions of each topic.
    topics: BTreeMap<usize, (TopicId, u32)>,
    /// The ids of all topics, including deleted ones.
    ids: Vec<(usize, TopicId)>,
    records: BTreeMap<TopicPartition, u64>,
    owners: BTreeMap<TopicPartition, usize>,
    /// The assignment epochs with which the owners have received their partitions.
    received: BTreeMap<TopicPartition, u64>,
    /// Whether the process of the static member has stopped.
    is_away: bool,
    /// The assignment epochs that the server knows; clients learn them later.
    assignment_epochs: BTreeMap<usize, u64>,
    /// Each offset with the time of its commit.
    committed: BTreeMap<TopicPartition, u64>,
}

/// The topic names and patterns of a subscription.
fn subscription(number: usize) -> (&'static [&'static str], &'static [&'static str]) {
    [(&TOPICS[..2], &[][..]), (&[], &["*"]), (&["other"], &["orders-*"]), (&TOPICS[2..], &[])][number]
}

fn includes(number: usize, topic: usize) -> bool {
    let (names, patterns) = subscription(number);
    names.contains(&TOPICS[topic])
        || !patterns.is_empty() && (patterns[0] == "*" || TOPICS[topic].starts_with("orders-"))
}

fn member_id(member: usize) -> MemberId {
    MEMBERS[member].parse().unwrap()
}

fn partitions_of(topics: &[AssignedTopic]) -> BTreeSet<TopicPartition> {
    let of_topic = |topic: &AssignedTopic| {
        let id = topic.topic_id;
        topic.partitions.clone().into_iter().map(move |partition| TopicPartition { topic: id, partition })
    };
    topics.iter().flat_map(of_topic).collect()
}

struct GroupSimulation {
    cluster: Cluster,
    /// Applies the same entries, but is never restored from a snapshot.
    replica: State,
    model: Model,
}

impl GroupSimulation {
    fn apply(&mut self, command: Command) -> Outcome {
        let outcome = self.cluster.apply(command.clone());
        let entry = Entry {
            level: FeatureLevel::CURRENT,
            log_time: Timestamp::from_millis(self.cluster.now),
            commands: vec![command],
        };
        let outcomes = self.replica.apply(LogIndex(self.cluster.index), &entry);
        assert_eq!(outcomes, std::slice::from_ref(&outcome));
        outcome
    }

    fn members(&self) -> Vec<MemberDescription> {
        let request = DescribeGroup { group: GROUP.parse().unwrap() };
        answer::describe_group(&self.cluster.state, &request).map_or(vec![], |group| group.members)
    }

    /// Checks that each partition has at most one owner and one user, and updates the owners of the model. Partitions
    /// may leave their owner only if `is_released` is true for them.
    fn check_owners(&mut self, is_released: impl Fn(TopicPartition, usize) -> bool) {
        let mut owners = BTreeMap::new();
        for member in self.members() {
            let number = MEMBERS.iter().position(|name| *name == member.member.as_str()).unwrap();
            self.model.assignment_epochs.insert(number, member.assignment_epoch);
            for on in partitions_of(&member.assigned).into_iter().chain(partitions_of(&member.releasing)) {
                assert_eq!(owners.insert(on, number), None, "{on} has two owners");
                if self.model.owners.get(&on) != Some(&number) {
                    self.model.received.insert(on, member.assignment_epoch);
                }
            }
        }
        for (on, owner) in &self.model.owners {
            let is_unchanged = owners.get(on) == Some(owner) || (self.model.is_away && *owner == STATIC);
            assert!(is_unchanged || is_released(*on, *owner), "{on} was taken from member {owner}");
        }
        self.model.owners = owners;
        let mut users = BTreeMap::new();
        for member in self.model.members.keys() {
            for on in &self.model.clients[member].partitions {
                assert_eq!(users.insert(*on, *member), None, "{on} is used by two clients");
            }
        }
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Join { member, subscription } => self.join(member, subscription),
            Step::Leave { member: STATIC } => self.stop_static(),
            Step::Leave { member } => {
                let epoch = self.model.clients.get(&member).map(|client| client.epoch);
                let request = LeaveGroup {
                    group: GROUP.parse().unwrap(),
                    member: member_id(member),
                    epoch,
                    instance: None,
                    returns: false,
                };
                let was_member = self.remove(member);
                let outcome = self.apply(Command::LeaveGroup(request));
                assert_eq!(outcome, Ok(Reply::GroupLeft(LeftGroup { was_member })));
                self.check_owners(|_, owner| owner == member);
            }
            Step::Expire { member, is_stale } => {
                let epoch = self.model.clients.get(&member).map_or(1, |client| client.epoch);
                let epoch = epoch.wrapping_sub(u32::from(is_stale));
                let count = u64::from(!is_stale && self.remove(member));
                let members = vec![(GROUP.parse().unwrap(), member_id(member), epoch)];
                let outcome = self.apply(Command::ExpireMembers { members });
                assert_eq!(outcome, Ok(Reply::MembersExpired { count }));
                self.check_owners(|_, owner| !is_stale && owner == member);
            }
            Step::Heartbeat { member, is_stale } => self.heartbeat(member, is_stale),
            Step::Receive { member } => {
                let Some(client) = self.model.clients.get_mut(&member) else { return };
                let Some(reply) = client.replies.pop_front() else { return };
                if reply.epoch == client.epoch && reply.assignment_epoch > client.assignment_epoch {
                    client.previous_assignment_epoch = client.assignment_epoch;
                    client.assignment_epoch = reply.assignment_epoch;
                    client.partitions = partitions_of(&reply.partitions);
                }
                self.check_owners(|_, _| false);
            }
            Step::CommitOffset(step) => self.commit_offset(step),
            Step::Wait { days } => {
                self.cluster.now += days * DAY;
                self.apply(Command::ExpireSessions).unwrap();
                // No step moves a log start, so no offset expires. A kept group is checked again on the next day.
                let is_idle = days > 0 && self.cluster.now - self.model.last_active >= 7 * DAY;
                if self.model.members.is_empty() && is_idle && self.model.committed.is_empty() {
                    self.model.group_exists = false;
                }
            }
            Step::Restart => {
                self.cluster.state = read_snapshot(&snapshot_bytes(&self.cluster.state)).unwrap();
            }
            _ => self.change_topic(step),
        }
        assert_eq!(snapshot_bytes(&self.replica), snapshot_bytes(&self.cluster.state));
    }

    /// The static member leaves for a restart.
    fn stop_static(&mut self) {
        let request = LeaveGroup {
            group: GROUP.parse().unwrap(),
            member: member_id(STATIC),
            epoch: None,
            instance: None,
            returns: true,
        };
        let was_member = self.model.members.contains_key(&STATIC);
        self.model.is_away = was_member;
        if let Some(client) = self.model.clients.get_mut(&STATIC) {
            client.partitions.clear();
            client.replies.clear();
        }
        let outcome = self.apply(Command::LeaveGroup(request));
        assert_eq!(outcome, Ok(Reply::GroupLeft(LeftGroup { was_member })));
        self.check_owners(|_, _| false);
    }

    /// Removes a member from the model; returns whether it existed.
    fn remove(&mut self, member: usize) -> bool {
        self.model.is_away &= member != STATIC;
        let was_member = self.model.members.remove(&member).is_some();
        if was_member {
            self.model.last_active = self.cluster.now;
        }
        was_member
    }

    fn join(&mut self, member: usize, number: usize) {
        let (topics, patterns) = subscription(number);
        let is_restart = self.model.is_away && member == STATIC;
        let known = self.model.clients.get(&member).filter(|_| self.model.members.contains_key(&member));
        // A Kafka client that has not received its first assignment joins again.
        let epoch = known.map(|client| client.assignment_epoch).filter(|epoch| *epoch > 0 && !is_restart);
        let kafka = (member >= FIRST_KAFKA).then(|| KafkaJoin {
            epoch: epoch.map(|epoch| epoch.try_into().unwrap()),
            instance: (member == STATIC).then(|| "instance".parse().unwrap()),
            rebalance_timeout_millis: Some(1_000),
            ..KafkaJoin::default()
        });
        let has_nothing = member >= FIRST_KAFKA && epoch.is_none();
        let is_releasing =
            |known: &MemberDescription| known.member == member_id(member) && !known.releasing.is_empty();
        if has_nothing && let Some(known) = self.members().into_iter().find(is_releasing) {
            self.model.last_active = self.cluster.now;
            // The join releases these. If the member gets one back, it receives it with a new epoch.
            let released = partitions_of(&known.releasing);
            self.model.owners.retain(|on, _| !released.contains(on));
        }
        let request = JoinGroup { kafka, ..join(MEMBERS[member], topics, patterns) };
        let outcome = self.apply(Command::JoinGroup(request));
        let Ok(Reply::GroupJoined(assignment)) = outcome else { panic!("{outcome:?}") };
        self.model.is_away &= !is_restart;
        let previous = self.model.members.insert(member, number);
        if previous.is_none() || is_restart {
            assert!(assignment.epoch > self.model.epoch, "each member has a new epoch");
            let client = Client { epoch: assignment.epoch, ..Client::default() };
            self.model.clients.insert(member, client);
        }
        if is_restart {
            let owned = self.model.owners.iter().filter(|(_, owner)| **owner == STATIC);
            self.model.received.extend(owned.map(|(on, _)| (*on, u64::from(assignment.epoch))));
        }
        self.model.epoch = self.model.epoch.max(assignment.epoch);
        if previous != Some(number) {
            self.model.group_exists = true;
            self.model.last_active = self.cluster.now;
        }
        let client = self.model.clients.get_mut(&member).unwrap();
        assert_eq!(assignment.epoch, client.epoch);
        if has_nothing {
            // The client waits only for the response to its last request to join.
            client.replies.clear();
        }
        client.replies.push_back(assignment);
        self.check_owners(|_, owner| has_nothing && owner == member);
    }

    fn heartbeat(&mut self, member: usize, is_stale: bool) {
        let Some(client) = self.model.clients.get(&member) else { return };
        let assignment_epoch =
            if is_stale { client.previous_assignment_epoch } else { client.assignment_epoch };
        let kept = client.partitions.clone();
        let uses_kafka = member >= FIRST_KAFKA;
        if uses_kafka && assignment_epoch == 0 {
            return;
        }
        let heartbeat = Heartbeat {
            group: GROUP.parse().unwrap(),
            member: member_id(member),
            epoch: if uses_kafka { assignment_epoch.try_into().unwrap() } else { client.epoch },
            assignment_epoch,
            kafka: uses_kafka.then(|| KafkaHeartbeat { owned: Some(kept.iter().copied().collect()) }),
        };
        let reply = if answer::must_confirm(&self.cluster.state, &heartbeat) {
            assert!(!is_stale, "a previous assignment releases nothing");
            match self.apply(Command::ConfirmAssignment(heartbeat)) {
                Ok(Reply::AssignmentConfirmed(assignment)) => Ok(assignment),
                other => panic!("{other:?}"),
            }
        } else {
            // An unnecessary command changes nothing.
            let assignment = answer::member_assignment(&self.cluster.state, &heartbeat);
            let outcome = self.apply(Command::ConfirmAssignment(heartbeat));
            assert_eq!(outcome, assignment.clone().map(Reply::AssignmentConfirmed));
            assignment
        };
        self.check_owners(|on, owner| owner == member && !kept.contains(&on));
        match reply {
            Ok(assignment) => self.model.clients.get_mut(&member).unwrap().replies.push_back(assignment),
            Err(problem) => {
                let is_member = self.model.members.contains_key(&member);
                assert!(!is_member || (member == STATIC && self.model.is_away), "{problem}");
                let group_exists = self.model.group_exists;
                let expected = if group_exists { ErrorCode::UnknownMember } else { ErrorCode::GroupNotFound };
                assert_eq!(problem.code, expected);
            }
        }
    }

    fn change_topic(&mut self, step: &Step) {
        match *step {
            Step::CreateTopic { topic, partitions } if !self.model.topics.contains_key(&topic) => {
                let id = topic_id(self.model.ids.len() as u128);
                self.apply(create(TOPICS[topic], id, partitions, &[])).unwrap();
                self.model.ids.push((topic, id));
                self.model.topics.insert(topic, (id, partitions));
            }
            Step::AddPartitions { topic, partitions } => {
                let Some((_, count)) = self.model.topics.get_mut(&topic) else { return };
                *count += partitions;
                let partitions = Some(*count);
                let request = AlterTopic { topic: topic_ref(TOPICS[topic]), partitions, config: [].into() };
                self.apply(Command::AlterTopic(request)).unwrap();
            }
            Step::DeleteTopic { topic } => {
                let Some((id, _)) = self.model.topics.remove(&topic) else { return };
                self.apply(delete(TOPICS[topic])).unwrap();
                self.model.committed.retain(|on, _| on.topic != id);
                for client in self.model.clients.values_mut() {
                    client.partitions.retain(|on| on.topic != id);
                }
                return self.check_owners(|on, _| on.topic == id);
            }
            Step::Append { topic, partition } => {
                let Some((id, count)) = self.model.topics.get(&topic).copied() else { return };
                let partition = partition % count;
                let outcome = self.apply(open_session());
                let Ok(Reply::SessionOpened(opened)) = outcome else { panic!("{outcome:?}") };
                let segment_id = self.cluster.segment(u128::from(self.cluster.index));
                let appended = segment(segment_id, vec![slice(id, partition, 0, 10, 3, 0)]);
                self.apply(commit(opened.session, 1, vec![appended])).unwrap();
                *self.model.records.entry(on(id, partition)).or_default() += 3;
            }
            _ => return,
        }
        self.check_owners(|_, _| false);
    }

    fn commit_offset(&mut self, step: OffsetStep) {
        let OffsetStep { member, is_stale, topic, partition, offset, from, number } = step;
        let id_count = self.model.ids.len().max(1);
        let Some((_, id)) = self.model.ids.iter().rev().nth(topic % id_count).copied() else { return };
        let on = on(id, partition);
        let member = member.map(|member| {
            let epoch = self.model.clients.get(&member).map_or(1, |client| match member {
                FIRST_KAFKA.. => client.assignment_epoch.try_into().unwrap(),
                _ => client.epoch,
            });
            (member, epoch.wrapping_sub(u32::from(is_stale)))
        });
        let from = match from {
            None => CommittedNow::Any,
            Some(0) => CommittedNow::Nothing,
            Some(from) => CommittedNow::Offset(Offset(from)),
        };
        let expected = self.model.expected_commit(member, on, offset, from, number);
        let change = OffsetCommit { on, offset: offset.map(Offset), from, metadata: "metadata".to_owned() };
        let member_name = member.map(|(member, epoch)| (MEMBERS[member], epoch));
        let request = CommitOffsets { number, ..commit_request(member_name, vec![change]) };
        let outcome = self.apply(Command::CommitOffsets(request)).map_err(|problem| problem.code);
        let expected_reply = expected.map(|ignored| Reply::OffsetsCommitted(OffsetsCommitted { ignored }));
        assert_eq!(outcome, expected_reply, "{step:?}");
        if expected == Ok(false) {
            self.model.commit(on, offset, self.cluster.now);
            if let (Some((member, _)), Some(_)) = (member, number) {
                self.model.clients.get_mut(&member).unwrap().number = number;
            }
        }
        self.check_offsets();
    }

    /// Checks the list of offsets: one row for each partition with an offset or an owner. Without members, the other
    /// partitions of their topics may have rows too.
    fn check_offsets(&self) {
        let page = answer::fetch_offsets(&self.cluster.state, &fetch_request(&[], None, 10_000)).unwrap();
        let committed = page.offsets.iter().filter_map(|row| Some((row.on, row.offset?.0)));
        assert!(committed.eq(self.model.committed.iter().map(|(on, offset)| (*on, *offset))));
        assert!(page.offsets.is_sorted_by(|a, b| a.on < b.on));
        let members = self.members();
        let was_read = |topic| members.is_empty() && self.model.committed.keys().any(|on| on.topic == topic);
        assert!(
            page.offsets
                .iter()
                .all(|row| row.offset.is_some() || row.owner.is_some() || was_read(row.on.topic))
        );
        let topics = members.iter().flat_map(|member| member.assigned.iter().chain(&member.releasing));
        let owned = page.offsets.iter().filter(|row| row.owner.is_some()).count();
        assert_eq!(owned, topics.map(|topic| topic.partitions.len()).sum::<usize>());
    }

    /// Delivers all messages, and checks that all partitions are assigned evenly.
    fn settle(&mut self) {
        if self.model.is_away {
            self.step(&Step::Expire { member: STATIC, is_stale: false });
        }
        for _ in 0..8 {
            for member in self.model.members.keys().copied().collect::<Vec<_>>() {
                while !self.model.clients[&member].replies.is_empty() {
                    self.step(&Step::Receive { member });
                }
                self.step(&Step::Heartbeat { member, is_stale: false });
            }
        }
        let members = &self.model.members;
        let subscribed = self
            .model
            .topics
            .iter()
            .filter(|(topic, _)| members.values().any(|subscription| includes(*subscription, **topic)));
        let subscribed: usize = subscribed.map(|(_, (_, partitions))| *partitions as usize).sum();
        let load = |member: &usize| self.model.clients[member].partitions.len();
        assert_eq!(members.keys().map(load).sum::<usize>(), subscribed, "some partitions are not assigned");
        assert!(members.is_empty() || self.cluster.describe_group().phase == GroupPhase::Stable);
        for owner in members.keys() {
            for on in &self.model.clients[owner].partitions {
                let (topic, _) = self.model.ids.iter().find(|(_, id)| *id == on.topic).unwrap();
                let mut candidates =
                    members.iter().filter(|(_, subscription)| includes(**subscription, *topic));
                assert!(candidates.all(|(other, _)| load(other) + 2 > load(owner)), "not balanced");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::with_cases(32) })]

    #[test]
    fn partitions_have_one_user_at_a_time_and_replies_match_a_naive_model(steps in steps()) {
        let cluster = Cluster::new();
        let replica = cluster.state.clone();
        let mut simulation = GroupSimulation { cluster, replica, model: Model::default() };
        for step in &steps {
            simulation.step(step);
        }
        simulation.settle();
    }
}
