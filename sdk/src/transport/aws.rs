//! Finds credentials and computes signatures with the libraries of AWS.

use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use aws_config::{BehaviorVersion, Region};
use aws_credential_types::Credentials;
use aws_credential_types::provider::ProvideCredentials;
use aws_credential_types::provider::error::CredentialsError;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings};
use aws_sigv4::sign::v4::SigningParams;
use aws_smithy_runtime_api::client::http::{
    HttpConnector, HttpConnectorFuture, SharedHttpClient, SharedHttpConnector, http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
use aws_smithy_runtime_api::client::result::ConnectorError;
use aws_smithy_types::body::SdkBody;
use bytes::Bytes;
use http::Request;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use tokio::sync::OnceCell;

use super::connector::TcpConnector;
use super::pool::PooledConnector;
use super::proxy::Proxies;
use super::tls::Tls;

/// Credentials are replaced this long before they expire.
const EXPIRY_MARGIN: Duration = Duration::from_secs(60);
/// For a source of credentials that sets no timeouts.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(5);
const NO_CREDENTIALS: &str = "no AWS credentials found";

/// One search for credentials, which concurrent requests share.
type Search = Arc<OnceCell<Result<(Credentials, Region), String>>>;

/// The current credentials of the process.
#[derive(Default)]
pub(super) struct Aws {
    search: Mutex<Search>,
}

impl Aws {
    /// Without a region, that of the process applies. The error says why the request cannot be signed.
    pub(super) async fn sign(
        &self,
        request: &mut Request<Bytes>,
        service: &str,
        region: Option<&str>,
    ) -> Result<(), String> {
        let search = self.current_search();
        let (credentials, region) = search.get_or_init(|| Box::pin(find(region))).await.clone()?;
        add_signature(request, credentials, service, region.as_ref()).map_err(|error| chain(&*error))
    }

    pub(super) fn forget(&self) {
        *self.lock() = Search::default();
    }

    fn current_search(&self) -> Search {
        let mut search = self.lock();
        let expires =
            |found: &Credentials| found.expiry().is_some_and(|at| at < SystemTime::now() + EXPIRY_MARGIN);
        match search.get() {
            Some(Ok((credentials, _))) if !expires(credentials) => {}
            Some(_) => *search = Search::default(),
            None => {}
        }
        Arc::clone(&search)
    }

    fn lock(&self) -> MutexGuard<'_, Search> {
        self.search.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn find(region: Option<&str>) -> Result<(Credentials, Region), String> {
    let mut loader = aws_config::defaults(BehaviorVersion::latest()).http_client(http_client());
    if let Some(region) = region {
        loader = loader.region(Region::new(region.to_owned()));
    }
    let config = loader.load().await;
    let region = config.region().ok_or("no AWS region: set AWS_REGION")?.clone();
    let provider = config.credentials_provider().ok_or(NO_CREDENTIALS)?;
    match provider.provide_credentials().await {
        Ok(credentials) => Ok((credentials, region)),
        Err(CredentialsError::CredentialsNotLoaded(_)) => Err(NO_CREDENTIALS.to_owned()),
        Err(error) => Err(chain(&error)),
    }
}

fn add_signature(
    request: &mut Request<Bytes>,
    credentials: Credentials,
    service: &str,
    region: &str,
) -> Result<(), Box<dyn Error>> {
    let identity = credentials.into();
    let parameters = SigningParams::builder()
        .identity(&identity)
        .region(region)
        .name(service)
        .time(SystemTime::now())
        .settings(SigningSettings::default())
        .build()?;
    let headers =
        request.headers().iter().filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)));
    let body = SignableBody::Bytes(request.body());
    let signable = SignableRequest::new(request.method().as_str(), request.uri().to_string(), headers, body)?;
    let (instructions, _) = aws_sigv4::http_request::sign(signable, &parameters.into())?.into_parts();
    instructions.apply_to_request_http1x(request);
    Ok(())
}

fn chain(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |&error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// The client for sources of credentials. That of AWS would add a second library for cryptography.
fn http_client() -> SharedHttpClient {
    http_client_fn(|settings, _| {
        let connect_timeout = settings.connect_timeout().unwrap_or(SOURCE_TIMEOUT);
        SharedHttpConnector::new(Sender {
            connect_timeout,
            timeout: settings.read_timeout().unwrap_or(SOURCE_TIMEOUT),
        })
    })
}

#[derive(Debug, Clone, Copy)]
struct Sender {
    connect_timeout: Duration,
    timeout: Duration,
}

impl HttpConnector for Sender {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let Self { connect_timeout, timeout } = *self;
        HttpConnectorFuture::new(async move {
            let mut request =
                request.try_into_http1x().map_err(|error| ConnectorError::user(error.into()))?;
            let proxies = Proxies::from_env();
            proxies.authorize(&mut request);
            let tls = proxies.needs_tls(request.uri()).then(|| Tls::new(None)).transpose();
            let tls = tls.map_err(|error| ConnectorError::user(error.into()))?;
            let connector = PooledConnector::new(Arc::new(TcpConnector), proxies, tls, connect_timeout);
            let client: Client<_, SdkBody> = Client::builder(TokioExecutor::new()).build(connector);
            let response = tokio::time::timeout(connect_timeout + timeout, client.request(request))
                .await
                .map_err(|elapsed| ConnectorError::timeout(elapsed.into()))?
                .map_err(|error| ConnectorError::io(error.into()))?;
            HttpResponse::try_from(response.map(SdkBody::from_body_1_x))
                .map_err(|error| ConnectorError::other(error.into(), None))
        })
    }
}
