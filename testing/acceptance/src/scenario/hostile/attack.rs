//! Malicious requests as raw bytes, with their expected responses.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use carnax_core::http::content_type;
use carnax_core::limits;
use carnax_core::record::{BATCH_HEADER_BYTES, BatchBuilder, Compression, NewRecord};
use carnax_core::time::Timestamp;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::wait::PATIENCE;

/// A topic with key compaction: the frontend decompresses its batches.
pub(super) const COMPACTED: &str = "compacted";

const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// An endless request fails the test if the server accepts this much of it.
const ENDLESS_BYTES_MAX: usize = 128 << 20;
/// Valid responses under load, in addition to the expected one.
const OVERLOAD_STATUSES: [u16; 3] = [408, 429, 503];
const SLOW_INTERVAL: Duration = Duration::from_millis(200);
const CHUNK_BYTES: usize = 64 << 10;
/// The uncompressed size of the record in a decompression bomb, and of records that are large in JSON.
pub(super) const VALUE_BYTES: usize = 7 << 20;
/// The length and the checksum in the header of a batch (`docs/dev/formats.md`).
const BATCH_LENGTH: Range<usize> = 8..12;
const BATCH_CHECKSUM: Range<usize> = 17..21;
/// Streams that are reset immediately after they were opened.
const RESET_STREAMS: usize = 20_000;

#[derive(Debug, Clone)]
pub(super) struct Attack {
    pub(super) name: String,
    opening: Vec<u8>,
    /// Sent repeatedly after the opening.
    repeated: Vec<u8>,
    /// The pause between two repetitions.
    interval: Option<Duration>,
    expected: Expected,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expected {
    Status(u16),
    /// The server may also close the connection, because it still receives data after its response.
    StatusOrClosed(u16),
    Closed,
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Status(u16),
    Closed,
}

impl Attack {
    fn new(name: &str, opening: impl Into<Vec<u8>>, expected: Expected) -> Self {
        let opening = opening.into();
        Self { name: name.to_owned(), opening, repeated: Vec::new(), interval: None, expected }
    }

    fn repeat(mut self, bytes: impl Into<Vec<u8>>) -> Self {
        self.repeated = bytes.into();
        self
    }

    fn slowly(mut self) -> Self {
        self.interval = Some(SLOW_INTERVAL);
        self
    }

    pub(super) fn is_slow(&self) -> bool {
        self.interval.is_some()
    }

    /// Checks that the server returns exactly the expected response.
    pub(super) async fn run_alone(&self, address: &str) -> Result<()> {
        self.run(address, &[]).await
    }

    /// Checks that the server returns the expected response or reports overload.
    pub(super) async fn run_under_load(&self, address: &str) -> Result<()> {
        self.run(address, &OVERLOAD_STATUSES).await
    }

    async fn run(&self, address: &str, also_allowed: &[u16]) -> Result<()> {
        let outcome = tokio::time::timeout(PATIENCE, self.send(address)).await;
        let outcome = outcome.with_context(|| format!("{}: timeout after {PATIENCE:?}", self.name))??;
        let is_allowed = match (self.expected, &outcome) {
            (Expected::Status(expected) | Expected::StatusOrClosed(expected), Outcome::Status(actual)) => {
                *actual == expected || also_allowed.contains(actual)
            }
            (Expected::StatusOrClosed(_) | Expected::Closed, Outcome::Closed) => true,
            (Expected::Status(_), Outcome::Closed) | (Expected::Closed, Outcome::Status(_)) => false,
        };
        ensure!(is_allowed, "{}: expected {:?}, actual {outcome:?}", self.name, self.expected);
        Ok(())
    }

