//! Creates the clients of Google Cloud Storage and Azure Blob Storage.

use std::fmt::Debug;
use std::str::FromStr;
use std::sync::Arc;

use aws_smithy_runtime_api::client::http::SharedHttpConnector;
use carnax_platform::outbound;
use object_store::RetryConfig;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;

use super::http::Sender;
use crate::error::ObjectStoreError;
use crate::remote::IDLE_CONNECTIONS_MAX;
use crate::remote::count::CountingConnector;
use crate::requests::RequestCounter;
use crate::url::Cloud;

pub(super) trait Client: object_store::ObjectStore + PaginatedListStore + Debug {}

impl<T: object_store::ObjectStore + PaginatedListStore + Debug> Client for T {}

/// The library has one HTTP client for credentials and objects. So a first store provides the credentials for the second.
pub(super) fn client(
    cloud: Cloud,
    bucket: &str,
    variables: &[(String, String)],
    counter: &Arc<RequestCounter>,
) -> Result<Arc<dyn Client>, ObjectStoreError> {
    let connector = outbound::connector(IDLE_CONNECTIONS_MAX);
    let counting = CountingConnector { inner: connector.clone(), counter: Arc::clone(counter) };
    let for_objects = Sender { connector: SharedHttpConnector::new(counting), is_for_credentials: false };
    let for_credentials = Sender { connector, is_for_credentials: true };
    let no_retries = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    let misconfigured = |error: object_store::Error| ObjectStoreError::Misconfigured {
        detail: error.to_string(),
        source: None,
    };
    match cloud {
        Cloud::Google => {
            let builder = settings(variables, "GOOGLE_")
                .fold(GoogleCloudStorageBuilder::new(), |builder, (key, value)| {
                    builder.with_config(key, value)
                });
            // Batches go to the JSON API. All other requests, their counts and their errors are those of the XML API.
            let builder = builder.with_disable_bulk_delete(true);
            let builder = builder.with_bucket_name(bucket).with_retry(no_retries);
            let first =
                builder.clone().with_http_connector(for_credentials).build().map_err(misconfigured)?;
            let builder = builder.with_credentials(Arc::clone(first.credentials()));
            Ok(Arc::new(builder.with_http_connector(for_objects).build().map_err(misconfigured)?))
        }
        Cloud::Azure => {
            let variables = azure_variables(variables)?;
            let builder = settings(&variables, "AZURE_")
                .fold(MicrosoftAzureBuilder::new(), |builder, (key, value)| builder.with_config(key, value));
            let builder = builder.with_container_name(bucket).with_retry(no_retries);
            let first =
                builder.clone().with_http_connector(for_credentials).build().map_err(misconfigured)?;
            let builder = builder.with_credentials(Arc::clone(first.credentials()));
            Ok(Arc::new(builder.with_http_connector(for_objects).build().map_err(misconfigured)?))
        }
    }
}

/// The variables with a prefix that the library knows. Empty ones count as unset.
fn settings<'a, K: FromStr>(
    variables: &'a [(String, String)],
    prefix: &'a str,
) -> impl Iterator<Item = (K, &'a str)> {
    let set = variables.iter().filter(move |(name, value)| name.starts_with(prefix) && !value.is_empty());
    set.filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, value.as_str())))
}

/// The host that names the storage account in `abfss://` URLs.
pub(crate) fn azure_host(variables: &[(String, String)]) -> Option<String> {
    let variables = azure_variables(variables).ok()?;
    let variable = |name: &str| {
        variables.iter().rfind(|(it, value)| it == name && !value.is_empty()).map(|(_, value)| value.as_str())
    };
    let suffix = variable("AZURE_STORAGE_ENDPOINT").and_then(|endpoint| endpoint.split_once(".blob."));
    let suffix = suffix.map_or("core.windows.net", |(_, suffix)| suffix.trim_end_matches('/'));
    Some(format!("{}.dfs.{suffix}", variable("AZURE_STORAGE_ACCOUNT_NAME")?))
}

