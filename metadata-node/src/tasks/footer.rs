//! Reads the footer of a segment in the bucket.

use carnax_core::offset::ByteRange;
use carnax_core::segment::{Footer, SegmentError};
use carnax_object_store::{GetRange, ListedObject, ObjectStore, ObjectStoreError};

/// The number of bytes that are read from the end of an object to find its footer.
const FOOTER_READ_BYTES: u64 = 64 * 1024;

/// Returns the footer of an object, or the reason why the object is not valid.
pub(crate) async fn read_footer(
    store: &dyn ObjectStore,
    object: &ListedObject,
) -> Result<Result<Footer, String>, ObjectStoreError> {
    let size = object.size;
    let mut length = FOOTER_READ_BYTES.min(size);
    loop {
        if length == 0 {
            return Ok(Err("empty object".to_owned()));
        }
        let range = ByteRange { start: size - length, length };
        let end = match store.get(&object.key, GetRange::Bytes(range)).await {
            Ok((end, _)) => end,
            Err(ObjectStoreError::NotFound { .. }) => return Ok(Err("object was deleted".to_owned())),
            Err(error) => return Err(error),
        };
        match Footer::parse(&end, size) {
            Ok(footer) => return Ok(Ok(footer)),
            Err(SegmentError::TailTooShort { needed }) if needed > length && needed <= size => {
                length = needed;
            }
            Err(error) => return Ok(Err(error.to_string())),
        }
    }
}
