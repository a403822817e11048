//! How a frontend appears to Kafka clients: as a broker with an address and a number.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use carnax_core::checksum;
use carnax_kafka::message::metadata::Broker;

/// Node ids have 30 bits: Java clients use the numbers above 2³⁰ for their coordinator connections.
const NODE_ID_BITS: u32 = 30;

/// The address that Kafka clients connect to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdvertisedAddress {
    host: String,
    port: u16,
}

/// An address that clients cannot connect to.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid address for Kafka clients {0:?}: set --kafka-advertise (for the second listener, --kafka-external-advertise) to HOST:PORT as seen by clients"
)]
pub struct InvalidAddress(String);

impl AdvertisedAddress {
    /// The configured address, or else the address of the listener. A configured port 0 stands for the port of the
    /// listener.
    pub fn new(configured: Option<&str>, listener: SocketAddr) -> Result<Self, InvalidAddress> {
        let Some(configured) = configured else {
            if listener.ip().is_unspecified() {
                return Err(InvalidAddress(listener.to_string()));
            }
            return Ok(Self { host: listener.ip().to_string(), port: listener.port() });
        };
        let Self { host, port } = configured.parse()?;
        Ok(Self { host, port: if port == 0 { listener.port() } else { port } })
    }

    /// A number that depends only on the address: frontends behind one address are one broker.
    pub(crate) fn node_id(&self) -> i32 {
        let hash = checksum::crc32c(self.to_string().as_bytes());
        i32::try_from(hash >> (u32::BITS - NODE_ID_BITS)).unwrap_or_default()
    }

    pub(crate) fn broker(self, zone: Option<String>) -> Broker {
        Broker { node_id: self.node_id(), host: self.host, port: self.port.into(), rack: zone }
    }
}

impl FromStr for AdvertisedAddress {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = || InvalidAddress(text.to_owned());
        let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let port = port.parse().map_err(|_| invalid())?;
        if host.is_empty() || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_unspecified()) {
            return Err(invalid());
        }
        Ok(Self { host: host.to_owned(), port })
    }
}

/// Without brackets around IPv6 addresses, which `FromStr` also accepts. Node ids depend on this form.
impl fmt::Display for AdvertisedAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_an_address_that_they_can_connect_to() {
        let listener = |address: &str| address.parse().unwrap();
        let new = |configured, address| AdvertisedAddress::new(configured, listener(address));
        let address = |host: &str, port| Ok(AdvertisedAddress { host: host.to_owned(), port });
        assert_eq!(new(None, "127.0.0.1:9092"), address("127.0.0.1", 9092));
        assert_eq!(new(None, "[::1]:9092"), address("::1", 9092));
        assert_eq!(new(Some("kafka.example:19092"), "0.0.0.0:9092"), address("kafka.example", 19092));
        assert_eq!(new(Some("[fd00::1]:0"), "0.0.0.0:9092"), address("fd00::1", 9092));
        for (configured, address) in [
            (None, "0.0.0.0:9092"),
            (None, "[::]:9092"),
            (Some("0.0.0.0:9092"), "127.0.0.1:9092"),
            (Some(":9092"), "127.0.0.1:9092"),
            (Some("kafka.example"), "127.0.0.1:9092"),
            (Some("kafka.example:99999"), "127.0.0.1:9092"),
        ] {
            assert!(new(configured, address).is_err(), "{configured:?} {address}");
        }
    }
}
