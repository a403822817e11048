//! The calls about groups.

use bytes::Bytes;

use super::cluster::Outcome;
use crate::Uuid;
use crate::error_code::Code;

calls! {
    FindCoordinator: FindCoordinator 1..=2 => Coordinator;
    ListGroups: ListGroups 1..=5 => ListedGroups;
    DescribeGroups: DescribeGroups 1..=2 => DescribedGroups;
    FetchOffsets: OffsetFetch 3..=7 => GroupOffsets;
    CommitOffsets: OffsetCommit 3..=6 => CommittedOffsets;
    FetchShareOffsets: DescribeShareGroupOffsets 0..=0 => ShareOffsets;
}

sent! {
    pub struct FindCoordinator {
        pub group_id: String,
        (key_type: i8 = 0),
    }

    /// Asks for the groups of one broker.
    pub struct ListGroups {
        (states_filter: Vec<String> [4..] = Vec::new()),
        (types_filter: Vec<String> [5..] = Vec::new()),
    }

    /// Describes classic groups.
    pub struct DescribeGroups {
        pub groups: Vec<String>,
    }

    pub struct FetchOffsets {
        pub group_id: String,
        (topics: Option<Vec<String>> = None),
        (require_stable: bool [7..] = true),
    }

    /// Sets offsets of a group without members.
    pub struct CommitOffsets {
        pub group_id: String,
        (generation_id: i32 = -1),
        (member_id: &str = ""),
        (retention_time_ms: i64 [..5] = -1),
        pub topics: Vec<(String, Vec<NewOffset>)>,
    }

    pub struct NewOffset {
        pub partition: i32,
        pub offset: i64,
        (leader_epoch: i32 [6..] = -1),
        pub metadata: String,
    }

    pub struct FetchShareOffsets {
        pub group_id: String = vec![(group_id.as_str(), None::<Vec<String>>)],
    }
}

received! {
    pub struct Coordinator {
        (throttle_time_ms: i32),
        pub outcome: Outcome,
        (node_id: i32),
        pub host: String,
        pub port: i32,
    }

    pub struct ListedGroups {
        (throttle_time_ms: i32),
        pub error: Code,
        pub groups: Vec<ListedGroup>,
    }

    pub struct ListedGroup {
        pub group_id: String,
        pub protocol_type: String,
        /// Empty before Kafka 2.6.
        pub state: String [4..],
        /// Empty before Kafka 3.8.
        pub group_type: String [5..],
    }

    pub struct DescribedGroups {
        (throttle_time_ms: i32),
        pub groups: Vec<DescribedGroup>,
    }

    pub struct DescribedGroup {
        pub error: Code,
        (group_id: String),
        /// `Dead` if there is no such classic group.
        pub state: String,
        (protocol_type: String),
        (protocol_data: String),
        pub members: Vec<Member>,
    }

    pub struct Member {
        pub member_id: String,
        (client_id: String),
        (client_host: String),
        (metadata: Bytes),
        (assignment: Bytes),
    }

    pub struct GroupOffsets {
        (throttle_time_ms: i32),
        pub topics: Vec<(String, Vec<GroupOffset>)>,
        pub error: Code,
    }

    pub struct GroupOffset {
        pub partition: i32,
        /// −1 for none.
        pub offset: i64,
        (leader_epoch: i32 [5..]),
        pub metadata: Option<String>,
        pub error: Code,
    }

    pub struct CommittedOffsets {
        (throttle_time_ms: i32),
        pub topics: Vec<(String, Vec<(i32, Code)>)>,
    }

    pub struct ShareOffsets {
        (throttle_time_ms: i32),
        pub groups: Vec<ShareGroup>,
    }

    pub struct ShareGroup {
        (group_id: String),
        pub topics: Vec<((String, Uuid), Vec<ShareOffset>)>,
        pub outcome: Outcome,
    }

    pub struct ShareOffset {
        pub partition: i32,
        /// The oldest unfinished record; −1 for none.
        pub start_offset: i64,
        (leader_epoch: i32),
        pub outcome: Outcome,
    }
}

impl ListedGroup {
    pub fn is_share(&self) -> bool {
        self.group_type.eq_ignore_ascii_case("share")
    }
}
