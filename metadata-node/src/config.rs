//! The settings of a metadata node, from flags and environment variables.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use carnax_core::access::{InvalidToken, Token};
use carnax_metadata_raft::{LOG_ENTRIES_KEPT, SNAPSHOT_LOG_BYTES};
use carnax_metadata_state::FeatureLevel;
use carnax_object_store::ObjectStoreUrl;
use carnax_platform::browser::AllowedHosts;
use carnax_platform::memory_limit;
use carnax_platform::tls::ClusterTlsSettings;
use clap::Args;

use crate::tasks::backup::BackupSettings;

/// The environment variable for the token of the first administrator.
pub const ADMIN_TOKEN_VARIABLE: &str = "CARNAX_ADMIN_TOKEN";

/// Time to notice a fault of a new version and go back, and for a function that runs daily to show its version.
const UPGRADE_WAIT: Duration = Duration::from_hours(24);

/// The settings of `carnax-metadata-node`.
#[derive(Debug, Clone, Args)]
pub struct Settings {
    /// Listen address for other nodes and frontends.
    #[arg(long, env = "CARNAX_NODE_LISTEN", default_value = "127.0.0.1:7001", value_name = "HOST:PORT")]
    pub node_listen: String,

    /// Address at which other nodes and frontends connect, if it differs from --node-listen.
    #[arg(long, env = "CARNAX_NODE_ADVERTISE", value_name = "HOST:PORT")]
    pub node_advertise: Option<String>,

    /// Listen address for HTTP requests: /healthz, /readyz, /metrics and /v1/cluster.
    #[arg(long, env = "CARNAX_NODE_HTTP_LISTEN", default_value = "127.0.0.1:7101", value_name = "HOST:PORT")]
    pub http_listen: String,

    /// Folder for the Raft log and snapshots of this node.
    #[arg(long, env = "CARNAX_NODE_DIR", value_name = "DIR")]
    pub dir: PathBuf,

    /// Addresses of the nodes that form a new cluster. Ignored once the cluster exists.
    #[arg(long, env = "CARNAX_BOOTSTRAP", value_delimiter = ',', value_name = "HOST:PORT,…")]
    pub bootstrap: Vec<String>,

    /// Object store of the cluster: s3://bucket/prefix, gs://…, az://… or file:///dir.
    #[arg(long, env = "CARNAX_OBJECT_STORE", value_name = "URL")]
    pub object_store: ObjectStoreUrl,

    /// Use path-style S3 URLs, which most S3-compatible servers require.
    #[arg(long, env = "CARNAX_S3_PATH_STYLE")]
    pub s3_path_style: bool,

    /// URL of the SQS queue that wakes maintenance workers. Without a queue, workers poll.
    #[arg(long, env = "CARNAX_MAINTENANCE_QUEUE", value_name = "URL")]
    pub maintenance_queue: Option<String>,

    /// Minimum free disk space in bytes. Below it, the node refuses writes and transfers leadership [default: 1 GiB, or
    /// 5 % of the disk if that is less]
    #[arg(long, env = "CARNAX_DISK_FREE_MIN", value_name = "BYTES")]
    pub disk_free_min: Option<u64>,

    /// File with the token of the first administrator, in the form `carnax_<id>_<secret>`. A new secret replaces the
    /// previous one when this node is the leader. Alternatively, set CARNAX_ADMIN_TOKEN to the token itself.
    #[arg(long, env = "CARNAX_ADMIN_TOKEN_FILE", value_name = "FILE")]
    pub admin_token_file: Option<PathBuf>,

    /// The token from the file or the environment variable.
    #[arg(skip)]
    pub admin_token: Option<Token>,

    /// Value for the cluster setting topic.default.append.durability, which new topics get. It applies only if that
    /// setting is not set yet.
    #[arg(long, env = "CARNAX_TOPIC_DEFAULT_DURABILITY", value_name = "bucket|quorum")]
    #[arg(value_parser = ["bucket", "quorum"], hide_possible_values = true)]
    pub topic_default_durability: Option<String>,

    /// The memory that this process may use, if it is known.
    #[arg(skip = memory_limit::of_process())]
    pub memory_bytes: Option<u64>,

    /// Hold the cluster at this feature level, so that the previous version can still run it. One node with this option is
    /// enough. Without it, the level rises a day after all servers were upgraded.
    #[arg(long, env = "CARNAX_FEATURE_LEVEL_MAX", value_name = "LEVEL", value_parser = parse_level_max)]
    pub feature_level_max: Option<u32>,

