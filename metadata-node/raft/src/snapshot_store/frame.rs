//! Encodes and decodes snapshot files. The parent module documents the format.

use std::io::{self, Read, Write};

use carnax_core::checksum;
use carnax_metadata_state::State;
use carnax_metadata_state::snapshot::{self, Tolerance};

use crate::format;
use crate::read_back::{UnreadableSnapshot, read_state};
use crate::types::{SnapshotMeta, invalid_data};

const MAGIC: [u8; 8] = *b"CNXSNAP1";
const META_BYTES_MAX: u32 = 1024 * 1024;

pub(super) fn write(mut to: impl Write, meta: &SnapshotMeta, state: &State) -> io::Result<()> {
    let meta = rmp_serde::to_vec_named(&format::SnapshotMeta::from(meta.clone())).map_err(invalid_data)?;
    to.write_all(&MAGIC)?;
    to.write_all(&u32::try_from(meta.len()).map_err(invalid_data)?.to_le_bytes())?;
    to.write_all(&checksum::crc32c(&meta).to_le_bytes())?;
    to.write_all(&meta)?;
    snapshot::write(state, &mut to)?;
    to.flush()
}

/// Reads and validates a snapshot.
pub(super) fn read(mut from: impl Read) -> Result<(SnapshotMeta, State), UnreadableSnapshot> {
    let meta = read_meta(&mut from)?;
    let (state, _) = read_state(&mut from, Tolerance::Informative)?;
    Ok((meta, state))
}

fn read_meta(mut from: impl Read) -> io::Result<SnapshotMeta> {
    if read_bytes(&mut from)? != MAGIC {
        return Err(invalid_data("not a snapshot, or a snapshot of a newer version"));
    }
    let length = u32::from_le_bytes(read_bytes(&mut from)?);
    let crc = u32::from_le_bytes(read_bytes(&mut from)?);
    if length > META_BYTES_MAX {
        return Err(invalid_data(format!(
            "snapshot metadata too large: {length} bytes, limit {META_BYTES_MAX}"
        )));
    }
    let mut meta = Vec::new();
    (&mut from).take(length.into()).read_to_end(&mut meta)?;
    if checksum::crc32c(&meta) != crc {
        return Err(invalid_data("damaged snapshot: checksum mismatch in its metadata"));
    }
    let meta: format::SnapshotMeta = carnax_msgpack::decode(&meta).map_err(invalid_data)?;
    Ok(meta.into())
}

fn read_bytes<const N: usize>(from: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}
