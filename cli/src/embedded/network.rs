//! The network of the embedded servers. Their metadata node has no port, so no other process can call it.
//!
//! The exception is `carnax cluster verify`. It connects through a Unix socket that only the user of the server can open.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::PathBuf;
use std::sync::Arc;

use carnax_core::id::ClusterId;
use carnax_platform::network::{Connection, IN_PROCESS, Listener, MemoryNetwork, Network, TcpNetwork};
use futures::future::BoxFuture;
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;

pub(super) const NODE_ADDRESS: &str = "in-process:7001";
pub(super) const NODE_HTTP_ADDRESS: &str = "in-process:7002";

/// Memory for the host [`IN_PROCESS`], and TCP for all others.
#[derive(Debug, Default)]
pub(super) struct EmbeddedNetwork(MemoryNetwork);

/// Reaches the embedded node of a cluster from another process.
#[derive(Debug)]
pub(crate) struct NodeSocket(PathBuf);

/// Removes the file of a socket.
struct Bound(PathBuf);

impl EmbeddedNetwork {
    fn route(&self, address: &str) -> (&dyn Network, String) {
        match address.rsplit_once(':') {
            Some((IN_PROCESS, port)) => (&self.0, format!("localhost:{port}")),
            _ => (&TcpNetwork, address.to_owned()),
        }
    }
}

impl Network for EmbeddedNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        let (network, address) = self.route(address);
        Box::pin(async move { network.connect(&address).await })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        let (network, address) = self.route(address);
        Box::pin(async move { network.listen(&address).await })
    }

    fn admits_only_members(&self) -> bool {
        true
    }
}

impl NodeSocket {
    /// The path is short, because that of a socket has a limit of about 100 bytes.
    pub(crate) fn new(cluster: ClusterId) -> Self {
        Self(PathBuf::from(format!("/tmp/carnax-{cluster}.socket")))
    }

    /// Whether a node with this address needs the socket.
    pub(crate) fn is_needed(address: &str) -> bool {
        address == NODE_ADDRESS
    }

    /// Forwards the connections of this user to the node, until the future is dropped.
    pub(super) async fn serve(self, network: Arc<EmbeddedNetwork>) -> io::Result<()> {
        // A server that was killed has left its file.
        let _ = std::fs::remove_file(&self.0);
        let listener = UnixListener::bind(&self.0)?;
        let bound = Bound(self.0);
        std::fs::set_permissions(&bound.0, Permissions::from_mode(0o600))?;
        let owner = std::fs::metadata(&bound.0)?.uid();

        let mut connections = JoinSet::new();
        loop {
            let (mut caller, _) = listener.accept().await?;
            // The permissions were not yet set when the socket began to listen.
            if caller.peer_cred().is_ok_and(|caller| [owner, 0].contains(&caller.uid())) {
                let mut node = network.connect(NODE_ADDRESS).await?;
                connections.spawn(async move { tokio::io::copy_bidirectional(&mut caller, &mut node).await });
            }
            while connections.try_join_next().is_some() {}
        }
    }
}

impl Network for NodeSocket {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async move {
            let advice = "run this command on the machine of `carnax dev`, as its user";
            let explain = |error: io::Error| io::Error::new(error.kind(), format!("{error}: {advice}"));
            UnixStream::connect(&self.0).await.map(Connection::new).map_err(explain)
        })
    }

    fn listen<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn admits_only_members(&self) -> bool {
        true
    }
}

impl Drop for Bound {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}
