//! Expands compressed request bodies (`Content-Encoding`).

use std::io::{self, BufRead, Read};
use std::sync::Arc;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::memory::reserve;
use carnax_frontend_base::cpu_bound::{INLINE_BYTES_MAX, run_blocking};
use flate2::bufread::MultiGzDecoder;
use http::HeaderMap;
use http::header::CONTENT_ENCODING;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::body_buffer::too_large;
use super::parameters;

/// The supported codings, as in an `Accept-Encoding` header.
pub(crate) const ACCEPTED: &str = "gzip, zstd";
/// Memory is reserved in steps of this size, because the expanded size is not known in advance.
const STEP_BYTES: u32 = 64 * 1024;

/// The compression of a request body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ContentCoding {
    Gzip,
    Zstd,
}

impl ContentCoding {
    /// The coding of a body; `None` if it is not compressed.
    ///
    /// # Errors
    /// `unsupported_media_type` for other codings, and for several ones.
    pub(crate) fn of(headers: &HeaderMap) -> Result<Option<Self>, Problem> {
        let values = headers.get_all(CONTENT_ENCODING).iter();
        let names = values.flat_map(|value| value.to_str().unwrap_or("?").split(','));
        let names = names.map(|name| name.trim().to_ascii_lowercase());
        let names: Vec<_> = names.filter(|name| !name.is_empty() && name != "identity").collect();
        match names.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            [] => Ok(None),
            ["gzip" | "x-gzip"] => Ok(Some(Self::Gzip)),
            ["zstd"] => Ok(Some(Self::Zstd)),
            _ => {
                let actual = parameters::quoted(&names.join(", "));
                let detail = format!("unsupported content encoding {actual}: expected one of {ACCEPTED}");
                Err(Problem::new(ErrorCode::UnsupportedMediaType, detail))
            }
        }
    }

    /// Expands a body to at most `bytes_max` bytes and reserves `copies` times its size in `memory`.
    ///
    /// # Errors
    /// `malformed`, `too_large`, and `too_many_requests` if the memory is exhausted.
    pub(crate) fn expand(
        self,
        body: &Bytes,
        bytes_max: u64,
        memory: &Arc<Semaphore>,
        copies: u32,
    ) -> Result<(Bytes, OwnedSemaphorePermit), Problem> {
        let name = match self {
            Self::Gzip => "gzip",
            Self::Zstd => "zstd",
        };
        let malformed = |error: io::Error| {
            Problem::new(ErrorCode::Malformed, format!("invalid {name} request body: {error}"))
        };
        let mut reader = self.reader(body).map_err(malformed)?;
        let mut permit = reserve(memory, 0)?;
        let mut expanded = Vec::new();
        let mut expand_to = |length: usize| {
            while expanded.len() < length {
                permit.merge(reserve(memory, STEP_BYTES.saturating_mul(copies) as usize)?);
                let mut step = reader.by_ref().take(STEP_BYTES.into());
                let read = step.read_to_end(&mut expanded).map_err(malformed)?;
                if expanded.len() as u64 > bytes_max {
                    return Err(too_large(bytes_max));
                }
                if read < STEP_BYTES as usize {
                    return Ok(true);
                }
            }
            Ok(false)
        };
        if !expand_to(INLINE_BYTES_MAX)? {
            run_blocking(|| expand_to(usize::MAX))?;
        }
        expanded.shrink_to_fit();
        drop(permit.split(permit.num_permits().saturating_sub(expanded.len() * copies as usize)));
        Ok((expanded.into(), permit))
    }

    fn reader(self, body: &[u8]) -> io::Result<Box<dyn Read + '_>> {
        Ok(match self {
            Self::Gzip => Box::new(MultiGzDecoder::new(body)),
            Self::Zstd => Box::new(zstd_reader(body)?),
        })
    }
}

/// The decoder allocates the window size that the frame declares. A window larger than a body is never useful.
fn zstd_reader<'a>(body: impl BufRead + 'a) -> io::Result<impl Read + 'a> {
    let mut reader = zstd::stream::read::Decoder::with_buffer(body)?;
    reader.window_log_max(limits::REQUEST_BODY_BYTES_MAX.ilog2())?;
    Ok(reader)
}
