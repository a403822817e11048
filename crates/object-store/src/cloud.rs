//! A store in a bucket of Google Cloud Storage or a container of Azure Blob Storage, through the crate `object_store`.
//!
//! | | Google | Azure |
//! |---|---|---|
//! | version of an object | its generation | its entity tag |
//! | CRC32C | user metadata, and verified by the service | user metadata |
//! | deletion | one request per key | batches of 256 |

mod connect;
mod errors;
mod http;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use carnax_core::offset::ByteRange;
use carnax_core::segment::JoinedChunks;
use futures::StreamExt;
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{Attribute, GetOptions, GetResult, PutMode, PutOptions, UpdateVersion};

use crate::error::ObjectStoreError;
use crate::key::{KeyPrefix, check_key};
use crate::payload::{CRC32C_METADATA, Payload};
use crate::remote::attempt::{Cause, FailedAttempt};
use crate::remote::reloadable::Reloadable;
use crate::remote::service::{ListRequest, Listed, Service};
use crate::remote::{RemoteStore, RequestLimits, body};
use crate::requests::RequestCounter;
use crate::store::{GetRange, ListedObject, ObjectHead};
use crate::url::Cloud;
use crate::version::Version;

use connect::Client;
pub(crate) use connect::azure_host;

/// Opens a store with the settings and credentials in `variables`, usually those of the environment. Sends no request.
pub(crate) fn open(
    cloud: Cloud,
    bucket: &str,
    prefix: &str,
    limits: RequestLimits,
    variables: &[(String, String)],
) -> Result<RemoteStore, ObjectStoreError> {
    let requests = Arc::<RequestCounter>::default();
    let client = connect::client(cloud, bucket, variables, &requests)?;
    let bucket = Bucket {
        cloud,
        name: bucket.to_owned(),
        prefix: KeyPrefix::new(prefix),
        client: Reloadable::new(client),
        variables: variables.to_vec(),
        requests: Arc::clone(&requests),
    };
    Ok(RemoteStore::new(Arc::new(bucket), limits, requests))
}

struct Bucket {
    cloud: Cloud,
    name: String,
    prefix: KeyPrefix,
    client: Reloadable<Arc<dyn Client>>,
    /// They contain secrets.
    variables: Vec<(String, String)>,
    requests: Arc<RequestCounter>,
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bucket").field("cloud", &self.cloud).field("name", &self.name).finish_non_exhaustive()
    }
}

impl Bucket {
    fn client(&self) -> Arc<dyn Client> {
        if self.client.take_reload() {
            match connect::client(self.cloud, &self.name, &self.variables, &self.requests) {
                Ok(client) => self.client.set(client),
                Err(error) => carnax_platform::log_repeated!(warn, %error, "failed to reload credentials"),
            }
        }
        self.client.get()
    }

    fn path(&self, key: &str) -> Result<Path, ObjectStoreError> {
        Path::parse(self.prefix.join(key)).map_err(|_| ObjectStoreError::invalid(key, "key is not a path"))
    }

    fn version(&self, tag: Option<&str>, generation: Option<&str>) -> Result<Version, FailedAttempt> {
        let version = match self.cloud {
            Cloud::Google => generation,
            Cloud::Azure => tag,
        };
        version.map(Version::new).ok_or_else(|| FailedAttempt::unavailable("response without version"))
    }

    async fn request(&self, key: &str, options: GetOptions) -> Result<(GetResult, Version), FailedAttempt> {
        let response = self.client().get_opts(&self.path(key)?, options).await?;
        let version = self.version(response.meta.e_tag.as_deref(), response.meta.version.as_deref())?;
        Ok((response, version))
    }

    async fn head_if_present(&self, key: &str) -> Result<Option<ObjectHead>, FailedAttempt> {
        match self.head(key).await {
            Err(FailedAttempt { cause: Cause::NotFound, .. }) => Ok(None),
            result => result.map(Some),
        }
    }
}

