//! Refuses callers without the server key, and frontends that do not support the feature level of the cluster: they would break
//! its guarantees.
//!
//! Design: `docs/dev/design/tls.md`, `docs/dev/design/feature-levels.md`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::object_key::SERVER_KEY;
use carnax_core::problem::Problem;
use carnax_metadata_state::FeatureLevel;
use carnax_platform::log_repeated;
use carnax_platform::network::Peer;
use carnax_platform::rpc::{self, Incoming};
use carnax_platform::tls::KeySource;
use carnax_rpc::{Call, DescribeCluster};

use super::Handle;
use crate::local::known_key::KnownKey;
use crate::local::old_frontends::OldFrontends;

const _: () = assert!(rpc::LEVEL == FeatureLevel::CURRENT.0, "calls carry the level of this build");

impl Handle {
    /// Decides each call before its request is read.
    pub(crate) fn admit(&self, call: Incoming<'_>) -> Result<(), Problem> {
        self.check_level(call)?;
        self.check_key(call)
    }

    pub(crate) fn server_key(&self) -> &KnownKey {
        &self.0.parts.server_key
    }

    pub(crate) fn server_key_source(&self) -> Arc<dyn KeySource> {
        Arc::<KnownKey>::clone(&self.0.parts.server_key)
    }

    /// The status is public, as on the HTTP port. A frontend with a wrong bucket learns from it what to report.
    fn check_key(&self, call: Incoming<'_>) -> Result<(), Problem> {
        let is_required =
            || self.server_key().is_required() || self.feature_level() >= FeatureLevel::SERVER_KEY;
        if call.peer != Peer::WithoutKey || call.name == DescribeCluster::NAME || !is_required() {
            return Ok(());
        }
        log_repeated!(warn, call = call.name, caller = ?call.address, "refused a caller without the server key");
        let detail = format!(
            "caller has not proved the server key: give it the --object-store of the metadata nodes, which has {SERVER_KEY}"
        );
        self.counted(Err(Problem::new(ErrorCode::Unavailable, detail)))
    }

    fn check_level(&self, call: Incoming<'_>) -> Result<(), Problem> {
        if call.level >= Some(rpc::LEVEL) {
            return Ok(());
        }
        let cluster = self.feature_level();
        let now = self.stamper().own_clocks().monotonic;
        let level = self.old_frontends().level_of(call, cluster, now);
        level.map_or(Ok(()), |level| self.check_frontend(level))
    }

    /// The code is that of an outage, so that the frontend becomes unready and its clients retry at another one.
    pub(super) fn check_frontend(&self, level: FeatureLevel) -> Result<(), Problem> {
        let cluster = self.feature_level();
        if level >= cluster {
            return Ok(());
        }
        log_repeated!(warn, %level, %cluster, "refused a frontend below the feature level: upgrade it");
        let detail = format!(
            "frontend too old: it supports feature levels up to {level}, but the cluster is at level {cluster}; \
             upgrade the frontend"
        );
        self.counted(Err(Problem::new(ErrorCode::Unavailable, detail)))
    }

    /// The machines of the frontends that are connected to this node and do not support a level.
    pub(super) fn frontends_below(&self, level: FeatureLevel) -> BTreeSet<IpAddr> {
        self.old_frontends().below(level)
    }

    /// The time since a node has relayed a call of a frontend that does not support a level.
    pub(super) fn since_relayed_below(&self, level: FeatureLevel) -> Option<Duration> {
        let last = self.old_frontends().last_relayed_below(level)?;
        Some(self.stamper().own_clocks().monotonic.saturating_sub(last))
    }

    pub(crate) fn feature_level(&self) -> FeatureLevel {
        self.raft().state().state.feature_level().unwrap_or(FeatureLevel::UNRECORDED)
    }

    fn old_frontends(&self) -> MutexGuard<'_, OldFrontends> {
        self.0.old_frontends.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
