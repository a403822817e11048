//! The entries of a login. The options in Java's `sasl.jaas.config` become entries with the names of librdkafka.

use std::path::Path;

use super::endpoint::Endpoint;
use super::jaas::Jaas;
use crate::source::error::printable;
use crate::source::properties::{Properties, split};

const MECHANISMS: &[&str] = &["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN", "OAUTHBEARER", "AWS_MSK_IAM"];
const KERBEROS: &str =
    "Kerberos is not supported: give the mirror a user with SCRAM, or a client certificate";

/// The options of Apache Kafka, Strimzi and AWS, and their entries.
const OPTIONS: &[(&str, &str)] = &[
    ("username", "sasl.username"),
    ("password", "sasl.password"),
    ("tokenauth", "sasl.scram.tokenauth"),
    ("clientId", "sasl.oauthbearer.client.id"),
    ("clientSecret", "sasl.oauthbearer.client.secret"),
    ("scope", "sasl.oauthbearer.scope"),
    ("oauth.client.id", "sasl.oauthbearer.client.id"),
    ("oauth.client.secret", "sasl.oauthbearer.client.secret"),
    ("oauth.scope", "sasl.oauthbearer.scope"),
    ("oauth.token.endpoint.uri", "sasl.oauthbearer.token.endpoint.url"),
    ("awsProfileName", "sasl.aws.profile"),
    ("awsRoleArn", "sasl.aws.role.arn"),
    ("awsRoleSessionName", "sasl.aws.role.session.name"),
    ("awsRoleExternalId", "sasl.aws.role.external.id"),
    ("awsStsRegion", "sasl.aws.sts.region"),
];
/// These tune the logs and retries of Java's client.
const OPTIONS_IGNORED: [&str; 4] = ["awsDebugCreds", "awsMaxBackOffTimeMs", "awsMaxRetries", "serviceName"];

/// The classes whose work this client does itself.
const HANDLERS: [&str; 3] =
    ["OAuthBearerLoginCallbackHandler", "JaasClientOauthLoginCallbackHandler", "IAMClientCallbackHandler"];
/// The port for IAM accepts both mechanisms, so this one needs no code of its own.
const IAM_BEARER_HANDLER: &str = "IAMOAuthBearerLoginCallbackHandler";

#[derive(PartialEq, Eq)]
pub(in crate::source) enum Sasl {
    Password { mechanism: &'static str, user: String, password: String, is_delegation_token: bool },
    Bearer { provider: Box<Endpoint>, scope: Option<String>, extensions: Vec<String> },
    Aws(AwsLogin),
}

/// Where the credentials for Amazon MSK come from. The default is those of the process.
#[derive(Default, PartialEq, Eq)]
pub(in crate::source) struct AwsLogin {
    pub(in crate::source) profile: Option<String>,
    pub(in crate::source) role: Option<String>,
    pub(in crate::source) session_name: Option<String>,
    pub(in crate::source) external_id: Option<String>,
    pub(in crate::source) sts_region: Option<String>,
}

impl Sasl {
    pub(super) fn parse(file: &mut Properties, folder: &Path) -> Result<Self, String> {
        let mechanisms = expand_jaas(file)?;
        let mechanism = file.choose("sasl.mechanism", mechanisms)?;
        if has_iam_handler(file)? || mechanism == "AWS_MSK_IAM" {
            return Ok(Self::Aws(AwsLogin {
                profile: file.take("sasl.aws.profile"),
                role: file.take("sasl.aws.role.arn"),
                session_name: file.take("sasl.aws.role.session.name"),
                external_id: file.take("sasl.aws.role.external.id"),
                sts_region: file.take("sasl.aws.sts.region"),
            }));
        }
        if mechanism != "OAUTHBEARER" {
            let (user, password) = (file.require("sasl.username")?, file.require("sasl.password")?);
            let is_delegation_token =
                mechanism != "PLAIN" && file.choose("sasl.scram.tokenauth", &["false", "true"])? == "true";
            return Ok(Self::Password { mechanism, user, password, is_delegation_token });
        }
        file.choose("sasl.oauthbearer.method", &["oidc"])?;
        let extensions = file.take("sasl.oauthbearer.extensions").unwrap_or_default();
        Ok(Self::Bearer {
            provider: Box::new(Endpoint::identity_provider(file, folder)?),
            scope: file.take("sasl.oauthbearer.scope"),
            extensions: split(&extensions).map(str::to_owned).collect(),
        })
    }

    pub(super) fn user_info(&self) -> Option<String> {
        if let Self::Password { user, password, .. } = self {
            Some(format!("{user}:{password}"))
        } else {
            None
        }
    }
}

/// Returns the mechanisms that the module allows.
fn expand_jaas(file: &mut Properties) -> Result<&'static [&'static str], String> {
    let Some(entry) = file.take_entry("sasl.jaas.config").filter(|entry| !entry.value.is_empty()) else {
        return Ok(MECHANISMS);
    };
    let line = entry.line;
    let invalid = |reason: &str| format!("line {line}: sasl.jaas.config: {reason}");
    let Jaas { module, options } = Jaas::parse(&entry.value).ok_or_else(|| {
        invalid("expected one `MODULE required name=\"value\" … ;`, with a backslash at the end of each continued line")
    })?;
    let mechanisms: &[&str] = match module.as_str() {
        // The first is the default.
        "PlainLoginModule" => &["PLAIN", "SCRAM-SHA-512", "SCRAM-SHA-256"],
        "ScramLoginModule" => &["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"],
        "OAuthBearerLoginModule" => &["OAUTHBEARER"],
        "IAMLoginModule" => &["AWS_MSK_IAM"],
        "Krb5LoginModule" => return Err(invalid(KERBEROS)),
        _ => return Err(invalid("unknown module: use that of PLAIN, SCRAM, OAUTHBEARER or AWS_MSK_IAM")),
    };
    let mut extensions = Vec::new();
    for (option, value) in options {
        if let Some((_, name)) = OPTIONS.iter().find(|(known, _)| *known == option) {
            file.insert(line, name, value)?;
        } else if let Some(part) = option.trim_start_matches("oauth.").strip_prefix("ssl.") {
            file.insert(line, &format!("https.{part}"), value)?;
        } else if let Some(name) = option.strip_prefix("extension_") {
            extensions.push(format!("{name}={value}"));
        } else if OPTIONS_IGNORED.contains(&option.as_str()) {
            file.warnings.push(invalid(&format!("the option {option} is ignored")));
        } else {
            return Err(invalid(&format!("the option {} is not supported: remove it", printable(&option))));
        }
    }
    if !extensions.is_empty() {
        file.insert(line, "sasl.oauthbearer.extensions", extensions.join(","))?;
    }
    Ok(mechanisms)
}

/// Refuses classes whose work is unknown.
fn has_iam_handler(file: &mut Properties) -> Result<bool, String> {
    let mut is_iam = false;
    for name in ["sasl.login.callback.handler.class", "sasl.client.callback.handler.class"] {
        let Some(class) = file.take(name) else { continue };
        match class.rsplit('.').next().unwrap_or_default() {
            IAM_BEARER_HANDLER => is_iam = true,
            class if HANDLERS.contains(&class) => {}
            _ => {
                return Err(format!(
                    "{name}: Java classes cannot run here: remove the entry, and give the mirror a password, OAuth \
                     client credentials or a client certificate"
                ));
            }
        }
    }
    Ok(is_iam)
}
