//! The calls to the leader of a partition.

use std::time::Duration;

use bytes::Bytes;

use crate::Uuid;
use crate::api::ApiKey;
use crate::error_code::Code;
use crate::message::TOPIC_IDS_VERSION;
use crate::schema::Call;

const CONSUMER: i32 = -1;
const READ_COMMITTED: i8 = 1;

calls! {
    ListOffsets: ListOffsets 2..=5 => ListedOffsets;
    FindEpochEnds: OffsetForLeaderEpoch 2..=3 => EpochEnds;
    Produce: Produce 5..=8 => Produced;
}

sent! {
    /// Reads committed records, without a session.
    pub struct Fetch {
        (replica_id: i32 = CONSUMER),
        pub max_wait_ms: i32,
        (min_bytes: i32 = 1),
        pub max_bytes: i32,
        (isolation_level: i8 = READ_COMMITTED),
        (session_id: i32 [7..] = 0),
        (session_epoch: i32 [7..] = -1),
        pub topics: Vec<FetchTopic>,
        (forgotten_topics: Vec<i32> [7..] = Vec::new()),
        pub rack_id: String [11..],
    }

    pub struct FetchTopic {
        pub name: String [..TOPIC_IDS_VERSION],
        pub topic_id: Uuid [TOPIC_IDS_VERSION..],
        pub partitions: Vec<FetchPartition>,
    }

    pub struct FetchPartition {
        pub partition: i32,
        /// A broker with another epoch refuses the request; −1 for any.
        pub current_leader_epoch: i32 [9..],
        pub fetch_offset: i64,
        (last_fetched_epoch: i32 [12..] = -1),
        (log_start_offset: i64 = -1),
        pub partition_max_bytes: i32,
    }

    pub struct ListOffsets {
        (replica_id: i32 = CONSUMER),
        pub read_committed: bool,
        pub topics: Vec<(String, Vec<WantedOffset>)>,
    }

    pub struct WantedOffset {
        pub partition: i32,
        pub current_leader_epoch: i32 [4..],
        pub timestamp: i64,
    }

    pub struct FindEpochEnds {
        (replica_id: i32 [3..] = CONSUMER),
        pub topics: Vec<(String, Vec<WantedEpoch>)>,
    }

    pub struct WantedEpoch {
        pub partition: i32,
        pub current_leader_epoch: i32,
        pub leader_epoch: i32,
    }

    /// Appends with `acks=all`.
    pub struct Produce {
        (transactional_id: Option<&str> = None),
        (acks: i16 = -1),
        pub timeout_ms: i32,
        /// The topics, with the batches for each partition.
        pub topics: Vec<(String, Vec<(i32, Bytes)>)>,
    }
}

received! {
    pub struct Fetched {
        pub throttle_time_ms: i32,
        pub error: Code [7..],
        (session_id: i32 [7..]),
        pub topics: Vec<FetchedTopic>,
    }

    pub struct FetchedTopic {
        pub name: String [..TOPIC_IDS_VERSION],
        pub topic_id: Uuid [TOPIC_IDS_VERSION..],
        pub partitions: Vec<FetchedPartition>,
    }

    pub struct FetchedPartition {
        pub partition: i32,
        pub error: Code,
        pub high_watermark: i64,
        pub last_stable_offset: i64,
        pub log_start_offset: i64,
        /// The producer id and the first offset of each.
        pub aborted_transactions: Option<Vec<(i64, i64)>>,
        /// A broker in the client's zone, which has the records instead; −1 for none.
        pub preferred_read_replica: i32 [11..] = -1,
        /// The last batch may be cut.
        pub records: Option<Bytes>,
    }

    pub struct ListedOffsets {
        (throttle_time_ms: i32),
        pub topics: Vec<(String, Vec<ListedOffset>)>,
    }

    pub struct ListedOffset {
        pub partition: i32,
        pub error: Code,
        pub timestamp: i64,
        pub offset: i64,
        (leader_epoch: i32 [4..]),
    }

    pub struct EpochEnds {
        (throttle_time_ms: i32),
        pub topics: Vec<(String, Vec<EpochEnd>)>,
    }

    pub struct EpochEnd {
        pub error: Code,
        pub partition: i32,
        /// The last epoch up to the requested one; −1 if unknown.
        pub leader_epoch: i32,
        /// One past its last record; −1 if unknown.
        pub end_offset: i64,
    }

    pub struct Produced {
        pub topics: Vec<(String, Vec<ProducedPartition>)>,
        pub throttle_time_ms: i32,
    }

    pub struct ProducedPartition {
        pub partition: i32,
        pub error: Code,
        pub base_offset: i64,
        pub log_append_time_ms: i64,
        pub log_start_offset: i64,
        /// The positions of invalid records, with the reasons.
        pub record_errors: Vec<(i32, Option<String>)> [8..],
        pub error_message: Option<String> [8..],
    }
}

impl Call for Fetch {
    const API: ApiKey = ApiKey::Fetch;
    const FIRST_VERSION: i16 = 6;
    const LAST_VERSION: i16 = TOPIC_IDS_VERSION;
    type Response = Fetched;

    fn last_version(&self) -> i16 {
        let has_ids = self.topics.iter().all(|topic| topic.topic_id != Uuid::default());
        if has_ids { TOPIC_IDS_VERSION } else { TOPIC_IDS_VERSION - 1 }
    }

    fn wait(&self) -> Duration {
        Duration::from_millis(self.max_wait_ms.unsigned_abs().into())
    }
}
