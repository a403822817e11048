//! The headers of a record that waits for its batch.

use bytes::{Buf, BufMut, Bytes};
use carnax_core::record::{DELIVER_AT_HEADER, Header};

/// The length of a null value.
const NULL: u32 = u32::MAX;

/// Headers in one buffer: keys and values in turns, each after its length in 4 bytes. A list of small [`Header`]s takes
/// more than ten times their JSON text in memory; this takes less than the text.
#[derive(Debug, Clone, Default)]
pub struct PackedHeaders(Bytes);

impl PackedHeaders {
    pub fn new(headers: &[Header]) -> Self {
        let fields = || headers.iter().flat_map(|header| [Some(&header.key), header.value.as_ref()]);
        let mut packed = Vec::with_capacity(fields().map(|field| 4 + field.map_or(0, Bytes::len)).sum());
        for field in fields() {
            let length =
                field.map(|field| u32::try_from(field.len()).expect("requests are smaller than 4 GiB"));
            packed.put_u32(length.unwrap_or(NULL));
            packed.extend_from_slice(field.map_or(&[][..], Bytes::as_ref));
        }
        Self(packed.into())
    }

    /// The size in memory, which is at least that in a batch.
    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn has_delivery_time(&self) -> bool {
        self.iter().any(|header| header.key == DELIVER_AT_HEADER)
    }

    pub(crate) fn unpack(&self) -> Vec<Header> {
        self.iter().collect()
    }

    fn iter(&self) -> impl Iterator<Item = Header> {
        let field = |rest: &mut Bytes| match rest.get_u32() {
            NULL => None,
            length => Some(rest.split_to(length as usize)),
        };
        let mut rest = self.0.clone();
        std::iter::from_fn(move || {
            (!rest.is_empty())
                .then(|| Header { key: field(&mut rest).unwrap_or_default(), value: field(&mut rest) })
        })
    }
}
