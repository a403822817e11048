//! Names a bucket together with its endpoint. One URL can name different buckets at two endpoints.

use crate::error::ObjectStoreError;
use crate::store::{DelegatedRead, ObjectStore};

const ANY_KEY: &str = "key";

/// Returns the [`location`](crate::location) of a store, and the URL to which its requests go if it is in S3. Sends no request.
///
/// The endpoint can come from variables, a profile or the region. A signed read has the one that the client really uses.
///
/// # Errors
/// `Denied` or `Unavailable` if the store has no credentials.
pub async fn address(store: &dyn ObjectStore, location: &str) -> Result<String, ObjectStoreError> {
    let read = DelegatedRead { key: ANY_KEY.to_owned(), is_head: true, headers: Vec::new() };
    let Some(signed) = store.sign_read(&read).await? else { return Ok(location.to_owned()) };

    let object = signed.url.split('?').next().unwrap_or_default();
    Ok(format!("{location} at {}", object.strip_suffix(ANY_KEY).unwrap_or(object)))
}
