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
use tokio::time::Instant;

use crate::error::ObjectStoreError;
use crate::store::{GetRange, ObjectStore};
use crate::version::Version;

/// The shortest time between the starts of two reads.
const READ_INTERVAL: Duration = Duration::from_millis(250);

/// Shared, so that a read outlasts the attempt to connect that has begun it.
type Read = Shared<BoxFuture<'static, Result<Option<ServerKey>, ObjectStoreError>>>;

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
    async fn update(&self) -> Result<(), ObjectStoreError> {
        let found = self.current_read().await?;
        let mut state = self.state();
        state.is_known = true;
        state.key = found.or(state.key.take());
        Ok(())
    }

    fn current_read(&self) -> Read {
        let mut state = self.state();
        state
            .last_read
            .take_if(|(started, read)| read.peek().is_some() && started.elapsed() >= READ_INTERVAL);
        let start = || (Instant::now(), read(Arc::clone(&self.store)).boxed().shared());
        state.last_read.get_or_insert_with(start).1.clone()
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

async fn read(store: Arc<dyn ObjectStore>) -> Result<Option<ServerKey>, ObjectStoreError> {
    let (document, _) = read_server_key(&*store).await?;
    Ok(document.map(|document| ServerKey::new(&document.secret, document.is_required)))
}
