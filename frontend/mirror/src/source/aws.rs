//! The login `AWS_MSK_IAM`: the parameters of a presigned request for the action `kafka-cluster:Connect`, as JSON.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::{Duration, SystemTime};

use aws_config::profile::ProfileFileCredentialsProvider;
use aws_config::provider_config::ProviderConfig;
use aws_config::sts::AssumeRoleProvider;
use aws_config::{BehaviorVersion, Region};
use aws_credential_types::Credentials;
use aws_credential_types::provider::ProvideCredentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SignatureLocation, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use carnax_platform::outbound;

use super::settings::AwsLogin;

const ACTION: &str = "kafka-cluster:Connect";
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// Credentials are looked up again after this time, or after half of their lifetime.
const REUSE_TIME_MAX: Duration = Duration::from_secs(15 * 60);

/// Credentials, and the region of the brokers.
#[derive(Clone)]
pub(super) struct Signer {
    credentials: Credentials,
    region: Region,
}

impl Signer {
    /// The region is that in the name of the broker, or else that of the process.
    pub(super) async fn find(login: &AwsLogin, host: &str) -> Result<Self, String> {
        let http = outbound::client(1);
        let mut loader = aws_config::defaults(BehaviorVersion::latest()).http_client(http.clone());
        let region = region_of(host).map(|region| Region::new(region.to_owned()));
        if let Some(region) = &region {
            loader = loader.region(region.clone());
        }
        if let Some(profile) = &login.profile {
            // The default chain would prefer the variables of the process, which are those of the bucket.
            let sts_region = login.sts_region.clone().map(Region::new).or(region);
            let config = ProviderConfig::without_region()
                .with_http_client(http)
                .with_behavior_version(Some(BehaviorVersion::latest()))
                .with_region(sts_region.or(Some(Region::from_static("us-east-1"))));
            let provider = ProfileFileCredentialsProvider::builder().configure(&config).profile_name(profile);
            loader = loader.profile_name(profile).credentials_provider(provider.build());
        }
        let config = Box::pin(loader.load()).await;
        let region =
            config.region().ok_or("the name of the broker has no AWS region: set AWS_REGION")?.clone();
        let found = if let Some(role) = &login.role {
            let mut provider = AssumeRoleProvider::builder(role)
                .configure(&config)
                .region(login.sts_region.clone().map_or_else(|| region.clone(), Region::new))
                .session_name(login.session_name.as_deref().unwrap_or("carnax-mirror"));
            if let Some(id) = &login.external_id {
                provider = provider.external_id(id);
            }
            Box::pin(provider.build()).await.provide_credentials().await
        } else {
            config.credentials_provider().ok_or("no AWS credentials")?.provide_credentials().await
        };
        let credentials =
            found.map_err(|error| format!("no AWS credentials for the frontend: {}", cause(&error)))?;
        Ok(Self { credentials, region })
    }

    pub(super) fn reuse_time(&self, now: SystemTime) -> Duration {
        let left = self.credentials.expiry().map(|at| at.duration_since(now).unwrap_or_default());
        left.map_or(REUSE_TIME_MAX, |left| REUSE_TIME_MAX.min(left / 2))
    }

    /// The only message of the client. `host` has no port.
    pub(super) fn message(&self, host: &str, now: SystemTime) -> Result<String, Box<dyn Error>> {
        let mut settings = SigningSettings::default();
        settings.signature_location = SignatureLocation::QueryParams;
        settings.expires_in = Some(SIGNATURE_LIFETIME);
        let identity = self.credentials.clone().into();
        let parameters = SigningParams::builder()
            .identity(&identity)
            .region(self.region.as_ref())
            .name("kafka-cluster")
            .time(now)
            .settings(settings)
            .build()?;
        let url = format!("https://{host}/?Action={ACTION}");
        let request = SignableRequest::new("GET", url, std::iter::empty(), SignableBody::Bytes(&[]))?;
        let signed = sign(request, &parameters.into())?;
        let fixed = [("version", "2020_10_22"), ("user-agent", "carnax"), ("host", host), ("action", ACTION)];
        let added = signed.output().params().iter().map(|(name, value)| (*name, value.as_ref()));
        let fields = fixed.into_iter().chain(added).map(|(name, value)| (name.to_ascii_lowercase(), value));
        Ok(serde_json::to_string(&BTreeMap::from_iter(fields))?)
    }
}

/// The label before the domain of AWS. Earlier ones are chosen by users.
pub(super) fn region_of(host: &str) -> Option<&str> {
    let (labels, _) = host.split_once(".amazonaws.").or_else(|| host.split_once(".api.aws"))?;
    labels.rsplit('.').next().filter(|label| label.contains('-'))
}

/// The innermost errors say the most, and the text of an error is limited.
fn cause(error: &(dyn Error + 'static)) -> String {
    let causes =
        Vec::from_iter(std::iter::successors(Some(error), |&error| error.source()).map(ToString::to_string));
    causes[causes.len().saturating_sub(2)..].join(": ")
}
