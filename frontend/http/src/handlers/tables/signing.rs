//! Iceberg's remote signing: an engine without credentials for the bucket asks for a signature before each request to S3.
//!
//! The engine's URL only selects a file of the table. The signed URL is built from the frontend's own bucket, so no host,
//! path or parameter of the caller is signed.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::error_code::ErrorCode;
use carnax_core::http::content_type;
use carnax_core::id::TableId;
use carnax_core::object_key::{parse_table_file, table_folder};
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_services::Services;
use carnax_frontend_tables::table::list_tables;
use carnax_object_store::DelegatedRead;
use carnax_rpc::ListTables;
use http::HeaderMap;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::body::{DOCUMENT_BYTES_MAX, read_lenient_document};
use crate::parameters;
use crate::problem::Failure;

/// S3 refuses unsigned `x-amz-` headers. These are the ones that AWS's SDKs add to a read.
const SIGNED_HEADERS: [&str; 2] = ["x-amz-checksum-mode", "x-amz-te"];

#[derive(Debug, Deserialize)]
struct SignRequest {
    method: String,
    uri: String,
    #[serde(default)]
    headers: BTreeMap<String, Vec<String>>,
}

/// The properties of a loaded table. They turn signing on only at the engine's request, because they replace its credentials.
pub(super) fn properties(headers: &HeaderMap, topic: &TopicName, location: &str) -> Value {
    let modes = headers.get_all("x-iceberg-access-delegation").iter().filter_map(|value| value.to_str().ok());
    let is_requested = modes.flat_map(|modes| modes.split(',')).any(|mode| mode.trim() == "remote-signing");
    if !is_requested || !location.starts_with("s3://") {
        return json!({});
    }
    let endpoint = format!("v1/namespaces/topics/tables/{topic}/sign");
    json!({
        "s3.remote-signing-enabled": "true",
        "s3.signer.endpoint": endpoint,
        "signer.endpoint": endpoint,
        // PyIceberg's default, PyArrow, cannot use a signer.
        "py-io-impl": "pyiceberg.io.fsspec.FsspecFileIO",
        "s3.signer": "S3V4RestSigner",
    })
}

pub(crate) async fn sign(
    State(services): State<Arc<Services>>,
    Path((_namespace, topic)): Path<(String, String)>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Value>, Failure> {
    let topic = parameters::topic(&topic)?;
    let (request, _memory): (SignRequest, _) =
        read_lenient_document(&services, body, &headers, DOCUMENT_BYTES_MAX, &[content_type::JSON]).await?;
    let query = ListTables { prefix: topic.to_string(), after: None, limit: 1 };
    let table = list_tables(&services.client, query).await?.tables.pop().filter(|table| table.topic == topic);
    let read = table.and_then(|table| request.read_of(table.id)).ok_or_else(|| {
        let detail = format!("request not signed: expected GET or HEAD of a file of the table {topic}");
        Problem::new(ErrorCode::Forbidden, detail)
    })?;
    let signed = services.accept.context.object_store.sign_read(&read).await;
    let signed = signed.map_err(|error| Problem::new(error.code(), &error))?;
    let signed = signed.ok_or_else(|| parameters::invalid("remote signing needs a bucket on S3"))?;
    let headers: Value = signed.headers.into_iter().map(|(name, value)| (name, json!([value]))).collect();
    Ok(Json(json!({"uri": signed.url, "headers": headers})))
}

impl SignRequest {
    fn read_of(&self, table: TableId) -> Option<DelegatedRead> {
        let path = self.uri.split('?').next()?;
        let key = &path[path.rfind(&table_folder(table))?..];
        parse_table_file(key)?;
        let header = |name: &'static str| {
            let (_, values) = self.headers.iter().find(|(sent, _)| sent.eq_ignore_ascii_case(name))?;
            Some((name, values.join(",").parse().ok()?))
        };
        matches!(self.method.as_str(), "GET" | "HEAD").then(|| DelegatedRead {
            key: key.to_owned(),
            is_head: self.method == "HEAD",
            headers: SIGNED_HEADERS.into_iter().filter_map(header).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::id::TableFileId;

    use super::*;

    #[test]
    fn only_reads_of_the_files_of_the_table_are_signed() {
        let (table, other) = (TableId::from_bytes([1; 16]), TableId::from_bytes([2; 16]));
        let file = format!("data/{}.parquet", TableFileId::from_bytes([3; 16]));
        let read = |method: &str, path: &str| {
            let headers = json!({"X-Amz-Te": ["append-md5"], "x-amz-copy-source": ["bucket/key"]});
            let request = json!({"method": method, "uri": format!("http://s3/{path}"), "headers": headers});
            serde_json::from_value::<SignRequest>(request).unwrap().read_of(table)
        };
        let key = format!("tables/{table}/{file}");
        let signed = read("GET", &format!("bucket/prefix/{key}?acl")).unwrap();
        assert_eq!((&signed.key, signed.is_head), (&key, false));
        assert_eq!(signed.headers, [("x-amz-te", "append-md5".parse().unwrap())]);
        assert!(read("HEAD", &key).unwrap().is_head);
        for (method, path) in [
            ("PUT", key.clone()),
            ("DELETE", key.clone()),
            ("GET", format!("tables/{other}/{file}")),
            ("GET", format!("tables/{table}/../{other}/{file}")),
            ("GET", format!("{key}/../../../../cluster/bootstrap.json")),
            ("GET", format!("?list-type=2&prefix={key}")),
        ] {
            assert!(read(method, &path).is_none(), "{method} {path}");
        }
    }
}