    /// Skip these log entries if they panic. Use it only when a node stops with this advice, and then on all nodes.
    #[arg(long, env = "CARNAX_SKIP_ENTRY", value_delimiter = ',', value_name = "INDEX,…")]
    pub skip_entry: Vec<u64>,

    /// Take part in elections although the bucket cannot be read, and ignore the clock of the object store. Use it only when
    /// the status gives this advice, and see --dry-run first.
    #[arg(long, env = "CARNAX_OVERRIDE_BUCKET")]
    pub override_bucket: bool,

    /// Serve the HTTP port with TLS, using the certificate of --tls-cert. Clients need no certificate.
    #[arg(long, env = "CARNAX_HTTP_TLS")]
    pub http_tls: bool,

    /// The host names of the HTTP port.
    #[command(flatten)]
    pub hosts: AllowedHosts,

    /// The settings of the backup in the bucket.
    #[command(flatten)]
    pub backup: BackupSettings,

    /// The certificates for the RPC between nodes and with frontends.
    #[command(flatten)]
    pub tls: ClusterTlsSettings,

    /// The interval between heartbeats of the leader.
    #[arg(skip = Duration::from_millis(200))]
    pub heartbeat: Duration,

    /// The minimum election timeout; the maximum is twice as long.
    #[arg(skip = Duration::from_millis(1_000))]
    pub election: Duration,

    /// For how long all servers must have been new before the leader raises the feature level.
    #[arg(skip = UPGRADE_WAIT)]
    pub upgrade_wait: Duration,

    /// The size of the Raft log.
    #[arg(skip)]
    pub log: LogLength,
}

/// The size of the Raft log. Tests use smaller values.
#[derive(Debug, Clone, Copy)]
pub struct LogLength {
    /// Bytes applied since the last snapshot that trigger a new one.
    pub snapshot_bytes: u64,
    /// Entries that are kept after a snapshot, for followers that lag.
    pub entries_kept: u64,
}

impl Default for LogLength {
    fn default() -> Self {
        Self { snapshot_bytes: SNAPSHOT_LOG_BYTES, entries_kept: LOG_ENTRIES_KEPT }
    }
}

/// A failure to read the administrator token. Never contains the token.
#[derive(Debug, thiserror::Error)]
pub enum AdminTokenError {
    /// The file cannot be read.
    #[error("failed to read the administrator token from {path}", path = path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// The text is not a token.
    #[error("invalid administrator token in {origin}")]
    Token {
        /// The file or environment variable.
        origin: String,
        /// The reason.
        source: InvalidToken,
    },
}

impl Settings {
    /// The only node of a cluster on this machine, with ports chosen by the system and without a backup.
    pub fn local(dir: PathBuf, object_store: ObjectStoreUrl) -> Self {
        const ANY_PORT: &str = "127.0.0.1:0";
        Self {
            node_listen: ANY_PORT.to_owned(),
            node_advertise: None,
            http_listen: ANY_PORT.to_owned(),
            dir,
            bootstrap: vec![ANY_PORT.to_owned()],
            object_store,
            s3_path_style: false,
            maintenance_queue: None,
            disk_free_min: None,
            admin_token_file: None,
            admin_token: None,
            topic_default_durability: None,
            memory_bytes: None,
            feature_level_max: None,
            skip_entry: Vec::new(),
            override_bucket: false,
            http_tls: false,
            hosts: AllowedHosts::default(),
            backup: BackupSettings::off(),
            tls: ClusterTlsSettings::default(),
            heartbeat: Duration::from_millis(200),
            election: Duration::from_secs(1),
            upgrade_wait: UPGRADE_WAIT,
            log: LogLength::default(),
        }
    }

    /// Reads the administrator token from its file, or from `variable` if no file is configured.
    ///
    /// # Errors
    /// See [`AdminTokenError`].
    pub fn read_admin_token(&mut self, variable: Option<String>) -> Result<(), AdminTokenError> {
        let (origin, text) = match (&self.admin_token_file, variable) {
            (Some(path), _) => {
                let read = std::fs::read(path).map(|file| carnax_core::pem::ascii_text(&file));
                let text = read.map_err(|source| AdminTokenError::File { path: path.clone(), source })?;
                (path.display().to_string(), text)
            }
            (None, Some(text)) => (ADMIN_TOKEN_VARIABLE.to_owned(), text),
            (None, None) => return Ok(()),
        };
        let text = text.trim_start_matches('\u{feff}').trim();
        let token = text.parse().map_err(|source| AdminTokenError::Token { origin, source })?;
        self.admin_token = Some(token);
        Ok(())
    }