/// Adds the variables of the library for those that Azure's own tools use. Later ones have precedence.
fn azure_variables(variables: &[(String, String)]) -> Result<Vec<(String, String)>, ObjectStoreError> {
    let variable = |name: &str| {
        variables.iter().find(|(it, value)| it == name && !value.is_empty()).map(|(_, value)| value.as_str())
    };
    let mut all = Vec::new();
    let mut add =
        |name: &str, value: Option<&str>| all.extend(value.map(|value| (name.to_owned(), value.to_owned())));
    let part = |name: &str| {
        let mut parts =
            variable("AZURE_STORAGE_CONNECTION_STRING")?.split(';').filter_map(|part| part.split_once('='));
        parts.find(|(it, _)| it.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    };
    let account = variable("AZURE_STORAGE_ACCOUNT").or_else(|| part("AccountName"));
    let account = account.or_else(|| account_of_endpoint(part("BlobEndpoint")?));
    let of_suffix = account
        .zip(part("EndpointSuffix"))
        .map(|(account, suffix)| format!("https://{account}.blob.{suffix}"));
    add("AZURE_STORAGE_ACCOUNT_NAME", account);
    add("AZURE_STORAGE_ACCOUNT_KEY", variable("AZURE_STORAGE_KEY").or_else(|| part("AccountKey")));
    add("AZURE_STORAGE_SAS_TOKEN", part("SharedAccessSignature"));
    add("AZURE_STORAGE_ENDPOINT", part("BlobEndpoint").or(of_suffix.as_deref()));
    add("AZURE_STORAGE_USE_EMULATOR", part("UseDevelopmentStorage"));
    add("AZURE_IDENTITY_ENDPOINT", variable("IDENTITY_ENDPOINT"));
    all.extend_from_slice(variables);
    let names_account = |(name, value): &(String, String)| {
        matches!(name.as_str(), "AZURE_STORAGE_ACCOUNT_NAME" | "AZURE_STORAGE_USE_EMULATOR")
            && !value.is_empty()
    };
    if !all.iter().any(names_account) {
        let detail =
            "no storage account: set AZURE_STORAGE_ACCOUNT or AZURE_STORAGE_CONNECTION_STRING".to_owned();
        return Err(ObjectStoreError::Misconfigured { detail, source: None });
    }
    Ok(all)
}

/// The start of the host name. With a custom domain, that is not the account, but a shared access signature needs none.
fn account_of_endpoint(endpoint: &str) -> Option<&str> {
    endpoint.split_once("://")?.1.split(['.', ':', '/']).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn azure(name: &str, value: &str) -> Result<Vec<String>, ObjectStoreError> {
        let added =
            azure_variables(&[(name.to_owned(), value.to_owned())])?.into_iter().filter(|(it, _)| it != name);
        Ok(added.map(|(name, value)| format!("{name}={value}")).collect())
    }

    #[test]
    fn a_connection_string_names_account_key_and_endpoint() {
        let text = "DefaultEndpointsProtocol=https;AccountName=logs;AccountKey=a2V5==;EndpointSuffix=core.chinacloudapi.cn";
        assert_eq!(
            azure("AZURE_STORAGE_CONNECTION_STRING", text).unwrap(),
            [
                "AZURE_STORAGE_ACCOUNT_NAME=logs",
                "AZURE_STORAGE_ACCOUNT_KEY=a2V5==",
                "AZURE_STORAGE_ENDPOINT=https://logs.blob.core.chinacloudapi.cn"
            ]
        );
    }

    #[test]
    fn an_endpoint_and_a_signature_need_no_account_name() {
        let text =
            "BlobEndpoint=https://logs.blob.core.windows.net/;SharedAccessSignature=sv=2024-11-04&sig=c2ln";
        let variables = [("AZURE_STORAGE_CONNECTION_STRING".to_owned(), text.to_owned())];

        client(Cloud::Azure, "carnax", &variables, &Arc::default()).unwrap();
        assert_eq!(azure_host(&variables).unwrap(), "logs.dfs.core.windows.net");
    }

    #[test]
    fn a_missing_account_names_its_variable() {
        let error = azure("AZURE_STORAGE_ACCOUNT", "").unwrap_err().to_string();
        assert!(error.contains("set AZURE_STORAGE_ACCOUNT"), "{error}");
    }
}
