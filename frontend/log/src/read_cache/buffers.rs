//! Bytes in one or more buffers.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use carnax_object_store::Buffer;

/// Size of the buffers into which objects are read.
///
/// A response that contains part of a buffer keeps the whole buffer in memory, so that smaller parts than
/// [`SHARED_BYTES_MIN`] are copied. Smaller buffers would cost more system calls for the same bytes.
pub(crate) const BUFFER_BYTES: usize = 128 * 1024;
/// The smallest part of a buffer that is sent without a copy. It bounds the memory to twice the bytes that are sent.
pub(crate) const SHARED_BYTES_MIN: usize = BUFFER_BYTES / 2;

/// Contiguous bytes of an object in one or more buffers. Clones share the buffers.
#[derive(Debug, Clone, Default)]
pub struct Buffers {
    parts: VecDeque<Bytes>,
    length: usize,
}

impl Buffers {
    pub fn push(&mut self, part: Bytes) {
        if !part.is_empty() {
            self.length += part.len();
            self.parts.push_back(part);
        }
    }

    pub fn len(&self) -> usize {
        self.length
    }

    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// The buffers in order; none is empty.
    pub(crate) fn parts(&self) -> impl Iterator<Item = &Bytes> {
        self.parts.iter()
    }

    /// Removes and returns the first `length` bytes, or all if there are fewer.
    pub fn split_to(&mut self, length: usize) -> Self {
        let mut taken = Self::default();
        while let Some(part) = self.parts.front_mut() {
            let missing = length - taken.length;
            if missing < part.len() {
                taken.push(part.split_to(missing));
                break;
            }
            taken.push(std::mem::take(part));
            self.parts.pop_front();
        }
        self.length -= taken.length;
        taken
    }

    /// Returns up to `length` bytes from position `start` on.
    pub fn slice(&self, start: usize, length: usize) -> Self {
        let mut taken = Self::default();
        let mut position = 0;
        for part in &self.parts {
            let from = start.saturating_sub(position).min(part.len());
            let to = (start + length).saturating_sub(position).min(part.len());
            taken.push(part.slice(from..to.max(from)));
            position += part.len();
            if position >= start + length {
                break;
            }
        }
        taken
    }

    /// Copies the first bytes; returns fewer if there are fewer.
    pub(crate) fn copy_first(&self, length: usize) -> BytesMut {
        let mut copy = BytesMut::with_capacity(length);
        for part in &self.parts {
            let missing = length - copy.len();
            copy.extend_from_slice(&part[..missing.min(part.len())]);
        }
        copy
    }

    /// Returns the bytes in one buffer; copies unless they are in one.
    pub fn to_bytes(&self) -> Bytes {
        match self.parts.len() {
            0 => Bytes::new(),
            1 => self.parts[0].clone(),
            _ => {
                let mut joined = Buffer::with_capacity(self.length);
                self.parts.iter().for_each(|part| joined.extend_from_slice(part));
                joined.freeze()
            }
        }
    }

    /// Copies the bytes into buffers of `BUFFER_BYTES`.
    pub fn copied(&self) -> Self {
        let mut copy = Self::default();
        let mut current = Buffer::with_capacity(self.length.min(BUFFER_BYTES));
        for part in &self.parts {
            let mut rest = &part[..];
            while !rest.is_empty() {
                let (fitting, remaining) = rest.split_at(rest.len().min(BUFFER_BYTES - current.filled()));
                current.extend_from_slice(fitting);
                rest = remaining;
                if current.filled() == BUFFER_BYTES {
                    let missing = self.length - copy.length - current.filled();
                    let next = Buffer::with_capacity(missing.min(BUFFER_BYTES));
                    copy.push(std::mem::replace(&mut current, next).freeze());
                }
            }
        }
        copy.push(current.freeze());
        copy
    }
}

impl FromIterator<Bytes> for Buffers {
    fn from_iter<I: IntoIterator<Item = Bytes>>(parts: I) -> Self {
        let mut buffers = Self::default();
        parts.into_iter().for_each(|part| buffers.push(part));
        buffers
    }
}

impl Extend<Bytes> for Buffers {
    fn extend<I: IntoIterator<Item = Bytes>>(&mut self, parts: I) {
        parts.into_iter().for_each(|part| self.push(part));
    }
}

impl IntoIterator for Buffers {
    type Item = Bytes;
    type IntoIter = std::collections::vec_deque::IntoIter<Bytes>;

    fn into_iter(self) -> Self::IntoIter {
        self.parts.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn parts_have_the_same_bytes_as_one_buffer(
            lengths in prop::collection::vec(0_usize..40, 0..8),
            start in 0_usize..200,
            length in 0_usize..200,
        ) {
            let whole: Vec<u8> = (0..=u8::MAX).cycle().take(lengths.iter().sum()).collect();
            let mut rest = Bytes::from(whole.clone());
            let mut buffers: Buffers = lengths.iter().map(|length| rest.split_to(*length)).collect();
            prop_assert_eq!(buffers.to_bytes(), &whole);
            prop_assert_eq!(buffers.copied().to_bytes(), &whole);
            let from = start.min(whole.len());
            let to = (start + length).min(whole.len());
            prop_assert_eq!(buffers.slice(start, length).to_bytes(), &whole[from..to]);
            prop_assert_eq!(buffers.copy_first(length), &whole[..length.min(whole.len())]);
            let first = buffers.split_to(start);
            prop_assert_eq!((first.len(), buffers.len()), (from, whole.len() - from));
            prop_assert_eq!(first.to_bytes(), &whole[..from]);
            prop_assert_eq!(buffers.to_bytes(), &whole[from..]);
        }
    }

    #[test]
    fn copies_have_exact_buffers() {
        let buffers: Buffers =
            [Bytes::from(vec![1; 3 * BUFFER_BYTES]), Bytes::from_static(b"x")].into_iter().collect();
        let lengths: Vec<usize> = buffers.copied().parts().map(Bytes::len).collect();
        assert_eq!(lengths, [BUFFER_BYTES, BUFFER_BYTES, BUFFER_BYTES, 1]);
    }
}
