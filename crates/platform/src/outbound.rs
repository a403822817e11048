//! The HTTP client for cloud services, identity providers and schema registries.
//!
//! It uses only HTTP/1.1, so a request that times out closes its connection. With HTTP/2, all requests and their retries would share one
//! connection, also after it has gone silent.

mod connect;
mod simple;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use aws_smithy_runtime_api::client::http::{
    HttpConnector, HttpConnectorFuture, SharedHttpClient, SharedHttpConnector, http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
use aws_smithy_runtime_api::client::result::ConnectorError;
use aws_smithy_types::body::SdkBody;
use http::HeaderValue;
use http::header::{PROXY_AUTHORIZATION, USER_AGENT};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::capture_connection;
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::{ClientConfig, RootCertStore};

pub use connect::CONNECT_TIME_MAX;
use connect::Connector;
pub use simple::{RequestError, SimpleClient};

const AGENT: &str = concat!("carnax/", env!("CARGO_PKG_VERSION"));

static SYSTEM_ROOTS: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
    let found = rustls_native_certs::load_native_certs();
    if found.certs.is_empty() || !found.errors.is_empty() {
        tracing::warn!(errors = ?found.errors, "failed to load CA certificates of the operating system");
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    Arc::new(roots)
});

/// Cloud services may also have the authorities in the file `AWS_CA_BUNDLE`.
static CLOUD_ROOTS: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
    let Some(path) = std::env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()) else {
        return Arc::clone(&SYSTEM_ROOTS);
    };

    let bundle = rustls_native_certs::load_certs_from_paths(Some(Path::new(&path)), None);
    let mut roots = RootCertStore::clone(&SYSTEM_ROOTS);
    let (added, _) = roots.add_parsable_certificates(bundle.certs);
    if added == 0 {
        tracing::error!(?path, errors = ?bundle.errors, "no CA certificate in AWS_CA_BUNDLE");
    }
    Arc::new(roots)
});

/// A client for the AWS SDKs, which keeps up to `idle_max` idle connections per host.
pub fn client(idle_max: usize) -> SharedHttpClient {
    let sender = Sender::new(idle_max, trusting(Arc::clone(&CLOUD_ROOTS)), Matcher::from_env());
    http_client_fn(move |settings, _| {
        SharedHttpConnector::new(Sender { timeout: settings.read_timeout(), ..sender.clone() })
    })
}

/// The same for other libraries.
pub fn connector(idle_max: usize) -> SharedHttpConnector {
    SharedHttpConnector::new(Sender::new(idle_max, trusting(Arc::clone(&CLOUD_ROOTS)), Matcher::from_env()))
}

#[derive(Debug, Clone)]
struct Sender {
    client: Client<Connector, SdkBody>,
    connector: Connector,
    /// For the head of the response. Credential providers set it.
    timeout: Option<Duration>,
}

impl Sender {
    fn new(idle_max: usize, tls: ClientConfig, proxies: Matcher) -> Self {
        let connector = Connector::new(tls, proxies);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_max_idle_per_host(idle_max)
            .build(connector.clone());
        Self { client, connector, timeout: None }
    }
}

impl HttpConnector for Sender {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let mut request = match request.try_into_http1x() {
            Ok(request) => request,
            Err(error) => return HttpConnectorFuture::ready(Err(ConnectorError::user(error.into()))),
        };
        request.headers_mut().entry(USER_AGENT).or_insert(HeaderValue::from_static(AGENT));
        if let Some(credentials) = self.connector.proxy_credentials(request.uri()) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, credentials);
        }
        let connection = capture_connection(&mut request);
        let (sending, timeout) = (self.client.request(request), self.timeout.unwrap_or(Duration::MAX));
        HttpConnectorFuture::new(async move {
            let response = tokio::time::timeout(timeout, sending)
                .await
                .map_err(|elapsed| ConnectorError::timeout(elapsed.into()))?
                .map_err(|error| ConnectorError::io(error.into()))?;
            // A new connection may reach another server of the service.
            if response.status().is_server_error()
                && let Some(connected) = connection.connection_metadata().as_ref()
            {
                connected.poison();
            }
            HttpResponse::try_from(response.map(SdkBody::from_body_1_x))
                .map_err(|error| ConnectorError::other(error.into(), None))
        })
    }
}

fn trusting(roots: Arc<RootCertStore>) -> ClientConfig {
    ClientConfig::builder_with_provider(crate::tls::provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
}
