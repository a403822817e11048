//! What the tasks of a connection know about each other.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use carnax_core::name::TransactionalId;
use carnax_frontend_log::append::Writer;
use tokio_util::sync::CancellationToken;

use super::awaited_offsets::AwaitedOffsets;
use super::contention::Contention;
use super::deferred_close::DeferredClose;
use super::incoming::Incoming;
use super::predecessors::Predecessors;
use super::throttle::AppendThrottle;
use super::transaction_numbers::TransactionNumbers;

#[derive(Debug)]
pub(crate) struct ConnectionState {
    pub(crate) incoming: Incoming,
    /// Cancelled when no more requests are read, so that long polls end.
    pub(crate) hung_up: CancellationToken,
    /// Until then, only small requests are accepted.
    pub(crate) authenticated: AtomicBool,
    /// After SaslHandshake 0, the credentials arrive without the header of a request.
    pub(crate) expects_bare_credentials: AtomicBool,
    /// The first name that the client has given itself, for logs.
    pub(crate) client: OnceLock<String>,
    pub(crate) append_throttle: AppendThrottle,
    pub(crate) awaited_offsets: AwaitedOffsets,
    pub(crate) contention: Contention,
    pub(crate) deferred_close: DeferredClose,
    pub(crate) predecessors: Predecessors,
    pub(crate) writer: Writer,
    pub(crate) transaction_numbers: TransactionNumbers,
    /// The id of the first transactional append. Appends that wait to be read are taken to have it too.
    pub(crate) transactional_id: OnceLock<TransactionalId>,
}

impl ConnectionState {
    pub(crate) fn new(incoming: Incoming) -> Self {
        Self {
            incoming,
            hung_up: CancellationToken::new(),
            authenticated: AtomicBool::new(false),
            expects_bare_credentials: AtomicBool::new(false),
            client: OnceLock::new(),
            append_throttle: AppendThrottle::default(),
            awaited_offsets: AwaitedOffsets::default(),
            contention: Contention::default(),
            deferred_close: DeferredClose::default(),
            predecessors: Predecessors::default(),
            writer: Writer::default(),
            transaction_numbers: TransactionNumbers::default(),
            transactional_id: OnceLock::new(),
        }
    }

    pub(crate) fn client(&self) -> &str {
        self.client.get().map_or("", String::as_str)
    }

    pub(crate) fn set_authenticated(&self) {
        self.authenticated.store(true, Ordering::Relaxed);
    }
}
