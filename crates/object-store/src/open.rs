//! Opens the store of a URL.

use std::sync::Arc;

use crate::cloud;
use crate::error::ObjectStoreError;
use crate::folder::FolderStore;
use crate::memory::MemoryStore;
use crate::remote::RequestLimits;
use crate::s3::{S3Settings, S3Store};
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
    match url {
        ObjectStoreUrl::S3 { bucket, prefix } => {
            let settings = S3Settings {
                path_style: settings.s3_path_style,
                hedging: settings.s3_hedging,
                ..S3Settings::default()
            };
            Ok(Arc::new(S3Store::open(bucket, prefix, settings).await))
        }
        ObjectStoreUrl::Cloud { cloud, bucket, prefix } => {
            let limits = RequestLimits { hedging: settings.s3_hedging, ..RequestLimits::DEFAULT };
            Ok(Arc::new(cloud::open(*cloud, bucket, prefix, limits, &variables())?))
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
