//! Opens the store of a URL.

use std::sync::Arc;

use crate::cloud;
use crate::error::ObjectStoreError;
use crate::folder::FolderStore;
use crate::memory::MemoryStore;
use crate::remote::RequestLimits;
use crate::s3::{Overrides, S3Settings, S3Store};
use crate::store::ObjectStore;
use crate::url::{Cloud, ObjectStoreUrl};

/// Settings that are not part of the URL.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObjectStoreSettings {
    /// Whether S3 requests contain the bucket in the path instead of the host name, as most servers other than Amazon
    /// S3 require.
    pub s3_path_style: bool,
    /// Whether slow requests to S3 and the other clouds are sent twice; see [`S3Settings::hedging`].
    pub s3_hedging: bool,
}

/// Opens the store of a URL. Does not check whether a bucket exists and is accessible; the first request fails if not.
///
/// # Errors
/// [`ObjectStoreError::Misconfigured`] with the reason.
pub async fn open(
    url: &ObjectStoreUrl,
    settings: &ObjectStoreSettings,
) -> Result<Arc<dyn ObjectStore>, ObjectStoreError> {
    open_with(url, settings, Vec::new()).await
}

/// As [`open`], for a second store of a process. Environment variables with the `prefix` replace those without it. For S3,
/// these are `AWS_ENDPOINT_URL`, `AWS_REGION`, `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN`.
///
/// # Errors
/// As [`open`].
pub async fn open_prefixed(
    url: &ObjectStoreUrl,
    settings: &ObjectStoreSettings,
    prefix: &str,
) -> Result<Arc<dyn ObjectStore>, ObjectStoreError> {
    let set = variables().into_iter().filter(|(_, value)| !value.is_empty());
    let own = set.filter_map(|(name, value)| Some((name.strip_prefix(prefix)?.to_owned(), value)));
    open_with(url, settings, own.collect()).await
}

async fn open_with(
    url: &ObjectStoreUrl,
    settings: &ObjectStoreSettings,
    own: Vec<(String, String)>,
) -> Result<Arc<dyn ObjectStore>, ObjectStoreError> {
    match url {
        ObjectStoreUrl::S3 { bucket, prefix } => {
            let settings = S3Settings {
                path_style: settings.s3_path_style,
                hedging: settings.s3_hedging,
                overrides: Overrides::of(&own)?,
                ..S3Settings::default()
            };
            Ok(Arc::new(S3Store::open(bucket, prefix, settings).await))
        }
        ObjectStoreUrl::Cloud { cloud, bucket, prefix } => {
            let limits = RequestLimits { hedging: settings.s3_hedging, ..RequestLimits::DEFAULT };
            // A key of one account must not be combined with the name of another.
            let family = if *cloud == Cloud::Azure { "AZURE_" } else { "GOOGLE_" };
            let variables =
                if own.iter().any(|(name, _)| name.starts_with(family)) { own } else { variables() };
            Ok(Arc::new(cloud::open(*cloud, bucket, prefix, limits, &variables)?))
        }
        ObjectStoreUrl::Folder(path) => Ok(Arc::new(FolderStore::open(path).await?)),
        ObjectStoreUrl::Memory { name } => Ok(MemoryStore::named(name)),
    }
}

/// The URL under which query engines find the objects of a store, without a trailing slash.
pub fn location(url: &ObjectStoreUrl) -> String {
    location_with(url, &variables())
}

fn location_with(url: &ObjectStoreUrl, variables: &[(String, String)]) -> String {
    let location = match url {
        ObjectStoreUrl::Cloud { cloud: Cloud::Azure, bucket, prefix } => match cloud::azure_host(variables) {
            Some(host) => format!("abfss://{bucket}@{host}/{prefix}"),
            None => format!("abfs://{bucket}/{prefix}"),
        },
        // Readers of Iceberg tables do not decode percent signs.
        ObjectStoreUrl::Folder(path) => format!("file://{}", path.display()),
        _ => url.to_string(),
    };
    location.strip_suffix('/').unwrap_or(&location).to_owned()
}

fn variables() -> Vec<(String, String)> {
    let all = std::env::vars_os();
    all.filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_have_the_form_that_query_engines_read() {
        for (url, azure, expected) in [
            ("s3://logs/a/b/", "", "s3://logs/a/b"),
            ("gs://logs", "", "gs://logs"),
            ("file:///my%20data/", "", "file:///my data"),
            ("az://logs/a", "AccountName=acme", "abfss://logs@acme.dfs.core.windows.net/a"),
            ("az://logs", "AccountName=acme;EndpointSuffix=example.cn", "abfss://logs@acme.dfs.example.cn"),
            ("az://logs", "UseDevelopmentStorage=true", "abfs://logs"),
        ] {
            let variables = [("AZURE_STORAGE_CONNECTION_STRING".to_owned(), azure.to_owned())];
            assert_eq!(location_with(&url.parse().unwrap(), &variables), expected);
        }
    }
}