    async fn send(&self, address: &str) -> Result<Outcome> {
        let connection = TcpStream::connect(address).await.context("failed to connect")?;
        let (mut reader, mut writer) = connection.into_split();
        let writing = async {
            writer.write_all(&self.opening).await?;
            let mut sent = 0;
            while !self.repeated.is_empty() && sent < ENDLESS_BYTES_MAX {
                writer.write_all(&self.repeated).await?;
                sent += self.repeated.len();
                if let Some(interval) = self.interval {
                    tokio::time::sleep(interval).await;
                }
            }
            Ok::<_, std::io::Error>(sent)
        };
        let mut outcome: BoxFuture<'_, Result<Outcome>> = if self.expected == Expected::Closed {
            wait_until_closed(&mut reader).boxed()
        } else {
            read_status(&mut reader).boxed()
        };
        tokio::select! {
            outcome = &mut outcome => return outcome,
            written = writing => match written {
                Ok(sent) if sent >= ENDLESS_BYTES_MAX => bail!("{}: server accepted {sent} bytes", self.name),
                // After a write error, the response may still be readable.
                Ok(_) | Err(_) => {}
            }
        }
        outcome.await
    }
}

pub(super) fn all(topic: &str) -> Result<Vec<Attack>> {
    let mut attacks = http1_attacks(topic);
    attacks.extend(http2_attacks());
    for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        attacks.push(decompression_bomb(codec)?);
    }
    Ok(attacks)
}

fn http1_attacks(topic: &str) -> Vec<Attack> {
    use Expected::{Closed, Status, StatusOrClosed};
    let append = |header: &str| {
        format!(
            "POST /v1/topics/{topic}/records HTTP/1.1\r\nhost: x\r\ncontent-type: {}\r\n{header}\r\n\r\n",
            content_type::JSON
        )
    };
    let nested = |opening: &str| {
        let body = opening.repeat(1_000_000);
        append(&format!("content-length: {}", body.len())) + &body
    };
    let get = "GET /healthz HTTP/1.1\r\nhost: x\r\n";
    let fields = (0..5_000).map(|field| format!("x-{field}: y\r\n")).collect::<String>();
    let chunk = [format!("{CHUNK_BYTES:x}\r\n").as_bytes(), &[b' '; CHUNK_BYTES], b"\r\n"].concat();
    vec![
        Attack::new("endless header", format!("{get}x: "), StatusOrClosed(431)).repeat([b'a'; CHUNK_BYTES]),
        Attack::new("5,000 header fields", format!("{get}{fields}\r\n"), Status(431)),
        Attack::new("header sent byte by byte", format!("{get}x: "), Closed).repeat(*b"a").slowly(),
        Attack::new("content-length of 1 GiB", append("content-length: 1073741824"), Status(413)),
        Attack::new("endless chunked body", append("transfer-encoding: chunked"), StatusOrClosed(413))
            .repeat(chunk),
        Attack::new("missing body", append("content-length: 1000"), Status(408)),
        Attack::new("body sent byte by byte", append("content-length: 1000000"), Status(408))
            .repeat(*b" ")
            .slowly(),
        Attack::new("a million nested JSON arrays", nested("["), Status(400)),
        Attack::new("a million nested JSON objects", nested("{\"records\":"), Status(400)),
        Attack::new("not HTTP", [0x16, 3, 1, 0xff, 0xff, 1].repeat(1_000), StatusOrClosed(400)),
    ]
}

/// CVE-2023-44487 and CVE-2024-27316.
fn http2_attacks() -> Vec<Attack> {
    // GET http:/healthz: fields 2 and 6 of the static table, and a literal path (RFC 7541, appendix A and section
    // 6.2.2).
    let fields = b"\x82\x86\x04\x08/healthz\x01\x01x";
    let mut resets = http2_opening();
    for stream in (1..).step_by(2).take(RESET_STREAMS) {
        resets.extend(frame(1, 5, stream, fields));
        resets.extend(frame(3, 0, stream, &8_u32.to_be_bytes()));
    }
    let mut headers = http2_opening();
    headers.extend(frame(1, 1, 1, fields));
    let continuation = frame(9, 0, 1, &[b"\x00\x01x\x7f\x81\x7e".as_slice(), &[b'a'; 16_000]].concat());
    vec![
        Attack::new("20,000 streams that are reset immediately", resets, Expected::Closed),
        Attack::new("endless header frames", headers, Expected::Closed).repeat(continuation),
    ]
}

