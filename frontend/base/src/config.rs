//! The settings of a frontend: command-line flags and environment variables, parsed into typed values.

mod access_rule;
mod cors;
pub mod ingest_rules;
pub mod memory;
mod mirrors;
mod proxies;

use std::path::PathBuf;
use std::time::Duration;

use carnax_core::limits;
use carnax_object_store::ObjectStoreUrl;
use carnax_platform::network::is_loopback;
use carnax_platform::quantity;
use carnax_platform::telemetry::LogSettings;
use carnax_platform::tls::{ClusterTlsSettings, IncompleteTls, TlsError, TlsFiles};
use carnax_platform::watchdog::WatchdogSettings;
use clap::{Args, Command, FromArgMatches, Parser, ValueEnum};

use crate::deliberate_bugs::DeliberateBugs;
use crate::iam::{IamAdmins, IamPolicy};
pub use access_rule::{AccessRule, TokenRequirement};
pub use cors::CorsSettings;
use ingest_rules::IngestRules;
pub use memory::MemorySettings;
pub use mirrors::MirrorSettings;
pub use proxies::TrustedProxies;

/// Maximum size of an open segment: half of the limit for objects. The other half is for the last append, the footer
/// and the batch headers.
pub const OPEN_SEGMENT_BYTES_MAX: u64 = limits::SEGMENT_BYTES_MAX / 2;

/// The default budget: 52 and 324 dollars per month on Amazon S3. One upload at a time seldom exceeds the ceiling there.
const PUT_BUDGET: PutBudget = PutBudget { shared_per_second: 4.0, ceiling_per_second: 25.0 };

/// The command line of `carnax-frontend`.
#[derive(Debug, Clone, Parser)]
#[command(
    name = "carnax-frontend",
    version,
    about = "Serve the HTTP API of Carnax: topics, appends, fetches and consumer groups"
)]
pub struct Options {
    /// The settings of the frontend.
    #[command(flatten)]
    pub settings: Settings,
    /// SQS queues to poll and append to topics: a JSON list of {"queue": ARN, "topic": name, "key": source,
    /// "dead_letters": URL}.
    #[arg(long, env = "CARNAX_INGEST", value_name = "JSON", help_heading = "Queues")]
    pub ingest: Option<IngestRules>,
    /// The settings for logs.
    #[command(next_help_heading = "Logs")]
    #[command(flatten)]
    pub log: LogSettings,
    /// The settings for the watchdog of systemd.
    #[command(next_help_heading = "Supervision")]
    #[command(flatten)]
    pub watchdog: WatchdogSettings,
}

/// A role of a frontend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Role {
    /// Serve the API. Without this role, only health, metrics and the OpenAPI description are served.
    Serve,
    /// Run maintenance jobs.
    Maintain,
}

