//! A network without sockets, for servers in one process.
//!
//! Tests with paused time need it too. That time jumps to the next timer whenever all tasks wait. Bytes in a socket do not prevent that, so requests would
//! time out at once. Bytes in memory wake their reader first.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::BoxFuture;
use tokio::sync::mpsc;

use super::{Connection, Listener, Network};

/// Unread bytes in each direction of a connection, after which the writer waits.
const BUFFER_BYTES: usize = 256 * 1024;

/// Connections that are not accepted yet, after which `connect` waits.
const BACKLOG: usize = 1024;

const FIRST_EPHEMERAL_PORT: u16 = 32_768;

type Accepted = (Connection, SocketAddr);

/// A network whose connections are buffers, without delay or loss. Clones are the same network.
///
/// A host is an IP address or `localhost`. Clients connect from `127.0.0.1`.
#[derive(Debug, Clone, Default)]
pub struct MemoryNetwork {
    ports: Arc<Mutex<Ports>>,
}

#[derive(Debug, Default)]
struct Ports {
    listeners: BTreeMap<SocketAddr, mpsc::Sender<Accepted>>,
    last_ephemeral: u16,
}

#[derive(Debug)]
struct MemoryListener {
    address: SocketAddr,
    backlog: mpsc::Receiver<Accepted>,
}

impl MemoryNetwork {
    /// Creates a network that is separate from all others.
    pub fn new() -> Self {
        Self::default()
    }

    fn ports(&self) -> MutexGuard<'_, Ports> {
        self.ports.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Network for MemoryNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async move {
            let backlog = self.ports().listener(resolve(address)?).ok_or(ErrorKind::ConnectionRefused)?;
            let from = SocketAddr::from((Ipv4Addr::LOCALHOST, self.ports().next_ephemeral()));

            let (client, server) = tokio::io::duplex(BUFFER_BYTES);
            backlog.send((Connection::new(server), from)).await.map_err(|_| ErrorKind::ConnectionRefused)?;
            Ok(Connection::new(client))
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let mut address = resolve(address)?;
            let mut ports = self.ports();
            if address.port() == 0 {
                address.set_port(ports.next_ephemeral());
            }
            if ports.listener(address).is_some() {
                return Err(ErrorKind::AddrInUse.into());
            }

            let (sender, backlog) = mpsc::channel(BACKLOG);
            ports.listeners.insert(address, sender);
            let listener: Box<dyn Listener> = Box::new(MemoryListener { address, backlog });
            Ok(listener)
        })
    }

    fn admits_only_members(&self) -> bool {
        true
    }
}

impl Ports {
    fn listener(&self, address: SocketAddr) -> Option<mpsc::Sender<Accepted>> {
        let any_host = SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()));
        let mut candidates = [address, any_host].into_iter().filter_map(|at| self.listeners.get(&at));
        candidates.find(|backlog| !backlog.is_closed()).cloned()
    }

    fn next_ephemeral(&mut self) -> u16 {
        self.last_ephemeral = self.last_ephemeral.wrapping_add(1).max(FIRST_EPHEMERAL_PORT);
        self.last_ephemeral
    }
}

impl Listener for MemoryListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Accepted>> {
        Box::pin(async move {
            match self.backlog.recv().await {
                Some(accepted) => Ok(accepted),
                // The network was dropped, so no client can connect any more.
                None => std::future::pending().await,
            }
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

fn resolve(address: &str) -> io::Result<SocketAddr> {
    let resolved = address.replace("localhost:", "127.0.0.1:").parse();
    resolved.map_err(|_| io::Error::new(ErrorKind::NotFound, format!("unknown address: {address}")))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_writer_waits_for_its_reader_and_closing_loses_no_bytes() {
        let network = MemoryNetwork::new();
        let mut listener = network.listen("0.0.0.0:0").await.unwrap();
        let address = format!("localhost:{}", listener.local_address().unwrap().port());
        let mut client = network.connect(&address).await.unwrap();

        client.write_all(&vec![7; BUFFER_BYTES]).await.unwrap();
        assert!(tokio::time::timeout(Duration::from_secs(1), client.write_all(&[8])).await.is_err());
        drop(client);

        let (mut server, _) = listener.accept().await.unwrap();
        let mut received = Vec::new();
        server.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, vec![7; BUFFER_BYTES]);
        assert!(server.write_all(&[9]).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_is_in_use_until_its_listener_is_dropped() {
        let network = MemoryNetwork::new();
        let address = "127.0.0.1:80";
        let listener = network.listen(address).await.unwrap();
        assert_eq!(network.listen(address).await.unwrap_err().kind(), ErrorKind::AddrInUse);

        drop(listener);
        assert_eq!(network.connect(address).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);

        let _listener = network.listen(address).await.unwrap();
        network.connect(address).await.unwrap();
    }
}