    /// The highest feature level that this node supports.
    pub(crate) fn level_max(&self) -> FeatureLevel {
        self.feature_level_max
            .map_or(FeatureLevel::CURRENT, |max| FeatureLevel(max).min(FeatureLevel::CURRENT))
    }

    /// The address at which others connect. If the configured port is 0, it is replaced by the port of `bound`.
    pub(crate) fn advertised_at(&self, bound: SocketAddr) -> String {
        let asked = self.node_advertise.as_deref().unwrap_or(&self.node_listen);
        match asked.strip_suffix(":0") {
            Some(host) => format!("{host}:{}", bound.port()),
            None => asked.to_owned(),
        }
    }
}

fn parse_level_max(text: &str) -> Result<u32, String> {
    let level = text.parse::<u32>().map_err(|error| error.to_string())?;
    let floor = FeatureLevel::FLOOR;
    if FeatureLevel(level) < floor {
        return Err(format!(
            "this version serves feature levels from {floor} on, and raises older data to that level: use {floor}, or \
             remove the option"
        ));
    }
    Ok(level)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Program {
        #[command(flatten)]
        settings: Settings,
    }

    fn settings(file: Option<PathBuf>) -> Settings {
        let line = ["program", "--dir", "d", "--object-store", "memory://x"];
        let settings = Program::try_parse_from(line).unwrap().settings;
        Settings { admin_token_file: file, ..settings }
    }

    #[test]
    fn the_level_can_be_held_at_the_floor_but_not_below() {
        let held_at = |level: u32| {
            let option = format!("--feature-level-max={level}");
            let line = ["program", "--dir", "d", "--object-store", "memory://x", &option];
            Program::try_parse_from(line).map(|program| program.settings.level_max())
        };

        assert_eq!(held_at(FeatureLevel::FLOOR.0).unwrap(), FeatureLevel::FLOOR);
        assert_eq!(held_at(FeatureLevel::CURRENT.0 + 1).unwrap(), FeatureLevel::CURRENT);
        let refusal = held_at(FeatureLevel::FLOOR.0 - 1).unwrap_err().to_string();
        assert!(refusal.contains("or remove the option"), "{refusal}");
    }

    #[test]
    fn the_admin_token_is_read_from_file_or_variable_and_never_appears_in_errors() {
        let secret = "5".repeat(40);
        let folder = tempfile::tempdir().unwrap();
        let good = folder.path().join("good");
        let bad = folder.path().join("bad");
        std::fs::write(&good, format!("\u{feff}carnax_file_{secret}\r\n")).unwrap();
        std::fs::write(&bad, format!("carnax_file-{secret}\n")).unwrap();

        let settings_of = |file: Option<PathBuf>, variable: Option<String>| {
            let mut settings = settings(file);
            settings.read_admin_token(variable).map(|()| settings)
        };
        let variable = || Some(format!("carnax_variable_{secret}"));
        let id = |settings: Settings| settings.admin_token.map(|token| token.id().to_string());
        assert_eq!(id(settings_of(None, None).unwrap()), None);
        assert_eq!(id(settings_of(None, variable()).unwrap()).as_deref(), Some("variable"));
        let utf16 = folder.path().join("utf16");
        let units = format!("carnax_utf16_{secret}\r\n").encode_utf16().collect::<Vec<_>>();
        std::fs::write(&utf16, Vec::from_iter(units.into_iter().flat_map(u16::to_le_bytes))).unwrap();
        assert_eq!(id(settings_of(Some(utf16), None).unwrap()).as_deref(), Some("utf16"));
        let read = settings_of(Some(good), variable()).unwrap();
        assert!(!format!("{read:?}").contains(&secret));
        assert_eq!(id(read).as_deref(), Some("file"));
        for wrong in [settings_of(Some(bad), None), settings_of(Some(folder.path().join("none")), variable())]
        {
            let error = wrong.unwrap_err();
            let chain = format!("{error} {:?} {error:?}", std::error::Error::source(&error));
            assert!(!chain.contains(&secret), "{chain}");
        }
    }
}
