//! What differs between object storage services: their single requests.

use std::fmt;

use async_trait::async_trait;
use bytes::Bytes;

use super::attempt::FailedAttempt;
use crate::payload::Payload;
use crate::store::{DelegatedRead, GetRange, ListedObject, ObjectHead, SignedRead};
use crate::version::Version;

/// Each call is one attempt, without retries. Keys are valid, and do not contain the prefix of the store.
#[async_trait]
pub(crate) trait Service: fmt::Debug + Send + Sync {
    /// Writes an object if it has the version `expected`, or if it does not exist and `expected` is `None`.
    async fn put(
        &self,
        key: &str,
        payload: &Payload,
        expected: Option<&Version>,
    ) -> Result<Version, FailedAttempt>;

    /// Reads into buffers of `buffer_bytes`. An empty object has none.
    async fn get(
        &self,
        key: &str,
        range: GetRange,
        buffer_bytes: usize,
    ) -> Result<(Vec<Bytes>, Version), FailedAttempt>;

    async fn head(&self, key: &str) -> Result<ObjectHead, FailedAttempt>;

    async fn list(&self, request: ListRequest<'_>) -> Result<Listed, FailedAttempt>;

    async fn sign_read(&self, _read: &DelegatedRead) -> Result<Option<SignedRead>, FailedAttempt> {
        Ok(None)
    }

    /// Describes each lifecycle rule that deletes or archives current objects; `None` if only the headers of objects show them.
    async fn harmful_rules(&self) -> Result<Option<Vec<String>>, FailedAttempt>;

    /// Sees each failed attempt, to reload its credentials or to name the cause more exactly.
    fn review(&self, failed: &mut FailedAttempt);

    /// The maximum number of keys for [`delete`](Self::delete).
    fn delete_keys_max(&self) -> usize;

    /// Returns the keys that were not deleted, each with its failure. Missing objects count as deleted.
    async fn delete<'k>(&self, keys: &[&'k str]) -> Result<Vec<(&'k str, FailedAttempt)>, FailedAttempt>;
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ListRequest<'a> {
    pub(crate) prefix: &'a str,
    pub(crate) start_after: &'a str,
    /// Continues an earlier request.
    pub(crate) token: Option<&'a str>,
    pub(crate) limit: usize,
}

#[derive(Debug)]
pub(crate) struct Listed {
    /// Can be empty although more keys follow.
    pub(crate) objects: Vec<ListedObject>,
    pub(crate) more: bool,
    /// The token with which the server continues.
    pub(crate) next: Option<String>,
}
