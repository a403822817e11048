//! MessagePack with named fields in gRPC frames. Readers ignore unknown fields, so that fields can be added.
//!
//! The transport sees only bytes. Otherwise it would be compiled once for each of the many calls.

use bytes::{Buf, BufMut, Bytes};
use futures::Stream;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Status, Streaming};

/// A message to send.
pub(super) type Encoded = Result<Bytes, Status>;

pub(super) fn encode(message: &impl Serialize) -> Encoded {
    to_frame(rmp_serde::to_vec_named(message))
}

fn to_frame(encoded: Result<Vec<u8>, rmp_serde::encode::Error>) -> Encoded {
    encoded.map(Bytes::from).map_err(|error| Status::internal(format!("failed to encode message: {error}")))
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
