//! Consumer groups: membership, assignment and committed offsets.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_metadata_state::{Command, Outcome, Reply, answer};
use carnax_rpc::{
    AlterTopic, AssignedTopic, Assignor, CommitOffsets, CommittedNow, DeleteGroup, DescribeGroup,
    FetchOffsets, GroupDescription, GroupPhase, Heartbeat, JoinGroup, KafkaHeartbeat, KafkaJoin, LeaveGroup,
    LeftGroup, MemberAssignment, MemberDescription, OffsetCommit, OffsetsCommitted,
};

use crate::support::{
    Cluster, code, delete, read_snapshot, segment, slice, snapshot_bytes, topic_id, topic_ref,
};

mod eviction;
mod expiry;
mod kafka_members;
mod lag;
mod membership;
mod model;
mod offsets;
mod unchanged_commits;

pub(crate) use kafka_members::commands_of_kafka_members;

const GROUP: &str = "readers";

/// Commands for a group that is rebalancing and one without members. They need topic 1 with three partitions.
pub(crate) fn commands_of_groups() -> Vec<Command> {
    let topic = topic_id(1);
    let with_metadata = OffsetCommit { metadata: "so far".to_owned(), ..offset_commit(on(topic, 2), 3) };
    let offsets = vec![offset_commit(on(topic, 0), 5), with_metadata];
    let from_member = CommitOffsets { number: Some(7), ..commit_request(Some(("ada", 1)), offsets) };
    let without_members = CommitOffsets {
        group: "loners".parse().unwrap(),
        ..commit_request(None, vec![offset_commit(on(topic, 1), 0)])
    };
    vec![
        Command::JoinGroup(join("ada", &["flights"], &[])),
        Command::CommitOffsets(from_member),
        Command::JoinGroup(join("bob", &[], &["fli*", "later-?"])),
        Command::CommitOffsets(without_members),
    ]
}

pub(crate) fn join(member: &str, topics: &[&str], patterns: &[&str]) -> JoinGroup {
    JoinGroup {
        group: GROUP.parse().unwrap(),
        member: member.parse().unwrap(),
        client: format!("client of {member}"),
        topics: topics.iter().map(|name| name.parse().unwrap()).collect(),
        patterns: patterns.iter().map(|pattern| pattern.parse().unwrap()).collect(),
        assignor: None,
        session_timeout_millis: 45_000,
        kafka: None,
        token: None,
        filter: None,
    }
}

fn heartbeat(member: &str, assignment: &MemberAssignment) -> Heartbeat {
    Heartbeat {
        group: GROUP.parse().unwrap(),
        member: member.parse().unwrap(),
        epoch: assignment.epoch,
        assignment_epoch: assignment.assignment_epoch,
        kafka: None,
    }
}

pub(crate) fn on(topic: TopicId, partition: u32) -> TopicPartition {
    TopicPartition { topic, partition: PartitionIndex(partition) }
}

pub(crate) fn offset_commit(on: TopicPartition, offset: u64) -> OffsetCommit {
    OffsetCommit { on, offset: Some(Offset(offset)), from: CommittedNow::Any, metadata: String::new() }
}

pub(crate) fn commit_request(member: Option<(&str, u32)>, offsets: Vec<OffsetCommit>) -> CommitOffsets {
    CommitOffsets {
        group: GROUP.parse().unwrap(),
        member: member.map(|(member, epoch)| (member.parse().unwrap(), epoch)),
        instance: None,
        number: None,
        only_if_empty: false,
        past_end: false,
        offsets,
        token: None,
    }
}

fn fetch_request(topics: &[&str], after: Option<TopicPartition>, limit: u32) -> FetchOffsets {
    let topics = topics.iter().map(|name| topic_ref(name)).collect();
    FetchOffsets { group: GROUP.parse().unwrap(), topics, after, limit, require_stable: false }
}

