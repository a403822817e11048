//! The server key that this node uses for its connections.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use carnax_core::cluster_document::KeyDocument;
use carnax_platform::tls::{KeySource, ServerKey};
use futures::future::BoxFuture;
use tokio::sync::Notify;

/// Never waits for the object store. [`KeyKeeper`](crate::tasks::key_keeper::KeyKeeper) updates it.
#[derive(Debug, Default)]
pub(crate) struct KnownKey {
    known: Mutex<Option<(KeyDocument, ServerKey)>>,
    /// Notified when a peer has another key, or none.
    pub(crate) doubted: Notify,
}

impl KnownKey {
    pub(crate) fn document(&self) -> Option<KeyDocument> {
        self.known().as_ref().map(|(document, _)| document.clone())
    }

    pub(crate) fn is_required(&self) -> bool {
        self.known().as_ref().is_some_and(|(document, _)| document.is_required)
    }

    pub(crate) fn set(&self, document: KeyDocument) {
        let key = ServerKey::new(&document.secret, document.is_required);
        *self.known() = Some((document, key));
    }

    fn known(&self) -> MutexGuard<'_, Option<(KeyDocument, ServerKey)>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl KeySource for KnownKey {
    fn key(&self) -> BoxFuture<'_, io::Result<Option<ServerKey>>> {
        Box::pin(async { Ok(self.known().as_ref().map(|(_, key)| key.clone())) })
    }

    fn reload(&self) -> BoxFuture<'_, ()> {
        Box::pin(async { self.doubted.notify_one() })
    }
}
