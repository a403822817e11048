//! The failures to read a snapshot.

use std::io;

/// The contradictions that the checksums of single frames cannot show, although they are damage.
pub(super) const FRAMES_MISSING: &str = "frames are missing or reordered";
pub(super) const TRAILING_BYTES: &str = "trailing bytes";
pub(super) const FRAME_TOO_LONG: &str = "a frame is too long";

/// Why a snapshot cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The source failed or ended too early.
    #[error("failed to read snapshot")]
    Io(#[from] io::Error),
    /// The magic is missing.
    #[error("not a snapshot of a metadata node")]
    NotASnapshot,
    /// Written by a newer build.
    #[error("unknown version {version} of snapshot")]
    UnknownVersion {
        /// The version in the header.
        version: u32,
    },
    /// Longer than the limit.
    #[error("snapshot too large: limit {limit} bytes")]
    TooLarge { limit: u64 },
    /// The content of a frame does not match its checksum.
    #[error("checksum mismatch in frame {frame} of snapshot")]
    Checksum {
        /// Number of the frame, from 0.
        frame: u64,
    },
    /// The checksum of a frame is correct, but its content cannot be decoded.
    #[error("frame {frame} of snapshot cannot be decoded")]
    Content {
        /// Number of the frame, from 0.
        frame: u64,
        /// The error of the decoder.
        #[source]
        source: carnax_msgpack::Error,
    },
    /// The frames are inconsistent.
    #[error("inconsistent snapshot in frame {frame}: {what}{}", named(.part.as_deref()))]
    Contradiction {
        /// Number of the frame, from 0.
        frame: u64,
        /// Description of the problem.
        what: &'static str,
        /// The name of the rows, if a restore can drop them.
        part: Option<String>,
    },
}

impl ReadError {
    /// Whether the bytes may differ from those that were written. Otherwise their checksums are correct, so the writer had an
    /// inconsistent state or a newer format, and another copy is no better.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Io(_)
            | Self::NotASnapshot
            | Self::UnknownVersion { .. }
            | Self::TooLarge { .. }
            | Self::Checksum { .. } => true,
            Self::Content { .. } => false,
            Self::Contradiction { what, .. } => {
                [FRAMES_MISSING, TRAILING_BYTES, FRAME_TOO_LONG].contains(what)
            }
        }
    }
}

fn named(part: Option<&str>) -> String {
    part.map(|part| format!(" ({part})")).unwrap_or_default()
}