/// A small batch whose decompressed size is above the limit.
fn decompression_bomb(codec: Compression) -> Result<Attack> {
    let copies = limits::BATCH_DECOMPRESSED_BYTES_MAX / VALUE_BYTES + 1;
    let batch = repeat_compressed_data(&batch(&vec![0; VALUE_BYTES], codec)?, codec, copies)?;
    ensure!(batch.len() < limits::BATCH_BYTES_MAX, "the batch is too large with {codec:?}");
    let head = format!(
        "POST /v1/topics/{COMPACTED}/partitions/0/records HTTP/1.1\r\nhost: x\r\ncontent-type: {}\r\n\
         content-length: {}\r\n\r\n",
        content_type::BATCHES,
        batch.len()
    );
    let name = format!("{} bytes of {codec} that decompress to more than 64 MiB", batch.len());
    Ok(Attack::new(&name, [head.as_bytes(), &batch].concat(), Expected::Status(413)))
}

/// Repeats the compressed data in a batch. Frames and blocks of all codecs may be concatenated.
fn repeat_compressed_data(batch: &[u8], codec: Compression, copies: usize) -> Result<Vec<u8>> {
    // Snappy has the header of snappy-java; lz4 has a frame header and an end mark.
    let (header_bytes, trailer_bytes) = match codec {
        Compression::Snappy => (16, 0),
        Compression::Lz4 => (7, 4),
        Compression::None | Compression::Gzip | Compression::Zstd => (0, 0),
    };
    let start = BATCH_HEADER_BYTES + header_bytes;
    let end = batch.len() - trailer_bytes;
    let mut repeated = [&batch[..start], &batch[start..end].repeat(copies), &batch[end..]].concat();
    let length = u32::try_from(repeated.len() - BATCH_LENGTH.end)?;
    repeated[BATCH_LENGTH].copy_from_slice(&length.to_be_bytes());
    let checksum = crc32c::crc32c(&repeated[BATCH_CHECKSUM.end..]);
    repeated[BATCH_CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
    Ok(repeated)
}

/// Encodes one record.
pub(super) fn batch(value: &[u8], codec: Compression) -> Result<bytes::Bytes> {
    let mut builder = BatchBuilder::new(value.len() + 1_024);
    let timestamp = Timestamp::from_millis(1);
    builder.push(&NewRecord { timestamp, key: Some(b"k"), value: Some(value), headers: &[] })?;
    Ok(builder.build(codec))
}

/// An HTTP/2 request whose client accepts only the first 65,535 bytes of the response.
pub(super) fn stalled_request(path: &str) -> Vec<u8> {
    let length = u8::try_from(path.len()).expect("the path is short");
    let fields = [b"\x82\x86\x04", [length].as_slice(), path.as_bytes(), b"\x01\x01x"].concat();
    let mut request = http2_opening();
    request.extend(frame(1, 5, 1, &fields));
    request
}

fn http2_opening() -> Vec<u8> {
    [HTTP2_PREFACE, &frame(4, 0, 0, &[])].concat()
}

/// RFC 9113, section 4.1.
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("the payload is short").to_be_bytes();
    let mut frame = vec![length[1], length[2], length[3], kind, flags];
    frame.extend(stream.to_be_bytes());
    frame.extend(payload);
    frame
}

async fn read_status(connection: &mut (impl AsyncRead + Unpin)) -> Result<Outcome> {
    let mut head = Vec::new();
    while head.len() < b"HTTP/1.1 200".len() {
        match connection.read_buf(&mut head).await {
            Ok(0) | Err(_) => return Ok(Outcome::Closed),
            Ok(_) => {}
        }
    }
    let head = String::from_utf8_lossy(&head);
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    Ok(Outcome::Status(status.with_context(|| format!("invalid status line: {head:?}"))?))
}

async fn wait_until_closed(connection: &mut (impl AsyncRead + Unpin)) -> Result<Outcome> {
    let mut buffer = vec![0; CHUNK_BYTES];
    while connection.read(&mut buffer).await.is_ok_and(|read| read > 0) {}
    Ok(Outcome::Closed)
}
