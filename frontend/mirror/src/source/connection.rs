//! A connection to a broker, with one request at a time. It must be dropped after an error or a cancelled call.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use carnax_kafka::ApiKey;
use carnax_kafka::client::cluster::ListVersions;
use carnax_kafka::client::{self, Call};
use carnax_platform::network;
use futures::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::error::{Cause, printable};
use super::settings::Settings;

/// Above the 55 MiB that Kafka allows a fetch by default.
pub(super) const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
const CORRELATION_ID_BYTES: usize = 4;

pub(super) struct Connection {
    stream: network::Connection,
    pub(super) address: String,
    client_id: String,
    timeout: Duration,
    /// The first and last version of each API of the broker.
    versions: BTreeMap<i16, (i16, i16)>,
    correlation_id: i32,
}

impl Connection {
    pub(super) async fn open(
        stream: network::Connection,
        address: &str,
        settings: &Settings,
    ) -> Result<Self, Cause> {
        let mut connection = Self {
            stream,
            address: address.to_owned(),
            client_id: settings.client_id.clone(),
            timeout: settings.timeout,
            versions: BTreeMap::from([(ApiKey::ApiVersions.key(), (0, 0))]),
            correlation_id: 0,
        };
        connection.versions = connection.call(&ListVersions).await?.apis.into_iter().collect();
        Ok(connection)
    }

    /// The newest version up to `last` that both sides support.
    pub(super) fn version<C: Call>(&self, last: i16) -> Option<i16> {
        let &(first, newest) = self.versions.get(&C::API.key())?;
        Some(newest.min(last)).filter(|version| *version >= first.max(C::FIRST_VERSION))
    }

    /// Whether the broker has any version of the call.
    pub(super) fn knows<C: Call>(&self) -> bool {
        self.versions.contains_key(&C::API.key())
    }

    pub(super) async fn call<C: Call>(&mut self, request: &C) -> Result<C::Response, Cause> {
        let api = C::API.name();
        let version = self.version::<C>(request.last_version());
        let version = version.ok_or(Cause::Unsupported { api, version: C::FIRST_VERSION })?;
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let frame = client::encode(request, version, self.correlation_id, &self.client_id);
        let response = self.exchange(api, frame, self.timeout + request.wait()).await?;
        client::decode::<C>(response, version)
            .map_err(|error| Cause::Invalid { api, reason: error.to_string() })
    }

    /// Whether the broker has closed the idle connection, or has sent something unasked.
    pub(super) fn is_broken(&mut self) -> bool {
        self.stream.read_u8().now_or_never().is_some()
    }

    async fn exchange(
        &mut self,
        api: &'static str,
        frame: Vec<Bytes>,
        time: Duration,
    ) -> Result<Bytes, Cause> {
        let reason = match tokio::time::timeout(time, self.transfer(frame)).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => "connection closed".to_owned(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("timed out after {time:?}"),
        };
        Err(Cause::NoResponse { address: printable(&self.address), api, reason })
    }

    async fn transfer(&mut self, frame: Vec<Bytes>) -> io::Result<Bytes> {
        for part in frame {
            self.stream.write_all(&part).await?;
        }
        self.stream.flush().await?;
        let length = response_length(self.stream.read_u32().await?).map_err(io::Error::other)?;
        if self.stream.read_i32().await? != self.correlation_id {
            return Err(io::Error::other("wrong correlation id"));
        }
        let mut response = BytesMut::with_capacity(length).limit(length);
        while response.has_remaining_mut() {
            if self.stream.read_buf(&mut response).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(response.into_inner().freeze())
    }
}

/// The bytes after the correlation id.
fn response_length(field: u32) -> Result<usize, String> {
    match (&field.to_be_bytes(), field as usize) {
        (_, length @ CORRELATION_ID_BYTES..=RESPONSE_BYTES_MAX) => Ok(length - CORRELATION_ID_BYTES),
        // An alert.
        ([21, 3, ..], _) => Err("the port expects TLS".to_owned()),
        (b"HTTP", _) => Err("the port is for HTTP, not for Kafka".to_owned()),
        _ => Err(format!("invalid length: {field} bytes, limit {RESPONSE_BYTES_MAX}")),
    }
}
