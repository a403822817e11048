//! Refuses callers without the server key, all frontends while the state is below the floor, and frontends that do not support
//! the feature level of the cluster: they would break its guarantees.
//!
//! Design: `docs/dev/design/tls.md`, `docs/dev/design/feature-levels.md`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard, PoisonError};

use carnax_core::error_code::ErrorCode;
use carnax_core::object_key::SERVER_KEY;
use carnax_core::problem::Problem;
use carnax_metadata_state::FeatureLevel;
use carnax_platform::log_repeated;
use carnax_platform::network::Peer;
use carnax_platform::rpc::{self, Incoming};
use carnax_platform::tls::KeySource;
use carnax_rpc::{Call, Callers, DescribeCluster};

use super::Handle;
use crate::local::known_key::KnownKey;
use crate::local::old_frontends::OldFrontends;

const _: () = assert!(rpc::LEVEL == FeatureLevel::CURRENT.0, "calls carry the level of this build");

impl Handle {
    /// Decides each call before its request is read.
    pub(crate) fn admit(&self, call: Incoming<'_>) -> Result<(), Problem> {
        self.check_level(call)?;
        self.check_key(call)?;
        if call.callers == Callers::Frontends {
            self.counted(self.check_floor(&self.raft().state().state))?;
        }
        Ok(())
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

    /// The code is that of an outage, so that the frontend becomes unready and its clients retry at another one.
    fn check_level(&self, call: Incoming<'_>) -> Result<(), Problem> {
        if call.level >= Some(rpc::LEVEL) {
            return Ok(());
        }

        let cluster = self.feature_level();
        let now = self.stamper().own_clocks().monotonic;
        let Some(level) = self.old_frontends().note(call, now).filter(|level| *level < cluster) else {
            return Ok(());
        };

        log_repeated!(warn, %cluster, caller = ?call.address, "refused a frontend below the feature level: upgrade it");
        let supported = call.level.map_or_else(
            || "it names no feature level".to_owned(),
            |_| format!("it supports feature levels up to {level}"),
        );
        let detail = format!(
            "frontend too old: {supported}, but the cluster is at level {cluster}; upgrade the frontend"
        );
        self.counted(Err(Problem::new(ErrorCode::Unavailable, detail)))
    }

    /// The machines of the frontends that are connected to this node and do not support the level of the cluster.
    pub(super) fn refused_frontends(&self) -> BTreeSet<IpAddr> {
        let level = self.feature_level();
        self.old_frontends().connected(FeatureLevel(0)..level)
    }

    pub(crate) fn feature_level(&self) -> FeatureLevel {
        self.raft().state().state.feature_level().unwrap_or(FeatureLevel::UNRECORDED)
    }

    pub(super) fn old_frontends(&self) -> MutexGuard<'_, OldFrontends> {
        self.0.old_frontends.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
