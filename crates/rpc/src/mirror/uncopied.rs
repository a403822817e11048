//! What a cluster has that mirrors do not copy. A Carnax source reports it through its Kafka port.

use std::collections::BTreeMap;

use carnax_core::name::GroupName;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

macro_rules! uncopied {
    ($($name:ident = $word:literal,)*) => {
        /// A kind of state that mirrors do not copy.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Uncopied {
            $($name,)*
        }

        impl Uncopied {
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The name in [`UncopiedCounts`], which other versions read.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => $word,)* }
            }
        }
    };
}

uncopied! {
    FinishedJobs = "finished.jobs",
    DeadJobs = "dead.jobs",
    DelayedJobs = "delayed.jobs",
    LeasedJobs = "leased.jobs",
    CancelledJobs = "cancelled.jobs",
    RescheduledJobs = "rescheduled.jobs",
    Pauses = "pauses",
    OnceKeys = "once.keys",
    FencingTokens = "fencing.tokens",
    Wakeups = "wakeups",
    Erasures = "erasures",
    IdempotencyKeys = "idempotency.keys",
    HttpProducers = "http.producers",
    TransactionalIds = "transactional.ids",
    AccessTokens = "access.tokens",
    Users = "users",
    DisabledPrincipals = "disabled.principals",
    Quotas = "quotas",
    Settings = "settings",
    DeletedTopics = "deleted.topics",
    AuditRecords = "audit.records",
}

/// What state belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Holder {
    Cluster,
    Topic(TopicName),
    Queue(GroupName),
}

/// The resource types with which DescribeConfigs asks a Carnax cluster for its counts. Kafka does not use them.
impl Holder {
    pub const CLUSTER: i8 = 100;
    pub const TOPIC: i8 = 101;
    pub const QUEUE: i8 = 102;
}

/// Linearizable. A topic or queue that does not exist has no counts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountUncopied {
    pub holder: Holder,
}

/// By [`Uncopied::as_str`].
pub type UncopiedCounts = BTreeMap<String, u64>;

calls! {
    made by Frontends:
    CountUncopied => UncopiedCounts;
}
