//! The region, endpoint and credentials of the environment.

use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_credential_types::Credentials;
use aws_sdk_s3::config::SharedHttpClient;

use crate::error::ObjectStoreError;

/// Other servers than Amazon S3 usually accept this region in signatures.
pub(super) const REGION_DEFAULT: &str = "us-east-1";

/// The values that replace single ones of the environment.
#[derive(Debug, Clone, Default)]
pub(crate) struct Overrides {
    endpoint: Option<String>,
    pub(super) region: Option<Region>,
    pub(super) credentials: Option<Credentials>,
}

impl Overrides {
    pub(crate) fn of(variables: &[(String, String)]) -> Result<Self, ObjectStoreError> {
        let get = |name: &str| variables.iter().find(|(it, _)| it == name).map(|(_, value)| value.clone());
        let credentials = match (get("AWS_ACCESS_KEY_ID"), get("AWS_SECRET_ACCESS_KEY")) {
            (Some(id), Some(secret)) => {
                Some(Credentials::new(id, secret, get("AWS_SESSION_TOKEN"), None, "prefixed"))
            }
            (None, None) => None,
            _ => {
                let detail = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY need the same prefix".to_owned();
                return Err(ObjectStoreError::Misconfigured { detail, source: None });
            }
        };
        let endpoint = get("AWS_ENDPOINT_URL_S3").or_else(|| get("AWS_ENDPOINT_URL"));
        let region = get("AWS_REGION").or_else(|| get("AWS_DEFAULT_REGION")).map(Region::new);
        Ok(Self { endpoint, region, credentials })
    }
}

pub(super) async fn environment(http: SharedHttpClient, overrides: Overrides) -> SdkConfig {
    let mut loader = aws_config::defaults(BehaviorVersion::latest()).http_client(http);
    if let Some(endpoint) = overrides.endpoint {
        loader = loader.endpoint_url(endpoint);
    }
    if let Some(region) = overrides.region {
        loader = loader.region(region);
    }
    if let Some(credentials) = overrides.credentials {
        loader = loader.credentials_provider(credentials);
    }
    let found = loader.load().await;
    match found.region() {
        Some(_) => found,
        None => found.into_builder().region(Region::from_static(REGION_DEFAULT)).build(),
    }
}