/// Settings of one frontend.
#[derive(Debug, Clone, Args)]
pub struct Settings {
    /// Listen address of the HTTP API.
    #[arg(long, env = "CARNAX_LISTEN", value_name = "HOST:PORT", default_value = "127.0.0.1:8080")]
    pub listen: String,
    /// Addresses of metadata nodes, comma-separated. The frontend learns the other members from them.
    #[arg(long, env = "CARNAX_METADATA", value_name = "HOST:PORT,…", value_delimiter = ',', required = true)]
    pub metadata: Vec<String>,
    /// Object store for segments: s3://bucket/prefix, gs://…, az://…, file:///dir or memory://name.
    #[arg(long, env = "CARNAX_OBJECT_STORE", value_name = "URL")]
    pub object_store: ObjectStoreUrl,
    /// Use path-style S3 URLs, which most S3-compatible servers require.
    #[arg(long, env = "CARNAX_S3_PATH_STYLE")]
    pub s3_path_style: bool,
    /// Roles of the frontend, comma-separated.
    #[arg(
        long,
        env = "CARNAX_ROLES",
        value_name = "ROLE,…",
        value_delimiter = ',',
        default_value = "serve,maintain"
    )]
    pub roles: Vec<Role>,
    /// URL of the SQS queue for maintenance jobs. Without it, the frontend polls the metadata nodes.
    #[arg(long, env = "CARNAX_MAINTENANCE_QUEUE", value_name = "URL")]
    pub maintenance_queue: Option<String>,
    /// Number of concurrent merges, 1 to 64; each needs 300 MiB, and uses up to 1 GiB more if that is spare [default: two per three cores, if the memory allows]
    #[arg(long, env = "CARNAX_MERGE_WORKERS", value_name = "N", value_parser = clap::value_parser!(u64).range(1..=limits::MERGE_WORKERS_MAX as u64))]
    pub merge_workers: Option<u64>,
    /// Which requests require an access token [default: all; on a loopback address, all once the cluster has a token]
    #[arg(long, env = "CARNAX_ACCESS", value_name = "RULE")]
    pub access: Option<AccessRule>,
    /// JSON file of identity providers (OpenID Connect, Kubernetes, client certificates); if it is set, all requests need authentication.
    #[arg(long, env = "CARNAX_IDENTITY", value_name = "FILE")]
    pub identity: Option<PathBuf>,
    /// Addresses or networks of proxies whose X-Forwarded-For header names the client in the audit log, comma-separated.
    #[arg(long, env = "CARNAX_TRUSTED_PROXIES", value_name = "NETWORK,…")]
    pub trusted_proxies: Option<TrustedProxies>,
    /// Settings of the append path.
    #[command(flatten)]
    pub append: AppendSettings,
    /// Settings of the fetch path.
    #[command(flatten)]
    pub fetch: FetchSettings,
    /// The options for memory.
    #[command(flatten)]
    pub memory: MemorySettings,
    /// Settings for calls to metadata nodes.
    #[command(flatten)]
    pub calls: CallSettings,
    /// Settings of the HTTP server.
    #[command(flatten)]
    pub http: HttpSettings,
    /// Web pages that may use the API.
    #[command(flatten)]
    pub cors: CorsSettings,
    /// Settings for Kafka clients.
    #[command(flatten)]
    pub kafka: KafkaSettings,
    /// The sources of mirrors.
    #[command(flatten)]
    pub mirrors: MirrorSettings,
    /// The certificate for clients.
    #[command(flatten)]
    pub https: HttpsSettings,
    /// The certificate for metadata nodes.
    #[command(flatten)]
    pub tls: ClusterTlsSettings,
    /// Whether the commit feed is open only during long polls. For environments that suspend the process between
    /// requests, such as Lambda.
    #[arg(skip)]
    pub watch_commits_on_demand: bool,
    /// Whether all requests come from this process, as in a Lambda function that only calls its own HTTP API.
    #[arg(skip)]
    pub serves_only_itself: bool,
    /// The administrators with the access rule `iam`; `None` in programs whose requests have no IAM callers.
    #[arg(skip)]
    pub iam_admins: Option<IamAdmins>,
    /// Whether the role `maintain` polls for the jobs of tables. Simulations without tables turn it off.
    #[arg(skip = true)]
    pub table_worker: bool,
    /// Whether to follow the cluster setting `audit.enabled`. Only simulations turn it off.
    #[arg(skip = true)]
    pub audit: bool,
    /// Queues to poll and append to topics.
    #[arg(skip)]
    pub ingest: Option<IngestRules>,
    /// Bugs to enable in the simulation.
    #[arg(skip)]
    pub deliberate_bugs: DeliberateBugs,
}

/// Settings of the append path.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Append")]
pub struct AppendSettings {
    /// Size at which a segment is closed.
    #[arg(long, env = "CARNAX_SEGMENT_BYTES", value_name = "BYTES", default_value = "8MiB", value_parser = parse_segment_bytes)]
    pub segment_bytes: u64,
    /// Maximum rate of PUT requests for segments below 1 MiB, for all writers together
    /// [default: 4, and up to 25 while a writer is blocked; no limit with a local folder or --linger-ms]
    #[arg(long, env = "CARNAX_PUTS_PER_SECOND", value_name = "N", value_parser = parse_rate)]
    pub puts_per_second: Option<f64>,
    /// Fixed time for which a segment stays open, in milliseconds; with 0, it is closed as soon as it can be uploaded
    /// [default: as short as --puts-per-second allows]
    #[arg(long = "linger-ms", env = "CARNAX_LINGER_MS", value_name = "MS", value_parser = quantity::millis)]
    pub linger: Option<Duration>,
    /// Average bytes per second that may be sent to the metadata nodes instead of the object store, for topics
    /// with append.durability=quorum; further records are uploaded. Each MB/s that is used costs about 140 dollars per month
    /// in traffic between zones on AWS
    /// [default: 256KiB for writers that do not wait for their responses, and no limit for the others]
    #[arg(long, env = "CARNAX_INLINE_BYTES_PER_SECOND", value_name = "BYTES", value_parser = parse_bytes)]
    pub inline_bytes_per_second: Option<u64>,
    /// Maximum number of concurrent segment uploads.
    #[arg(long, env = "CARNAX_UPLOADS_MAX", value_name = "N", default_value = "8", value_parser = parse_count)]
    pub uploads_max: usize,
    /// Timeout of a segment upload, including retries, in milliseconds.
    #[arg(long = "upload-deadline-ms", env = "CARNAX_UPLOAD_DEADLINE_MS", value_name = "MS", default_value = "10000", value_parser = quantity::millis)]
    pub upload_deadline: Duration,
    /// Timeout of a segment commit, including retries, in milliseconds.
    #[arg(long = "commit-deadline-ms", env = "CARNAX_COMMIT_DEADLINE_MS", value_name = "MS", default_value = "8000", value_parser = quantity::millis)]
    pub commit_deadline: Duration,
    /// Maximum time for which a producer's out-of-order request waits for the preceding one, in milliseconds.
    #[arg(long = "sequence-hold-ms", env = "CARNAX_SEQUENCE_HOLD_MS", value_name = "MS", default_value = "200", value_parser = quantity::millis)]
    pub sequence_hold: Duration,
    /// Memory for appends in progress; above it, new ones are rejected with status 429.
    #[arg(skip = memory::POOL_BYTES_MAX)]
    pub append_memory_bytes: u64,
}