impl Cluster {
    /// The assignment in a reply; also checks that the state is restored from a snapshot.
    fn assignment_of(&mut self, outcome: Outcome) -> Result<MemberAssignment, Problem> {
        match outcome? {
            Reply::GroupJoined(assignment) | Reply::AssignmentConfirmed(assignment) => {
                assert_eq!(
                    snapshot_bytes(&read_snapshot(&snapshot_bytes(&self.state)).unwrap()),
                    snapshot_bytes(&self.state)
                );
                Ok(assignment)
            }
            other => panic!("{other:?}"),
        }
    }

    fn join(&mut self, request: JoinGroup) -> Result<MemberAssignment, Problem> {
        let outcome = self.apply(Command::JoinGroup(request));
        self.assignment_of(outcome)
    }

    /// Handles the heartbeat of a member that has adopted an assignment.
    fn heartbeat(&mut self, member: &str, adopted: &MemberAssignment) -> Result<MemberAssignment, Problem> {
        let heartbeat = heartbeat(member, adopted);
        if answer::must_confirm(&self.state, &heartbeat) {
            let outcome = self.apply(Command::ConfirmAssignment(heartbeat));
            return self.assignment_of(outcome);
        }
        answer::member_assignment(&self.state, &heartbeat)
    }

    /// Returns whether the member existed.
    fn leave(&mut self, member: &str, epoch: Option<u32>) -> Result<bool, Problem> {
        let request = LeaveGroup {
            group: GROUP.parse().unwrap(),
            member: member.parse().unwrap(),
            epoch,
            instance: None,
            returns: false,
        };
        match self.apply(Command::LeaveGroup(request))? {
            Reply::GroupLeft(LeftGroup { was_member }) => Ok(was_member),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the number of removed members.
    fn expire_member(&mut self, member: &str, epoch: u32) -> u64 {
        let members = vec![(GROUP.parse().unwrap(), member.parse().unwrap(), epoch)];
        match self.apply(Command::ExpireMembers { members }) {
            Ok(Reply::MembersExpired { count }) => count,
            other => panic!("{other:?}"),
        }
    }

    /// Returns whether the commit was ignored because of its number.
    fn commit_offsets(&mut self, request: CommitOffsets) -> Result<bool, Problem> {
        match self.apply(Command::CommitOffsets(request))? {
            Reply::OffsetsCommitted(OffsetsCommitted { ignored }) => Ok(ignored),
            other => panic!("{other:?}"),
        }
    }

    fn add_partitions(&mut self, name: &str, partitions: u32) {
        let request = AlterTopic { topic: topic_ref(name), partitions: Some(partitions), config: [].into() };
        self.apply(Command::AlterTopic(request)).unwrap();
    }

    fn describe_group(&self) -> GroupDescription {
        answer::describe_group(&self.state, &DescribeGroup { group: GROUP.parse().unwrap() }).unwrap()
    }

    /// The committed offsets of a topic, by partition.
    fn committed_offsets(&self, topic: &str) -> Vec<Option<u64>> {
        let page = answer::fetch_offsets(&self.state, &fetch_request(&[topic], None, 10_000)).unwrap();
        page.offsets.iter().map(|row| row.offset.map(|offset| offset.0)).collect()
    }

    pub(crate) fn append(&mut self, topic: TopicId, partition: u32, records: u32) {
        let session = self.open_session();
        let id = self.segment(u128::from(self.index));
        self.commit(session, 1, vec![segment(id, vec![slice(topic, partition, 0, 10, records, 0)])]).unwrap();
    }
}

/// The partitions of an assignment as `topic/partition`.
fn partition_names(assignment: &MemberAssignment) -> Vec<String> {
    let of_topic = |topic: &AssignedTopic| {
        topic.partitions.iter().map(|partition| format!("{}/{partition}", topic.topic)).collect::<Vec<_>>()
    };
    assignment.partitions.iter().flat_map(of_topic).collect()
}
