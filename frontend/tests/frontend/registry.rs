//! The schema registry, and records that use its schemas.

mod encoding;
mod settings;
mod subjects;
mod validation;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::support::{Frontend, Response};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// `{"n":21}` in the schema of [`avro`], if that has the id 1.
pub const VALID: &str = "\0\0\0\0\x01\x2a";
/// The same without its payload.
pub const TRUNCATED: &str = "\0\0\0\0\x01";

/// The body with a record that has the field `n` and these further fields.
pub fn avro(more: &[Value]) -> Value {
    let fields = [&[json!({"name": "n", "type": "long"})], more].concat();
    json!({"schema": json!({"type": "record", "name": "R", "fields": fields}).to_string()})
}

fn optional(name: &str) -> Value {
    json!({"name": name, "type": "long", "default": 7})
}

pub fn json_schema() -> Value {
    let schema = json!({"type": "object", "properties": {"n": {"type": "integer"}}, "required": ["n"]});
    json!({"schemaType": "JSON", "schema": schema.to_string()})
}

fn protobuf() -> Value {
    json!({"schemaType": "PROTOBUF", "schema": "syntax = \"proto3\"; message R { int32 n = 1; }"})
}

fn raw(value: impl AsRef<[u8]>) -> Value {
    json!({"value_base64": STANDARD.encode(value)})
}

impl Frontend {
    /// Sends a request such as `GET /subjects`.
    async fn registry(&self, request: &str, body: &Value) -> Response {
        let (method, path) = request.split_once(' ').unwrap();
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.call(method, &format!("/registry{path}"), &[("content-type", MEDIA_TYPE)], body).await
    }

    /// Sends requests without a body in order, and compares each response or error code.
    async fn expect(&self, steps: &[(&str, Result<Value, u64>)]) {
        for (request, expected) in steps {
            assert_eq!(self.registry(request, &Value::Null).await.outcome(), *expected, "{request}");
        }
    }

    /// Returns the id or the error code.
    pub async fn register(&self, subject: &str, body: &Value) -> Result<u64, u64> {
        let response = self.registry(&format!("POST /subjects/{subject}/versions"), body).await;
        response.outcome().map(|body| body["id"].as_u64().unwrap())
    }

    pub async fn set_validation(&self, topic: &str, validation: &str) {
        let body = json!({"config": {"value.schema.validation": validation}});
        self.call("PATCH", &format!("/v1/topics/{topic}"), &[], body.to_string()).await.ok();
    }
}

impl Response {
    /// The body of a response of the registry, or its error code, which must start with the status.
    #[track_caller]
    pub fn outcome(&self) -> Result<Value, u64> {
        assert_eq!(self.header("content-type"), MEDIA_TYPE, "{self:?}");
        let body = self.json();
        if self.status == 200 {
            return Ok(body);
        }
        let code = body["error_code"].as_u64().unwrap();
        assert!(
            code.to_string().starts_with(self.status.as_str()) && body["message"].is_string(),
            "{self:?}"
        );
        Err(code)
    }
}
