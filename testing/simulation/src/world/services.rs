//! The service manager of the servers: it asks them to stop, and has their settings.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use tokio_util::sync::{CancellationToken, DropGuard};

/// The last process of each host. There is one simulation per process.
static SERVICES: Mutex<BTreeMap<&str, Service>> = Mutex::new(BTreeMap::new());
static NEW_NODES: OnceLock<&[&str]> = OnceLock::new();
static OVERRIDES_BUCKET: AtomicBool = AtomicBool::new(false);

#[derive(Debug, Clone, Default)]
struct Service {
    shutdown: CancellationToken,
    exited: CancellationToken,
}

/// Returns the shutdown signal of a new process, and a guard that the process holds until it exits.
pub(crate) fn register(host: &'static str) -> (CancellationToken, DropGuard) {
    let service = Service::default();
    services().insert(host, service.clone());
    (service.shutdown, service.exited.drop_guard())
}

/// Acts like `SIGTERM`.
pub(crate) fn terminate(host: &str) {
    services().get(host).inspect(|service| service.shutdown.cancel());
}

pub(crate) fn has_exited(host: &str) -> bool {
    services().get(host).is_none_or(|service| service.exited.is_cancelled())
}

/// Changes `--bootstrap` and `--metadata` of the servers that start from now on.
pub(crate) fn configure_nodes(nodes: &'static [&'static str]) {
    NEW_NODES.get_or_init(|| nodes);
}

pub(crate) fn configured_nodes(initial: &'static [&'static str]) -> &'static [&'static str] {
    NEW_NODES.get().copied().unwrap_or(initial)
}

/// Adds `--override-bucket` to the nodes that start from now on.
pub(crate) fn override_bucket() {
    OVERRIDES_BUCKET.store(true, Ordering::Relaxed);
}

pub(crate) fn overrides_bucket() -> bool {
    OVERRIDES_BUCKET.load(Ordering::Relaxed)
}

fn services() -> MutexGuard<'static, BTreeMap<&'static str, Service>> {
    SERVICES.lock().unwrap_or_else(PoisonError::into_inner)
}
