//! The calls to any broker: login, topics, configurations and ACLs.

use bytes::Bytes;

use crate::Uuid;
use crate::error_code::Code;
use crate::message::sasl::SaslAuthenticateRequest;
use crate::schema::Response;
use crate::write::Writer;

calls! {
    ListVersions: ApiVersions 0..=0 => Versions;
    SaslHandshake: SaslHandshake 1..=1 => Mechanisms;
    SaslAuthenticateRequest: SaslAuthenticate 0..=1 => Challenge;
    DescribeTopics: Metadata 5..=10 => Metadata;
    DescribeConfigs: DescribeConfigs 1..=2 => Configs;
    AlterConfigs: IncrementalAlterConfigs 0..=0 => AlteredConfigs;
    AclFilter: DescribeAcls 1..=1 => Acls;
    CreateAcls: CreateAcls 1..=1 => CreatedAcls;
    DeleteAcls: DeleteAcls 1..=1 => DeletedAcls;
}

/// Asks for the supported APIs.
#[derive(Debug, Clone, Copy)]
pub struct ListVersions;

sent! {
    pub struct SaslHandshake {
        pub mechanism: &'static str,
    }

    pub struct DescribeTopics {
        /// `None` for all.
        pub topics: Option<Vec<WantedTopic>>,
        (allow_auto_topic_creation: bool = false),
        (include_cluster_authorized_operations: bool [8..] = *include_operations),
        pub include_operations: bool [8..],
    }

    pub struct WantedTopic {
        (topic_id: Uuid [10..] = Uuid::default()),
        pub name: String,
    }

    pub struct DescribeConfigs {
        pub resources: Vec<WantedConfig>,
        (include_synonyms: bool = false),
    }

    pub struct WantedConfig {
        pub resource_type: i8,
        pub name: String,
        (configuration_keys: Option<Vec<String>> = None),
    }

    pub struct AlterConfigs {
        /// The type and name of each resource, with its changes.
        pub resources: Vec<((i8, String), Vec<ConfigChange>)>,
        (validate_only: bool = false),
    }

    pub struct ConfigChange {
        pub name: String,
        (operation: i8 = value.is_none().into()),
        /// `None` restores the default.
        pub value: Option<String>,
    }

    /// `None` and the code 1 match everything.
    pub struct AclFilter {
        pub resource_type: i8,
        pub name: Option<String>,
        pub pattern_type: i8,
        pub principal: Option<String>,
        pub host: Option<String>,
        pub operation: i8,
        pub permission_type: i8,
    }

    pub struct Acl {
        pub resource_type: i8,
        pub name: String,
        pub pattern_type: i8,
        pub principal: String,
        pub host: String,
        pub operation: i8,
        pub permission_type: i8,
    }

    pub struct CreateAcls {
        pub acls: Vec<Acl>,
    }

    pub struct DeleteAcls {
        /// Each is a filter that matches only itself.
        pub acls: Vec<Acl>,
    }
}

received! {
    pub struct Versions {
        pub error: Code,
        /// The keys, with their first and last version.
        pub apis: Vec<(i16, (i16, i16))>,
    }

    pub struct Mechanisms {
        pub error: Code,
        pub mechanisms: Vec<String>,
    }

    pub struct Challenge {
        pub outcome: Outcome,
        pub auth_bytes: Bytes,
        /// 0 for unlimited.
        pub session_lifetime_ms: i64 [1..],
    }

    pub struct Outcome {
        pub error: Code,
        pub error_message: Option<String>,
    }

    pub struct Metadata {
        (throttle_time_ms: i32),
        pub brokers: Vec<Broker>,
        pub cluster_id: Option<String>,
        (controller_id: i32),
        pub topics: Vec<Topic>,
        /// One bit for each operation; negative if unknown.
        pub authorized_operations: i32 [8..] = i32::MIN,
    }

    pub struct Broker {
        pub node_id: i32,
        pub host: String,
        pub port: i32,
        (rack: Option<String>),
    }

    pub struct Topic {
        pub error: Code,
        pub name: String,
        /// All zeros before Kafka 2.8.
        pub topic_id: Uuid [10..],
        pub is_internal: bool,
        pub partitions: Vec<Partition>,
        /// One bit for each operation; negative if unknown.
        pub authorized_operations: i32 [8..] = i32::MIN,
    }

    pub struct Partition {
        (error: Code),
        pub partition: i32,
        /// −1 for none.
        pub leader_id: i32,
        /// −1 if the source has no epochs.
        pub leader_epoch: i32 [7..] = -1,
        (replicas: Vec<i32>),
        (in_sync_replicas: Vec<i32>),
        (offline_replicas: Vec<i32>),
    }

    pub struct Configs {
        (throttle_time_ms: i32),
        pub results: Vec<(ResourceOutcome, Vec<ConfigEntry>)>,
    }

    pub struct ResourceOutcome {
        pub outcome: Outcome,
        (resource_type: i8),
        pub name: String,
    }

    pub struct ConfigEntry {
        pub name: String,
        pub value: Option<String>,
        (read_only: bool),
        /// 1 if set for the topic, 2 to 4 if set for brokers, 5 for Kafka's default.
        pub source: i8,
        (is_sensitive: bool),
        (synonyms: Vec<(String, (Option<String>, i8))>),
    }

    pub struct AlteredConfigs {
        (throttle_time_ms: i32),
        pub results: Vec<ResourceOutcome>,
    }

    pub struct Acls {
        (throttle_time_ms: i32),
        pub outcome: Outcome,
        pub resources: Vec<(AclResource, Vec<AclEntry>)>,
    }

    pub struct AclResource {
        pub resource_type: i8,
        pub name: String,
        pub pattern_type: i8,
    }

    pub struct AclEntry {
        pub principal: String,
        pub host: String,
        pub operation: i8,
        pub permission_type: i8,
    }

    pub struct CreatedAcls {
        (throttle_time_ms: i32),
        pub results: Vec<Outcome>,
    }

    pub struct DeletedAcls {
        (throttle_time_ms: i32),
        /// For each filter, with the ACLs that it matched.
        pub results: Vec<(Outcome, Vec<DeletedAcl>)>,
    }

    pub struct DeletedAcl {
        pub outcome: Outcome,
        (resource: AclResource),
        (entry: AclEntry),
    }
}

impl AclFilter {
    pub const ALL: Self = Self {
        resource_type: 1,
        name: None,
        pattern_type: 1,
        principal: None,
        host: None,
        operation: 1,
        permission_type: 1,
    };
}

impl Response for ListVersions {
    fn encode(&self, _: &mut Writer) {}
}

impl Response for SaslAuthenticateRequest {
    fn encode(&self, writer: &mut Writer) {
        writer.bytes(&self.auth_bytes);
    }
}
