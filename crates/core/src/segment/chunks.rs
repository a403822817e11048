//! Joins the small chunks of an object. Thousands of them would take more memory and more writes.

use bytes::Bytes;

/// Smaller chunks are copied into shared ones.
pub const CHUNK_BYTES_MIN: usize = 16 * 1024;
/// The allocator reuses buffers of this size. It gets large ones from the system, which has to map and clear each page.
const JOINED_BYTES_MAX: usize = 256 * 1024;

/// Yields the bytes of some chunks, with adjacent small ones joined. Each copy is made only when it is requested.
#[derive(Debug)]
pub struct JoinedChunks<C> {
    chunks: C,
    next: usize,
    bytes_max: usize,
}

impl<C: AsRef<[Bytes]>> JoinedChunks<C> {
    /// Joins into buffers that the allocator reuses.
    pub fn new(chunks: C) -> Self {
        Self { chunks, next: 0, bytes_max: JOINED_BYTES_MAX }
    }

    /// Joins into as few buffers as possible, so that those of a large object return to the system when they are dropped.
    pub fn unlimited(chunks: C) -> Self {
        Self { chunks, next: 0, bytes_max: usize::MAX }
    }
}

impl<C: AsRef<[Bytes]>> Iterator for JoinedChunks<C> {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let rest = &self.chunks.as_ref()[self.next..];
        let first = rest.first()?;

        let mut bytes = 0;
        let joined = rest.iter().take_while(|chunk| {
            bytes += chunk.len();
            chunk.len() < CHUNK_BYTES_MIN && bytes <= self.bytes_max
        });
        let count = joined.count().max(1);

        self.next += count;
        Some(if count == 1 { first.clone() } else { rest[..count].concat().into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_chunks_are_joined_up_to_a_limit() {
        const KIB: usize = 1024;
        let lengths = [vec![KIB; 300], vec![16 * KIB, 0, 1, 500 * KIB, 1]].concat();
        let numbered = lengths.into_iter().zip((0..=u8::MAX).cycle());
        let chunks: Vec<Bytes> = numbered.map(|(length, byte)| vec![byte; length].into()).collect();

        for (joined, expected) in [
            (JoinedChunks::new(&chunks), vec![256 * KIB, 44 * KIB, 16 * KIB, 1, 500 * KIB, 1]),
            (JoinedChunks::unlimited(&chunks), vec![300 * KIB, 16 * KIB, 1, 500 * KIB, 1]),
        ] {
            let joined: Vec<Bytes> = joined.collect();
            assert_eq!(joined.iter().map(Bytes::len).collect::<Vec<_>>(), expected);
            assert_eq!(joined.concat(), chunks.concat());
        }
    }
}
