//! What a client presents from an identity provider, before it is verified.

use std::fmt;
use std::sync::Arc;

use carnax_platform::network::Connection;
use rustls::pki_types::CertificateDer;
use sha2::{Digest, Sha256};

pub struct Evidence {
    pub(super) hash: [u8; 32],
    pub(super) kind: Kind,
}

pub(super) enum Kind {
    Jwt(String),
    /// Not empty. The client has the key of the first.
    Certificates(Vec<CertificateDer<'static>>),
}

impl Evidence {
    pub fn of_jwt(text: &str) -> Arc<Self> {
        // Certificates are public, so no text may have the hash of one.
        let hash = Sha256::new_with_prefix("jwt").chain_update(text).finalize().into();
        Arc::new(Self { hash, kind: Kind::Jwt(text.to_owned()) })
    }

    /// The client certificate of a connection, if it has one.
    pub fn of_connection(connection: &Connection) -> Option<Arc<Self>> {
        let chain = Some(connection.unverified_chain()).filter(|chain| !chain.is_empty())?;
        let hashes = chain.iter().map(Sha256::digest);
        let hash =
            hashes.fold(Sha256::new_with_prefix("certificates"), Sha256::chain_update).finalize().into();
        Some(Arc::new(Self { hash, kind: Kind::Certificates(chain.to_vec()) }))
    }
}

impl fmt::Debug for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Evidence").finish_non_exhaustive()
    }
}