/// The PUT requests per second that a frontend may send for small segments.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct PutBudget {
    /// The rate for writers whose appends can share an upload by waiting.
    pub shared_per_second: f64,
    /// The rate for all writers together, which only blocked ones reach.
    pub ceiling_per_second: f64,
}

impl AppendSettings {
    /// The budget that the object store and the other settings require.
    pub fn put_budget(&self, object_store: &ObjectStoreUrl) -> Option<PutBudget> {
        let has_prices = matches!(object_store, ObjectStoreUrl::S3 { .. } | ObjectStoreUrl::Cloud { .. });
        let explicit =
            self.puts_per_second.map(|rate| PutBudget { shared_per_second: rate, ceiling_per_second: rate });
        explicit.or((has_prices && self.linger.is_none()).then_some(PUT_BUDGET))
    }
}

/// Settings of the fetch path.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Fetch")]
pub struct FetchSettings {
    /// Size of the read cache for objects and small appends.
    #[arg(skip = memory::POOL_BYTES_MAX)]
    pub cache_bytes: u64,
    /// Memory for fetches in progress; above it, new ones are rejected with status 429.
    #[arg(skip = memory::POOL_BYTES_MAX)]
    pub fetch_memory_bytes: u64,
    /// Maximum number of concurrent object store reads for consumers at the end of their partition.
    #[arg(long, env = "CARNAX_TAIL_READS_MAX", value_name = "N", default_value = "32", value_parser = parse_count)]
    pub tail_reads_max: usize,
    /// Maximum number of concurrent object store reads for lagging consumers. Sequential replays have four times as many in addition.
    #[arg(long, env = "CARNAX_LAGGING_READS_MAX", value_name = "N", default_value = "16", value_parser = parse_count)]
    pub lagging_reads_max: usize,
    /// Timeout of an object store read, in milliseconds.
    #[arg(long = "read-deadline-ms", env = "CARNAX_READ_DEADLINE_MS", value_name = "MS", default_value = "10000", value_parser = quantity::millis)]
    pub read_deadline: Duration,
    /// Interval of heartbeat comments on idle event streams, in milliseconds.
    #[arg(long = "stream-heartbeat-ms", env = "CARNAX_STREAM_HEARTBEAT_MS", value_name = "MS", default_value = "15000", value_parser = quantity::millis)]
    pub stream_heartbeat: Duration,
}

/// Settings for calls to metadata nodes.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Metadata")]
pub struct CallSettings {
    /// Timeout of a metadata call, including retries on other nodes, in milliseconds.
    #[arg(long = "metadata-deadline-ms", env = "CARNAX_METADATA_DEADLINE_MS", value_name = "MS", default_value = "8000", value_parser = quantity::millis)]
    pub deadline: Duration,
    /// Timeout of one attempt before the next metadata node is tried, in milliseconds.
    #[arg(long = "metadata-try-ms", env = "CARNAX_METADATA_TRY_MS", value_name = "MS", default_value = "2000", value_parser = quantity::millis)]
    pub try_timeout: Duration,
    /// Maximum age of cached topic metadata, in milliseconds; more than 30000 has no effect.
    #[arg(long = "topic-cache-ms", env = "CARNAX_TOPIC_CACHE_MS", value_name = "MS", default_value = "10000", value_parser = quantity::millis)]
    pub topic_cache: Duration,
}

