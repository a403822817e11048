//! The settings of a follower and of a promotion.

use std::time::Duration;

use carnax_platform::browser::AllowedHosts;
use carnax_platform::quantity;
use clap::Args;

use crate::restore::settings::UNSEEN_OFFSET_MARGIN;

const INTERVAL_MIN: Duration = Duration::from_millis(10);
const INTERVAL_MAX: Duration = Duration::from_secs(60);
const SILENCE_INTERVALS: u32 = 60;
const REPORT_INTERVALS: u32 = 15;

/// The settings of `carnax-metadata-node standby follow`.
#[derive(Debug, Clone, Args)]
pub struct FollowSettings {
    /// Time between two reads of the primary's heartbeat, from 10ms to 1m.
    #[arg(long, env = "CARNAX_STANDBY_INTERVAL", default_value = "2s", value_name = "DURATION", value_parser = interval)]
    pub interval: Duration,

    /// Delete what this bucket has of a former cluster, but the current primary lacks. Does not apply to later incidents.
    #[arg(long)]
    pub discard_tail: bool,

    /// Report the age of the standby to the primary, whose status and health then include it. Needs the permission to put
    /// cluster/standby-report.json in the primary's bucket.
    #[arg(long, env = "CARNAX_STANDBY_REPORT")]
    pub report: bool,

    /// The host names of the HTTP port.
    #[command(flatten)]
    pub hosts: AllowedHosts,
}

impl FollowSettings {
    /// A follower that has not reported for this long is replaced by one that waits.
    pub(super) fn silence(&self) -> Duration {
        self.interval * SILENCE_INTERVALS
    }

    /// The time between two reports during a long copy, and between two attempts of work that can wait.
    pub(super) fn report_period(&self) -> Duration {
        self.interval * REPORT_INTERVALS
    }
}

/// The settings of `carnax-metadata-node standby promote`.
#[derive(Debug, Clone, Args)]
pub struct PromoteSettings {
    /// Listen address of the first node for other nodes and frontends.
    #[arg(long, env = "CARNAX_NODE_LISTEN", value_name = "HOST:PORT")]
    pub node_listen: String,

    /// Address at which other nodes and frontends connect, if it differs from --node-listen.
    #[arg(long, env = "CARNAX_NODE_ADVERTISE", value_name = "HOST:PORT")]
    pub node_advertise: Option<String>,

    /// Number of voters that the new cluster needs before it accepts appends [default: as many as the primary]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=carnax_core::limits::NODES_MAX as i64))]
    pub voters: Option<u32>,

    /// Time to wait for the primary to close its fence; with --force, for a copy from its bucket that makes no progress.
    #[arg(long, default_value = "2m", value_name = "DURATION", value_parser = quantity::duration)]
    pub timeout: Duration,

    /// Promote without fencing the primary. Copies what its bucket still offers, and loses the rest.
    #[arg(long)]
    pub force: bool,

    /// With --force: minimum number of offsets to skip in each partition.
    #[arg(long, default_value_t = UNSEEN_OFFSET_MARGIN, value_name = "OFFSETS")]
    pub offset_margin: u32,

    /// With --force: delete the objects that were copied without their log entries, instead of keeping them.
    #[arg(long)]
    pub discard_tail: bool,

    /// Permanently give up the records of missing segments and manifest pages, so that consumers continue after them.
    #[arg(long)]
    pub skip_missing: bool,

    /// Drop inconsistent rows of queues, groups, producers, wake-ups and maintenance, and list them. Never drops a topic.
    #[arg(long)]
    pub drop_inconsistent: bool,
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = quantity::duration(text)?;
    let is_valid = (INTERVAL_MIN..=INTERVAL_MAX).contains(&interval);
    if is_valid { Ok(interval) } else { Err("expected 10ms to 1m".to_owned()) }
}
