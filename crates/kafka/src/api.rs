//! The supported APIs and their versions.

macro_rules! apis {
    ($($(#[$meta:meta])* $name:ident = $key:literal, $first:literal..=$last:literal, flexible from $flexible:literal;)*) => {
        /// An API, by its key in the request header.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(i16)]
        pub enum ApiKey {
            $($(#[$meta])* $name = $key,)*
        }

        impl ApiKey {
            /// All supported APIs.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The API with a key.
            pub const fn from_key(key: i16) -> Option<Self> {
                match key {
                    $($key => Some(Self::$name),)*
                    _ => None,
                }
            }

            /// The name in Kafka's documentation.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }

            /// The first supported version.
            pub const fn first_version(self) -> i16 {
                match self { $(Self::$name => $first,)* }
            }

            /// The last supported version.
            pub const fn last_version(self) -> i16 {
                match self { $(Self::$name => $last,)* }
            }

            /// Whether a version has compact lengths and tagged fields.
            pub const fn is_flexible(self, version: i16) -> bool {
                match self { $(Self::$name => version >= $flexible,)* }
            }
        }
    };
}

apis! {
    /// Appends record batches. librdkafka before 2.11 sends uncompressed batches unless version 0 is offered.
    Produce = 0, 0..=13, flexible from 9;
    /// Reads record batches. Versions below 4 are for the message formats before Kafka 0.11.
    Fetch = 1, 0..=18, flexible from 12;
    /// Finds offsets by time.
    ListOffsets = 2, 0..=11, flexible from 6;
    /// Describes brokers and topics, and can create topics.
    Metadata = 3, 0..=13, flexible from 9;
    /// Commits the offsets of a group.
    OffsetCommit = 8, 1..=10, flexible from 8;
    /// Reads the offsets of groups.
    OffsetFetch = 9, 1..=10, flexible from 6;
    /// Finds the broker for a group or a transactional id.
    FindCoordinator = 10, 0..=6, flexible from 3;
    /// Joins a group.
    JoinGroup = 11, 0..=9, flexible from 6;
    /// Keeps a member of a group alive.
    Heartbeat = 12, 0..=4, flexible from 4;
    /// Leaves a group.
    LeaveGroup = 13, 0..=5, flexible from 4;
    /// Distributes the assignments of a group.
    SyncGroup = 14, 0..=5, flexible from 4;
    /// Describes groups.
    DescribeGroups = 15, 0..=6, flexible from 5;
    /// Lists groups.
    ListGroups = 16, 0..=5, flexible from 3;
    /// Selects a SASL mechanism. librdkafka up to 2.11.0 does not log in unless version 0 is offered.
    SaslHandshake = 17, 0..=1, flexible from 32767;
    /// Lists the APIs of a broker.
    ApiVersions = 18, 0..=4, flexible from 3;
    /// Creates topics.
    CreateTopics = 19, 0..=7, flexible from 5;
    /// Deletes topics.
    DeleteTopics = 20, 0..=6, flexible from 4;
    /// Deletes records before an offset.
    DeleteRecords = 21, 0..=2, flexible from 2;
    /// Assigns an id to an idempotent or transactional producer.
    InitProducerId = 22, 0..=5, flexible from 2;
    /// Finds the end of a leader epoch.
    OffsetForLeaderEpoch = 23, 0..=4, flexible from 4;
    /// Adds partitions to a transaction.
    AddPartitionsToTxn = 24, 0..=5, flexible from 3;
    /// Adds a group to a transaction.
    AddOffsetsToTxn = 25, 0..=4, flexible from 3;
    /// Commits or aborts a transaction.
    EndTxn = 26, 0..=5, flexible from 3;
    /// Commits offsets in a transaction.
    TxnOffsetCommit = 28, 0..=5, flexible from 3;
    /// Lists permissions.
    DescribeAcls = 29, 0..=3, flexible from 2;
    /// Adds permissions; always refused.
    CreateAcls = 30, 0..=3, flexible from 2;
    /// Removes permissions; always refused.
    DeleteAcls = 31, 0..=3, flexible from 2;
    /// Describes the configuration of topics.
    DescribeConfigs = 32, 0..=4, flexible from 4;
    /// Replaces the configuration of topics.
    AlterConfigs = 33, 0..=2, flexible from 2;
    /// Moves partitions between the folders of a broker; always refused.
    AlterReplicaLogDirs = 34, 0..=2, flexible from 2;
    /// Lists the sizes of partitions.
    DescribeLogDirs = 35, 0..=4, flexible from 2;
    /// Transfers SASL credentials.
    SaslAuthenticate = 36, 0..=2, flexible from 2;
    /// Adds partitions to topics.
    CreatePartitions = 37, 0..=3, flexible from 2;
    /// Creates a delegation token; always refused.
    CreateDelegationToken = 38, 0..=3, flexible from 2;
    /// Renews a delegation token; always refused.
    RenewDelegationToken = 39, 0..=2, flexible from 2;
    /// Ends a delegation token; always refused.
    ExpireDelegationToken = 40, 0..=2, flexible from 2;
    /// Lists delegation tokens; always refused.
    DescribeDelegationToken = 41, 0..=3, flexible from 2;
    /// Deletes groups.
    DeleteGroups = 42, 0..=2, flexible from 2;
    /// Elects the leaders of partitions, which is never needed.
    ElectLeaders = 43, 0..=2, flexible from 2;
    /// Changes entries of the configuration of topics.
    IncrementalAlterConfigs = 44, 0..=1, flexible from 1;
    /// Moves partitions between brokers; always refused.
    AlterPartitionReassignments = 45, 0..=1, flexible from 0;
    /// Lists the partitions that move between brokers.
    ListPartitionReassignments = 46, 0..=0, flexible from 0;
    /// Removes committed offsets of a group.
    OffsetDelete = 47, 0..=0, flexible from 32767;
    /// Lists the quotas of users and client ids.
    DescribeClientQuotas = 48, 0..=1, flexible from 1;
    /// Changes the quotas of users and client ids; always refused.
    AlterClientQuotas = 49, 0..=1, flexible from 1;
    /// Lists the users with passwords, of which there are none.
    DescribeUserScramCredentials = 50, 0..=0, flexible from 0;
    /// Changes the passwords of users; always refused.
    AlterUserScramCredentials = 51, 0..=0, flexible from 0;
    /// Describes the Raft cluster.
    DescribeQuorum = 55, 0..=2, flexible from 0;
    /// Changes the versions of features; always refused.
    UpdateFeatures = 57, 0..=2, flexible from 0;
    /// Describes the brokers.
    DescribeCluster = 60, 0..=2, flexible from 0;
    /// Lists the idempotent producers of partitions.
    DescribeProducers = 61, 0..=0, flexible from 0;
    /// Removes a broker; always refused.
    UnregisterBroker = 64, 0..=0, flexible from 0;
    /// Describes transactions.
    DescribeTransactions = 65, 0..=0, flexible from 0;
    /// Lists transactions.
    ListTransactions = 66, 0..=2, flexible from 0;
    /// Joins a group whose assignments the broker computes, and keeps its members alive.
    ConsumerGroupHeartbeat = 68, 0..=1, flexible from 0;
    /// Describes such groups.
    ConsumerGroupDescribe = 69, 0..=1, flexible from 0;
    /// Lists the resources that have a configuration.
    ListConfigResources = 74, 0..=1, flexible from 0;
    /// Describes topics in pages.
    DescribeTopicPartitions = 75, 0..=0, flexible from 0;
    /// Joins a share group, and keeps its members alive.
    ShareGroupHeartbeat = 76, 1..=1, flexible from 0;
    /// Describes share groups.
    ShareGroupDescribe = 77, 1..=1, flexible from 0;
    /// Leases records for a member of a share group.
    ShareFetch = 78, 1..=2, flexible from 0;
    /// Ends or renews the leases of records.
    ShareAcknowledge = 79, 1..=2, flexible from 0;
    /// Adds a controller; always refused.
    AddRaftVoter = 80, 0..=1, flexible from 0;
    /// Removes a controller; always refused.
    RemoveRaftVoter = 81, 0..=0, flexible from 0;
    /// Reads the start offsets of share groups.
    DescribeShareGroupOffsets = 90, 0..=1, flexible from 0;
    /// Sets start offsets of a share group.
    AlterShareGroupOffsets = 91, 0..=0, flexible from 0;
    /// Removes topics from a share group.
    DeleteShareGroupOffsets = 92, 0..=0, flexible from 0;
}

impl ApiKey {
    /// The number on the wire.
    pub const fn key(self) -> i16 {
        self as i16
    }

    /// Whether a version is supported.
    pub const fn supports(self, version: i16) -> bool {
        self.first_version() <= version && version <= self.last_version()
    }
}