/// Settings of the HTTP server.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "HTTP")]
pub struct HttpSettings {
    /// Maximum number of connections; above it, new ones are rejected with status 503.
    #[arg(long, env = "CARNAX_CONNECTIONS_MAX", value_name = "N", default_value = "10000", value_parser = parse_count)]
    pub connections_max: usize,
    /// Maximum number of concurrent requests and streams over all connections; above it, new ones are rejected with
    /// status 503.
    #[arg(long, env = "CARNAX_REQUESTS_MAX", value_name = "N", default_value = "20000", value_parser = parse_count)]
    pub requests_max: usize,
    /// Maximum size of a request body.
    #[arg(long, env = "CARNAX_BODY_BYTES_MAX", value_name = "BYTES", default_value = "16MiB", value_parser = parse_body_bytes)]
    pub body_bytes_max: u64,
    /// Timeout for receiving request headers and for idle connections, in milliseconds.
    #[arg(long = "header-timeout-ms", env = "CARNAX_HEADER_TIMEOUT_MS", value_name = "MS", default_value = "60000", value_parser = quantity::millis)]
    pub header_timeout: Duration,
    /// Timeout for receiving a request body, in milliseconds.
    #[arg(long = "body-timeout-ms", env = "CARNAX_BODY_TIMEOUT_MS", value_name = "MS", default_value = "30000", value_parser = quantity::millis)]
    pub body_timeout: Duration,
    /// Close a connection if the client accepts no response data for this time, in milliseconds; does not apply to idle
    /// streams.
    #[arg(long = "write-timeout-ms", env = "CARNAX_WRITE_TIMEOUT_MS", value_name = "MS", default_value = "30000", value_parser = quantity::millis)]
    pub write_timeout: Duration,
    /// Maximum time for requests in progress to complete at shutdown, in milliseconds.
    #[arg(long = "drain-ms", env = "CARNAX_DRAIN_MS", value_name = "MS", default_value = "30000", value_parser = quantity::millis)]
    pub drain: Duration,
}

/// Settings for Kafka clients. The limits for HTTP connections and bodies also apply to them.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Kafka")]
pub struct KafkaSettings {
    /// Listen address for Kafka clients. Without it, the Kafka protocol is off.
    #[arg(long, env = "CARNAX_KAFKA_LISTEN", value_name = "HOST:PORT")]
    pub kafka_listen: Option<String>,
    /// Address that Kafka clients connect to [default: the listen address]
    #[arg(long, env = "CARNAX_KAFKA_ADVERTISE", value_name = "HOST:PORT", requires = "kafka_listen")]
    pub kafka_advertise: Option<String>,
    /// Second listen address, for Kafka clients in another network, which reach all frontends at one address.
    #[arg(long, env = "CARNAX_KAFKA_EXTERNAL_LISTEN", value_name = "HOST:PORT", requires = "kafka_listen")]
    pub kafka_external_listen: Option<String>,
    /// Address that the clients of the second listener connect to [default: its listen address]
    #[arg(long, env = "CARNAX_KAFKA_EXTERNAL_ADVERTISE", value_name = "HOST:PORT")]
    #[arg(requires = "kafka_external_listen")]
    pub kafka_external_advertise: Option<String>,
    /// Zone of the frontend. Kafka clients that name their zone use the frontends in it.
    #[arg(long, env = "CARNAX_ZONE", value_name = "NAME")]
    pub zone: Option<String>,
    /// Number of partitions of topics that Kafka clients create automatically; 0 disables automatic creation.
    #[arg(
        long,
        env = "CARNAX_KAFKA_AUTO_CREATE_PARTITIONS",
        value_name = "N",
        default_value = "1",
        value_parser = clap::value_parser!(u32).range(0..=i64::from(limits::TOPIC_PARTITIONS_MAX))
    )]
    pub kafka_auto_create_partitions: u32,
    /// Time without a heartbeat after which a member with `group.protocol=consumer` is removed from its group.
    #[arg(long = "kafka-session-ms", env = "CARNAX_KAFKA_SESSION_MS", value_name = "MS", default_value = "45000", value_parser = parse_session)]
    pub session_timeout: Duration,
    /// Whether to continue without the Kafka protocol if the address is in use.
    #[arg(skip)]
    pub kafka_is_optional: bool,
}

/// The certificate of the HTTP listener.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "HTTPS")]
pub struct HttpsSettings {
    /// Serve HTTPS with this certificate, followed by its intermediate certificates (PEM).
    #[arg(long, env = "CARNAX_HTTPS_CERT", value_name = "FILE", requires = "https_key")]
    pub https_cert: Option<PathBuf>,
    /// Private key of the HTTPS certificate (PEM).
    #[arg(long, env = "CARNAX_HTTPS_KEY", value_name = "FILE", requires = "https_cert")]
    pub https_key: Option<PathBuf>,
}