#[async_trait]
impl Service for Bucket {
    async fn put(
        &self,
        key: &str,
        payload: &Payload,
        expected: Option<&Version>,
    ) -> Result<Version, FailedAttempt> {
        let mode = expected.map_or(PutMode::Create, |version| {
            let version = Some(version.as_str().to_owned());
            PutMode::Update(UpdateVersion { e_tag: version.clone(), version })
        });
        let mut options = PutOptions::from(mode);
        options
            .attributes
            .insert(Attribute::Metadata(CRC32C_METADATA.into()), payload.crc32c().to_string().into());
        if self.cloud == Cloud::Google {
            options.extensions.insert(http::GoogleCrc32c(payload.crc32c()));
        }
        let content = JoinedChunks::unlimited(payload.chunks()).collect();
        let mut failed = match self.client().put_opts(&self.path(key)?, content, options).await {
            Ok(written) => return self.version(written.e_tag.as_deref(), written.version.as_deref()),
            Err(error) => FailedAttempt::from(error),
        };
        // Google allows one write per second to an object. The loser of a race need not wait for its turn to learn that it has lost.
        if self.cloud == Cloud::Google
            && failed.is_throttled()
            && !failed.maybe_applied
            && let Ok(head) = self.head_if_present(key).await
            && head.as_ref().map(|head| &head.version) != expected
        {
            failed.cause = Cause::ConditionFailed;
        }
        Err(failed)
    }

    async fn get(
        &self,
        key: &str,
        range: GetRange,
        buffer_bytes: usize,
    ) -> Result<(Vec<Bytes>, Version), FailedAttempt> {
        let options = GetOptions { range: body::positions(range).map(Into::into), ..GetOptions::default() };
        let (response, version) = self.request(key, options).await?;
        let received =
            ByteRange { start: response.range.start, length: response.range.end - response.range.start };
        body::check_range(key, range, received, response.meta.size)?;
        Ok((body::collect(response.into_stream(), received.length, buffer_bytes).await?, version))
    }

    async fn head(&self, key: &str) -> Result<ObjectHead, FailedAttempt> {
        let (response, version) =
            self.request(key, GetOptions { head: true, ..GetOptions::default() }).await?;
        let crc32c = response.attributes.get(&Attribute::Metadata(CRC32C_METADATA.into()));
        Ok(ObjectHead {
            size: response.meta.size,
            version,
            crc32c: crc32c.and_then(|text| text.parse().ok()),
        })
    }

    async fn list(&self, request: ListRequest<'_>) -> Result<Listed, FailedAttempt> {
        let ListRequest { prefix, start_after, token, limit } = request;
        let options = PaginatedListOptions {
            offset: (!start_after.is_empty()).then(|| self.prefix.join(start_after)),
            max_keys: Some(limit),
            page_token: token.map(str::to_owned),
            ..PaginatedListOptions::default()
        };
        let page = self.client().list_paginated(Some(&self.prefix.join(prefix)), options).await?;
        let mut objects = Vec::new();
        // The library omits the blob whose name is the prefix itself.
        if self.cloud == Cloud::Azure && token.is_none() && prefix > start_after && check_key(prefix).is_ok()
        {
            let head = self.head_if_present(prefix).await?;
            objects.extend(head.map(|head| ListedObject { key: prefix.to_owned(), size: head.size }));
        }
        objects.extend(page.result.objects.iter().filter_map(|object| {
            // Azure's emulator ignores the offset.
            let key = self.prefix.strip(object.location.as_ref()).filter(|key| *key > start_after)?;
            Some(ListedObject { key: key.to_owned(), size: object.size })
        }));
        let more = page.page_token.is_some() || objects.len() > limit;
        objects.truncate(limit);
        Ok(Listed { objects, more, next: page.page_token })
    }

    async fn harmful_rules(&self) -> Result<Option<Vec<String>>, FailedAttempt> {
        Ok(match self.cloud {
            Cloud::Google => None,
            // Only Azure's management API has the rules, and no header shows them.
            Cloud::Azure => Some(Vec::new()),
        })
    }

    fn review(&self, failed: &mut FailedAttempt) {
        self.client.note(failed);
    }

    fn delete_keys_max(&self) -> usize {
        match self.cloud {
            // Each key is a request, and only ten of a batch run at a time.
            Cloud::Google => 50,
            Cloud::Azure => 256,
        }
    }

    async fn delete<'k>(&self, keys: &[&'k str]) -> Result<Vec<(&'k str, FailedAttempt)>, FailedAttempt> {
        let paths: Vec<Path> = keys.iter().map(|key| self.path(key)).collect::<Result<_, _>>()?;
        let mut results: Vec<_> =
            self.client().delete_stream(futures::stream::iter(paths).map(Ok).boxed()).collect().await;
        if results.len() != keys.len() {
            let error = results.pop().and_then(Result::err);
            return Err(error.map_or_else(
                || FailedAttempt::unavailable("response without a result for each key"),
                Into::into,
            ));
        }
        let failures = keys
            .iter()
            .zip(results)
            .filter_map(|(key, result)| Some((*key, FailedAttempt::from(result.err()?))));
        Ok(failures.filter(|(_, failed)| !matches!(failed.cause, Cause::NotFound)).collect())
    }
}
