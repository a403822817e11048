//! What a node tells others until it serves.
//!
//! It closes all RPC connections at once, so that callers try another node. That is also what a node does that loads its state.
//! So a node with an empty folder that cannot join refuses calls instead, which shows others that it has no log.
//!
//! Design: `docs/dev/design/membership.md`.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use carnax_platform::network::{Connection, Listener};
use carnax_platform::rpc::{self, Router};
use carnax_platform::tls::{KeyNetwork, KeySource};
use carnax_rpc::empty_node;
use futures::future::BoxFuture;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::bootstrap::RETRY;

const STARTING: &str = "the node is starting";

/// Why a node does not serve yet. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Waiting(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    reason: Option<String>,
    /// Whether calls get the reason.
    is_refusing: bool,
}

/// Passes the connections of a borrowed listener to a server, which needs its own.
#[derive(Debug)]
struct Forwarded {
    connections: mpsc::Receiver<(Connection, SocketAddr)>,
    address: SocketAddr,
}

impl Waiting {
    pub(crate) fn reason(&self) -> String {
        self.0.borrow().reason.clone().unwrap_or_else(|| STARTING.to_owned())
    }

    /// Returns whether the reason is new.
    pub(super) fn set_reason(&self, reason: &str) -> bool {
        self.0.send_if_modified(|state| state.reason.replace(reason.to_owned()).as_deref() != Some(reason))
    }

    /// Refuses calls as an [`empty_node`] until the [`end`](Self::end).
    pub(super) fn refuse_calls(&self) {
        self.0.send_modify(|state| state.is_refusing = true);
    }

    pub(super) fn end(&self) {
        self.0.send_replace(State::default());
    }

    /// Handles the RPC port at `address` until it is dropped. `key` is `None` if the network needs none.
    pub(crate) async fn hold_port(
        &self,
        listener: &mut dyn Listener,
        address: SocketAddr,
        key: Option<Arc<dyn KeySource>>,
    ) {
        tokio::select! {
            biased;
            () = self.until_refusing(true) => {}
            () = close_connections(listener) => {}
        }
        tokio::select! {
            biased;
            () = self.until_refusing(false) => {}
            () = self.serve_refusals(listener, address, key) => {}
        }
        close_connections(listener).await;
    }

    async fn until_refusing(&self, is_refusing: bool) {
        // The channel never closes, because `self` holds the sender.
        let _ = self.0.subscribe().wait_for(|state| state.is_refusing == is_refusing).await.map(drop);
    }

    /// Cancellation ends the server and its connections.
    async fn serve_refusals(
        &self,
        listener: &mut dyn Listener,
        address: SocketAddr,
        key: Option<Arc<dyn KeySource>>,
    ) {
        let (sender, connections) = mpsc::channel(1);
        let mut forwarded: Box<dyn Listener> = Box::new(Forwarded { connections, address });
        if let Some(key) = key {
            forwarded = KeyNetwork::listener(forwarded, key);
        }

        let waiting = self.clone();
        let router = Router::refusing(move || empty_node(&waiting.reason()));
        let stop = CancellationToken::new();
        tokio::spawn(rpc::serve(forwarded, router, stop.clone().cancelled_owned()));
        let _stops_server = stop.drop_guard();

        while sender.send(accept(listener).await).await.is_ok() {}
    }
}

impl Listener for Forwarded {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>> {
        Box::pin(async move {
            match self.connections.recv().await {
                Some(accepted) => Ok(accepted),
                // The server is being stopped.
                None => std::future::pending().await,
            }
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

async fn close_connections(listener: &mut dyn Listener) {
    loop {
        drop(accept(listener).await);
    }
}

async fn accept(listener: &mut dyn Listener) -> (Connection, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(_) => tokio::time::sleep(RETRY).await,
        }
    }
}
