//! Creates the S3 client.

use std::sync::Arc;
use std::time::Duration;

use aws_config::retry::RetryConfig;
use aws_config::timeout::TimeoutConfig;
use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_credential_types::Credentials;
use aws_credential_types::provider::SharedCredentialsProvider;
use aws_sdk_s3::Client;
use aws_sdk_s3::config::StalledStreamProtectionConfig;
use aws_sdk_s3::config::{RequestChecksumCalculation, ResponseChecksumValidation, SharedHttpClient};
use aws_smithy_runtime_api::client::http::{HttpClient, SharedHttpConnector, http_client_fn};
use carnax_platform::outbound::{self, CONNECT_TIME_MAX};

use super::credentials::ReloadingCache;
use super::environment::{Overrides, REGION_DEFAULT, environment};
use crate::remote::count::CountingConnector;
use crate::remote::{IDLE_CONNECTIONS_MAX, RequestLimits};
use crate::requests::RequestCounter;

/// Connection and retry settings of an [`S3Store`](super::S3Store).
#[derive(Debug, Clone)]
pub struct S3Settings {
    /// Whether requests contain the bucket in the path instead of the host name.
    pub path_style: bool,
    /// Maximum number of attempts per request.
    pub tries_max: u32,
    /// Timeout of one attempt, plus one second per MiB of data.
    pub try_time: Duration,
    /// Whether slow reads and creations of objects are sent twice, to reduce the latency of the slowest ones.
    pub hedging: bool,
    /// Endpoint and credentials that replace those of the environment.
    pub(crate) fixed: Option<(String, Credentials)>,
    pub(crate) overrides: Overrides,
}

impl Default for S3Settings {
    fn default() -> Self {
        let RequestLimits { tries_max, try_time, hedging } = RequestLimits::DEFAULT;
        Self { path_style: false, tries_max, try_time, hedging, fixed: None, overrides: Overrides::default() }
    }
}

impl S3Settings {
    /// Settings with a fixed endpoint URL and credentials, for tests and tools; path style.
    pub fn fixed(endpoint: &str, access_key_id: &str, secret_access_key: &str) -> Self {
        let credentials = Credentials::builder()
            .access_key_id(access_key_id)
            .secret_access_key(secret_access_key)
            .provider_name("fixed")
            .build();
        Self { path_style: true, fixed: Some((endpoint.to_owned(), credentials)), ..Self::default() }
    }
}

/// A client, and what its errors do not show.
pub(super) struct Connection {
    pub(super) client: Client,
    /// `None` if the credentials are not those of the environment.
    pub(super) credentials: Option<ReloadingCache>,
    pub(super) may_need_path_style: bool,
}

pub(super) async fn connect(settings: &S3Settings, counter: &Arc<RequestCounter>) -> Connection {
    let http = outbound::client(IDLE_CONNECTIONS_MAX);
    let (inner, counter) = (http.clone(), Arc::clone(counter));
    let counted = http_client_fn(move |settings, components| {
        let inner = inner.http_connector(settings, components);
        SharedHttpConnector::new(CountingConnector { inner, counter: Arc::clone(&counter) })
    });
    let shared = match &settings.fixed {
        Some((endpoint, credentials)) => fixed(http.clone(), endpoint, credentials.clone()),
        None => environment(http.clone(), settings.overrides.clone()).await,
    };

    let mut builder = aws_sdk_s3::config::Builder::from(&shared);
    let is_fixed = settings.fixed.is_some() || settings.overrides.credentials.is_some();
    let credentials = (!is_fixed).then(|| ReloadingCache::new(http, settings.overrides.clone(), &shared));
    if let Some(cache) = &credentials {
        builder.set_identity_cache(cache.clone());
    }

    let config = builder
        .http_client(counted)
        .force_path_style(settings.path_style)
        .retry_config(RetryConfig::disabled())
        .timeout_config(TimeoutConfig::builder().connect_timeout(CONNECT_TIME_MAX).build())
        // Each attempt has its own timeout, and bodies are verified by their length and the checksums in their content.
        .stalled_stream_protection(StalledStreamProtectionConfig::disabled())
        .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
        .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
        .build();

    let has_endpoint = shared.endpoint_url().is_some() || std::env::var_os("AWS_ENDPOINT_URL_S3").is_some();
    Connection {
        client: Client::from_conf(config),
        credentials,
        may_need_path_style: has_endpoint && !settings.path_style,
    }
}

fn fixed(http: SharedHttpClient, endpoint: &str, credentials: Credentials) -> SdkConfig {
    SdkConfig::builder()
        .behavior_version(BehaviorVersion::latest())
        .http_client(http)
        .region(Region::from_static(REGION_DEFAULT))
        .endpoint_url(endpoint)
        .credentials_provider(SharedCredentialsProvider::new(credentials))
        .build()
}
