//! The salted digests by which an erasure finds keys, so that the metadata nodes never see one. They are a stored format.

use sha2::{Digest, Sha256};

/// What the digested bytes are. Equal bytes of different forms are different keys.
#[derive(Clone, Copy)]
enum Form {
    Bytes = 0,
    /// A header of the record names their schema.
    WithSchemaHeader = 1,
    /// The value of a key, as JSON in its normal form.
    Json = 2,
}

#[derive(Debug, Clone, Copy)]
pub struct Salt(pub u128);

impl Salt {
    /// For exactly these bytes.
    pub fn of_stored(self, key: &[u8], has_schema_header: bool) -> u128 {
        self.digest(if has_schema_header { Form::WithSchemaHeader } else { Form::Bytes }, key)
    }

    /// For all keys with a value, which is in its normal form.
    pub fn of_json(self, json: &str) -> u128 {
        self.digest(Form::Json, json.as_bytes())
    }

    fn digest(self, form: Form, bytes: &[u8]) -> u128 {
        let hash = Sha256::new()
            .chain_update(self.0.to_be_bytes())
            .chain_update([form as u8])
            .chain_update(bytes)
            .finalize();
        u128::from_be_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes"))
    }
}
