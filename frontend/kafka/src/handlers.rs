//! The handlers of Kafka requests, and what only they share.

pub(crate) mod absent;
pub(crate) mod acls;
pub(crate) mod authorized;
pub(crate) mod configs;
pub(crate) mod describe_cluster;
pub(crate) mod fetch;
pub(crate) mod groups;
pub(crate) mod leader_epoch;
pub(crate) mod list_offsets;
pub(crate) mod metadata;
pub(crate) mod partition_state;
pub(crate) mod partitions;
pub(crate) mod produce;
pub(crate) mod producer_id;
pub(crate) mod quorum;
pub(crate) mod repeated;
pub(crate) mod replicas;
pub(crate) mod sasl;
pub(crate) mod topic_config;
pub(crate) mod topic_lookup;
pub(crate) mod topics;
pub(crate) mod transaction;
