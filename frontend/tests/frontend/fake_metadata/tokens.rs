//! Tokens as earlier releases created them.

use carnax_core::access::{Grant, Token};
use carnax_core::quota::Quotas;
use carnax_metadata_state::Command;
use carnax_rpc::CreateToken;

use super::FakeMetadata;

impl FakeMetadata {
    pub fn create_token_without_scram(&self, token: &Token) {
        let request = CreateToken {
            id: token.id().clone(),
            hash: token.hash(),
            description: String::new(),
            grants: vec![Grant::admin()],
            expires: None,
            quotas: Quotas::default(),
            only_without_admin: false,
            keys: None,
        };
        self.inner.apply(Command::CreateToken(request)).unwrap();
    }
}