impl HttpsSettings {
    pub fn files(&self) -> Result<Option<TlsFiles>, TlsError> {
        let incomplete = |missing, given| Err(IncompleteTls { missing, given }.into());
        match (&self.https_cert, &self.https_key) {
            (Some(cert), Some(key)) => Ok(Some(TlsFiles { cert: cert.clone(), key: key.clone() })),
            (None, None) => Ok(None),
            (Some(_), None) => incomplete("--https-key", "--https-cert"),
            (None, Some(_)) => incomplete("--https-cert", "--https-key"),
        }
    }
}

impl Settings {
    /// The default settings with the given addresses. Environment variables are ignored.
    ///
    /// # Panics
    /// Never: the defaults are valid.
    pub fn new(metadata: Vec<String>, object_store: ObjectStoreUrl) -> Self {
        let command = Self::augment_args(Command::new("carnax-frontend"));
        let command = command.mut_args(|argument| argument.env(None::<&str>));
        let arguments = ["carnax-frontend", "--metadata", "127.0.0.1:1", "--object-store", "memory://unset"];
        let matches = command.try_get_matches_from(arguments).expect("defaults are valid");
        let defaults = Self::from_arg_matches(&matches).expect("defaults are valid");
        Self { metadata, object_store, ..defaults }
    }

    /// Which requests to a listen address need a token; `None` if the access rule is not allowed for it.
    pub fn token_requirement_on(&self, listen: &str) -> Option<TokenRequirement> {
        match (self.access, is_loopback(listen)) {
            _ if self.serves_only_itself => Some(TokenRequirement::Never),
            _ if self.identity.is_some() => Some(TokenRequirement::Always),
            (Some(AccessRule::Tokens | AccessRule::Iam), _) | (None, false) => Some(TokenRequirement::Always),
            (None | Some(AccessRule::Open), true) | (Some(AccessRule::OpenToTheNetwork), _) => {
                Some(TokenRequirement::IfAnyExist)
            }
            (Some(AccessRule::Open), false) => None,
        }
    }

    /// What the IAM caller of a request may do.
    pub fn iam_policy(&self) -> IamPolicy {
        match (self.access, &self.iam_admins) {
            (Some(AccessRule::Iam), Some(admins)) => IamPolicy::Principal(admins.clone()),
            (Some(AccessRule::OpenToTheNetwork), Some(_)) if self.identity.is_none() => {
                IamPolicy::Unrestricted
            }
            _ => IamPolicy::Ignored,
        }
    }

    /// The minimum memory for appends: JSON bodies are held twice, as received and as records.
    pub fn append_memory_bytes_min(&self) -> u64 {
        self.http.body_bytes_max.saturating_mul(2)
    }
}

fn parse_session(text: &str) -> Result<Duration, String> {
    let (min, max) = (limits::MEMBER_SESSION_MIN, limits::MEMBER_SESSION_MAX);
    let timeout = quantity::millis(text)?;
    let is_allowed = (min..=max).contains(&timeout);
    let expected = || format!("expected {} to {} ms", min.as_millis(), max.as_millis());
    is_allowed.then_some(timeout).ok_or_else(expected)
}

fn parse_rate(text: &str) -> Result<f64, String> {
    let rate = text.parse().ok().filter(|rate| (0.1..=10_000.0).contains(rate));
    rate.ok_or_else(|| "expected a number from 0.1 to 10000".to_owned())
}

fn parse_count(text: &str) -> Result<usize, String> {
    let number = text.parse().ok().filter(|number| (1..=1_000_000).contains(number));
    number.ok_or_else(|| "expected a whole number from 1 to 1000000".to_owned())
}

fn parse_segment_bytes(text: &str) -> Result<u64, String> {
    parse_bytes_up_to(text, OPEN_SEGMENT_BYTES_MAX)
}

fn parse_body_bytes(text: &str) -> Result<u64, String> {
    parse_bytes_up_to(text, limits::REQUEST_BODY_BYTES_MAX as u64)
}

fn parse_bytes_up_to(text: &str, limit: u64) -> Result<u64, String> {
    let bytes = parse_bytes(text)?;
    if bytes <= limit { Ok(bytes) } else { Err(format!("too large: limit {limit} bytes")) }
}

fn parse_bytes(text: &str) -> Result<u64, String> {
    quantity::bytes::<u64>(text)
        .ok()
        .filter(|bytes| (1..=1 << 40).contains(bytes))
        .ok_or_else(|| "expected a size from 1 to 1024GiB, such as 1048576 or 1MiB".to_owned())
}

#[cfg(test)]
mod tests;
