//! Tries whether the port of a peer answers. This needs neither its disk nor its Raft core.

use std::io;
use std::time::Duration;

use carnax_platform::network::Network;
use tokio::io::AsyncReadExt;
use tokio::time::sleep;

/// A process that is ending can close its connections before its port, and so accept and reset a few more.
const IMMEDIATE_CONNECTS: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The timeout passes in steps, so that a pause of this process uses up only one of them.
const TIMEOUT_STEPS: u32 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Port {
    Answers,
    /// The process has ended, or a firewall says so.
    Refuses,
    Silent,
}

pub(super) async fn probe(network: &dyn Network, address: &str, timeout: Duration) -> Port {
    let timeout = async {
        for _ in 0..TIMEOUT_STEPS {
            sleep(timeout / TIMEOUT_STEPS).await;
        }
    };
    tokio::select! {
        biased;
        port = connect(network, address) => port,
        () = timeout => Port::Silent,
    }
}

async fn connect(network: &dyn Network, address: &str) -> Port {
    loop {
        for _ in 0..IMMEDIATE_CONNECTS {
            // A server of HTTP/2 speaks first.
            match async { network.connect(address).await?.read_u8().await }.await {
                Ok(_) => return Port::Answers,
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return Port::Refuses,
                Err(_) => {}
            }
        }
        sleep(RETRY_DELAY).await;
    }
}
