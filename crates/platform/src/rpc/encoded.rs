//! Calls without their types. Code that routes or repeats them is compiled once, instead of once for each call.

use std::any::Any;

use carnax_core::call::Call;
use serde::de::DeserializeOwned;
use tonic::Status;

use super::codec::{Encoded, decode, encode};

/// An encoded request, which can be sent any number of times.
#[derive(Debug)]
pub struct EncodedCall {
    name: &'static str,
    pub(super) request: Encoded,
    pub(super) decode_reply: fn(&[u8]) -> Result<AnyReply, Status>,
}

/// The decoded reply to an [`EncodedCall`].
#[derive(Debug)]
pub struct AnyReply(Box<dyn Any + Send>);

impl EncodedCall {
    /// Encodes a request.
    #[allow(clippy::needless_pass_by_value, reason = "frees the request before the wait for its reply")]
    pub fn new<C: Call>(request: C) -> Self {
        Self { name: C::NAME, request: encode(&request), decode_reply: AnyReply::decode::<C::Reply> }
    }

    /// The name of the call.
    pub fn name(&self) -> &'static str {
        self.name
    }
}

impl AnyReply {
    /// Returns the reply with its type.
    ///
    /// # Panics
    /// If the request was not a `C`.
    pub fn into_reply_of<C: Call>(self) -> C::Reply {
        *self.0.downcast().expect("the caller names the call that it made")
    }

    fn decode<T: DeserializeOwned + Send + 'static>(frame: &[u8]) -> Result<Self, Status> {
        Ok(Self(Box::new(decode::<T>(frame)?)))
    }
}
