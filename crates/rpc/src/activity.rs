//! The last minutes of the cluster, for the charts of the console and for bug reports.
//!
//! Design: `docs/dev/design/console.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::usage::Traffic;
use serde::{Deserialize, Serialize};

use crate::outcome::Outcomes;

/// The length of an [`ActivityPeriod`]. Frontends report their traffic at this interval.
pub const PERIOD: Duration = Duration::from_secs(10);
/// The number of periods that the leader keeps.
pub const PERIODS_MAX: usize = 60;

/// Returns what the frontends have reported to this leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeActivity {}

/// The reply to [`DescribeActivity`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    /// Consecutive periods, the oldest first. The last one has not ended.
    pub periods: Vec<ActivityPeriod>,
    /// The sums of the periods, with the last error, by the name of the [`Feature`](crate::outcome::Feature).
    pub features: BTreeMap<String, Outcomes>,
}

/// The traffic and the requests of all frontends in one [`PERIOD`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActivityPeriod {
    pub traffic: Traffic,
    /// Features without requests are absent.
    pub features: BTreeMap<String, Outcomes>,
}

calls! {
    made by Frontends:
    DescribeActivity => Activity;
}
