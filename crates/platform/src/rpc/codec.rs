//! MessagePack with named fields in gRPC frames. Readers ignore unknown fields, so that fields can be added.
//!
//! The transport sees only bytes. Otherwise it would be compiled once for each of the many calls.

use std::io::{self, Write};

use bytes::{Buf, BufMut, Bytes};
use futures::Stream;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Status, Streaming};

/// Room for a small message, or for the fields that follow a large value.
const SPARE_BYTES: usize = 512;

/// A message to send.
pub(super) type Encoded = Result<Bytes, Status>;

pub(super) fn encode(message: &impl Serialize) -> Encoded {
    let mut buffer = MessageBuffer::default();
    rmp_serde::encode::write_named(&mut buffer, message).map_err(|error| unencodable(&error))?;
    Ok(Bytes::from(buffer.0))
}

fn unencodable(error: &rmp_serde::encode::Error) -> Status {
    Status::internal(format!("failed to encode message: {error}"))
}

/// A buffer that grows with spare room. A plain `Vec` grows to exactly the end of a large value, so the next field would move
/// that value to an allocation of twice the size.
#[derive(Default)]
struct MessageBuffer(Vec<u8>);

impl Write for MessageBuffer {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.0.capacity() - self.0.len() < bytes.len() {
            self.0.reserve(bytes.len() + SPARE_BYTES);
        }
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn decode<T: DeserializeOwned>(frame: &[u8]) -> Result<T, Status> {
    carnax_msgpack::decode(frame).map_err(|error| undecodable(&error))
}

fn undecodable(error: &carnax_msgpack::Error) -> Status {
    Status::invalid_argument(format!("failed to decode message: {error}"))
}

/// The messages of a stream, up to the first error.
pub(super) fn decode_all<T: DeserializeOwned>(
    frames: Streaming<Bytes>,
) -> impl Stream<Item = Result<T, Status>> {
    futures::stream::try_unfold(frames, |mut frames| async move {
        let Some(frame) = frames.message().await? else { return Ok(None) };
        Ok(Some((decode(&frame)?, frames)))
    })
}

/// Puts each message into one frame.
pub(super) struct Frames;

impl Codec for Frames {
    type Encode = Encoded;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Frames {
    type Item = Encoded;
    type Error = Status;

    fn encode(&mut self, item: Encoded, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&item?);
        Ok(())
    }
}

impl Decoder for Frames {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_after_a_large_value_do_not_double_the_buffer() {
        let message = (Bytes::from(vec![7; 80_000]), "a later field");
        let encoded = encode(&message).unwrap();
        assert_eq!(encoded, rmp_serde::to_vec_named(&message).unwrap());
        assert!(Vec::from(encoded).capacity() < 81_000);
    }
}
