//! The server key in the bucket, which callers of metadata nodes prove.
//!
//! Design: `docs/dev/design/tls.md`.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::cluster_document::{self, BYTES_MAX, KeyDocument};
use carnax_core::object_key::SERVER_KEY;
use carnax_platform::network::Network;
use carnax_platform::tls::{KeyNetwork, KeySource, ServerKey};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use tokio::time::{Instant, timeout_at};

use crate::error::ObjectStoreError;
use crate::store::{GetRange, ObjectStore};
use crate::version::Version;

/// The shortest time between the starts of two reads.
const READ_INTERVAL: Duration = Duration::from_millis(250);

/// How long a read delays connections. They have a timeout of 1 s, whose error would blame the metadata nodes.
const READ_WAIT: Duration = Duration::from_millis(800);

/// The result of a task, which outlasts the attempt to connect that has begun it.
type Read = Shared<BoxFuture<'static, Result<Option<ServerKey>, String>>>;

#[derive(Debug)]
struct StoredKey {
    store: Arc<dyn ObjectStore>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Whether a read has succeeded.
    is_known: bool,
    key: Option<ServerKey>,
    last_read: Option<(Instant, Read)>,
}

/// A network that proves the server key in `store`, unless it needs none.
pub fn with_stored_key(network: Arc<dyn Network>, store: Arc<dyn ObjectStore>) -> Arc<dyn Network> {
    KeyNetwork::wrap(network, Arc::new(StoredKey { store, state: Mutex::default() }))
}

impl KeySource for StoredKey {
    fn key(&self) -> BoxFuture<'_, io::Result<Option<ServerKey>>> {
        Box::pin(async {
            if !self.state().is_known {
                let unread = |error| {
                    io::Error::other(format!("cannot read the server key in the object store: {error}"))
                };
                self.update().await.map_err(unread)?;
            }
            Ok(self.state().key.clone())
        })
    }

    fn reload(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.update().map(drop))
    }
}

impl StoredKey {
    /// A key that the bucket has lost stays in use.
    async fn update(&self) -> Result<(), String> {
        let (started, read) = self.current_read();
        let found = timeout_at(started + READ_WAIT, read).await.map_err(|_| "no response yet")??;
        let mut state = self.state();
        state.is_known = true;
        state.key = found.or(state.key.take());
        Ok(())
    }

    fn current_read(&self) -> (Instant, Read) {
        let mut state = self.state();
        state
            .last_read
            .take_if(|(started, read)| read.peek().is_some() && started.elapsed() >= READ_INTERVAL);
        let start = || (Instant::now(), start_read(Arc::clone(&self.store)));
        state.last_read.get_or_insert_with(start).clone()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads the server key, and the version of its object. A damaged key counts as missing, and the nodes replace it.
///
/// # Errors
/// Those of the store, except `NotFound`.
pub async fn read_server_key(
    store: &dyn ObjectStore,
) -> Result<(Option<KeyDocument>, Option<Version>), ObjectStoreError> {
    match store.get(SERVER_KEY, GetRange::WholeUpTo(BYTES_MAX)).await {
        Ok((bytes, version)) => Ok((cluster_document::parse(&bytes).ok(), Some(version))),
        Err(ObjectStoreError::NotFound { .. }) => Ok((None, None)),
        Err(error) => Err(error),
    }
}

/// The task ends with the request, which has the timeout of the store.
fn start_read(store: Arc<dyn ObjectStore>) -> Read {
    let task = tokio::spawn(async move {
        let (document, _) = read_server_key(&*store).await.map_err(|error| error.to_string())?;
        Ok(document.map(|document| ServerKey::new(&document.secret, document.is_required)))
    });
    task.map(|ended| ended.unwrap_or_else(|error| Err(error.to_string()))).boxed().shared()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Fault, FaultStore, MemoryStore, Verb};

    #[tokio::test(start_paused = true)]
    async fn a_store_that_hangs_is_named_before_a_connection_times_out() {
        let store = Arc::new(FaultStore::new(MemoryStore::new()));
        store.script(Verb::Get, [Fault::delay(Duration::from_secs(60))]);
        let source = StoredKey { store, state: Mutex::default() };
        for wait in [READ_WAIT, Duration::ZERO] {
            let started = Instant::now();
            let error = source.key().await.unwrap_err().to_string();
            assert!(error.contains("server key in the object store"), "{error}");
            assert_eq!(started.elapsed(), wait);
        }
    }
}
