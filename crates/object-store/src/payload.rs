//! The content of an object to write.

use std::sync::Arc;

use bytes::Bytes;
use carnax_core::checksum;
use carnax_core::segment::JoinedChunks;

/// The name of the user metadata with the CRC32C of an object, in decimal, where the store does not keep that checksum itself.
pub(crate) const CRC32C_METADATA: &str = "crc32c";

/// The content of an object in chunks, with its length and checksum. Cheap to clone, so that retries send the same
/// chunks.
///
/// The checksum is computed only once, here or by the producer of the bytes, and sent to the store, which rejects
/// corrupted content.
#[derive(Clone, PartialEq, Eq)]
pub struct Payload {
    chunks: Arc<[Bytes]>,
    length: u64,
    crc32c: u32,
}

impl Payload {
    /// Creates a payload and computes its checksum.
    pub fn new(chunks: Vec<Bytes>) -> Self {
        let crc32c = chunks.iter().fold(0, |crc, chunk| checksum::append_crc32c(crc, chunk));
        Self::with_checksum(chunks, crc32c)
    }

    /// Creates a payload with a known CRC32C. Only S3 and Google Cloud Storage reject a wrong checksum.
    pub fn with_checksum(chunks: Vec<Bytes>, crc32c: u32) -> Self {
        let length = chunks.iter().map(|chunk| chunk.len() as u64).sum();
        Self { chunks: chunks.into(), length, crc32c }
    }

    pub fn chunks(&self) -> &[Bytes] {
        &self.chunks
    }

    /// The content in chunks that are worth a write. Small ones are joined while the content is sent.
    pub(crate) fn joined_chunks(&self) -> JoinedChunks<Arc<[Bytes]>> {
        JoinedChunks::new(Arc::clone(&self.chunks))
    }

    /// Total length of all chunks.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// CRC32C of all chunks.
    pub fn crc32c(&self) -> u32 {
        self.crc32c
    }

    /// Returns the content as one buffer; copies unless there is only one chunk.
    pub fn to_bytes(&self) -> Bytes {
        match &*self.chunks {
            [only] => only.clone(),
            chunks => chunks.concat().into(),
        }
    }
}

impl From<Bytes> for Payload {
    fn from(bytes: Bytes) -> Self {
        Self::new(vec![bytes])
    }
}

impl std::fmt::Debug for Payload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Payload")
            .field("chunks", &self.chunks.len())
            .field("length", &self.length)
            .field("crc32c", &self.crc32c)
            .finish()
    }
}
