//! The interface for connections, and its implementation with TCP.

use std::fmt::Debug;
use std::io;
use std::net::Ipv4Addr;

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// A bidirectional byte stream.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Connection for T {}

/// Opens connections. Simulations, proxies and tunnels can provide their own implementation.
///
/// Connections are unencrypted: for `https` endpoints, the client adds TLS.
///
/// `address` is `host:port`, and names are resolved for each connection. An implementation needs no timeout: the client
/// drops the future after its connect timeout. No data may be sent before the future completes.
///
/// ```no_run
/// use std::io;
/// use carnax::client::{Connection, Connector};
/// use futures::future::BoxFuture;
///
/// /// Connects to all endpoints through one Unix socket.
/// #[derive(Debug)]
/// struct Tunnel;
///
/// impl Connector for Tunnel {
///     fn connect<'a>(&'a self, _address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
///         Box::pin(async {
///             let stream: Box<dyn Connection> = Box::new(tokio::net::UnixStream::connect("tunnel").await?);
///             Ok(stream)
///         })
///     }
/// }
/// ```
pub trait Connector: Debug + Send + Sync + 'static {
    /// Opens a connection.
    ///
    /// # Errors
    /// The address is unreachable or refuses the connection.
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>>;
}

/// Connects over TCP, without Nagle's algorithm.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpConnector;

impl Connector for TcpConnector {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async move {
            let stream = match loopback_port(address).await {
                Some(port) => TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?,
                None => TcpStream::connect(address).await?,
            };
            stream.set_nodelay(true)?;
            let stream: Box<dyn Connection> = Box::new(stream);
            Ok(stream)
        })
    }
}

/// The port of a function URL of LocalStack that is on this machine. Many resolvers do not know such names.
async fn loopback_port(address: &str) -> Option<u16> {
    let (host, port) = address.rsplit_once(':').filter(|(host, _)| host.contains(".lambda-url."))?;
    // Inside the containers of LocalStack, its name has another address.
    let is_local = host.ends_with(".localhost")
        || (host.ends_with(".localhost.localstack.cloud") && tokio::net::lookup_host(address).await.is_err());
    port.parse().ok().filter(|_| is_local)
}
