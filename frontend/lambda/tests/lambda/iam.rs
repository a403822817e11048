//! The IAM caller in the request context is a principal. The events are those of AWS after it has verified a signature.

use std::sync::Arc;

use carnax_core::access::Grant;
use carnax_frontend::{AccessRule, Components, Settings};
use carnax_lambda_runtime_emulator::http_event::{
    from_iam_caller, function_url, http_api, load_balancer, rest_api, signed,
};
use carnax_platform::clock::SystemClock;
use carnax_platform::entropy::SystemEntropy;
use carnax_platform::network::TcpNetwork;
use carnax_sqs::SqsQueues;
use serde_json::{Value, json};

use super::function::Function;
use super::metadata::{self, MetadataNode};

const ADMIN: &str = "arn:aws:sts::123456789012:assumed-role/ops/ann";
const APP: &str = "arn:aws:sts::123456789012:assumed-role/app/i-1";
const APP_USER: &str = "arn%3Aaws%3Aiam%3A%3A123456789012%3Arole%2Fapp";
const APP_PRINCIPAL: &str = "User:arn:aws:iam::123456789012:role/app";

/// Returns a function with open access, and one with the rule `iam`. The topic `t` exists.
async fn start() -> (MetadataNode, Function, Function) {
    let metadata = metadata::start().await;
    let open = Function::start(&metadata, &[]).await;
    open.create_topic("t", r#"{"partitions":1}"#).await;
    let admins = ("CARNAX_IAM_ADMINS", "arn:aws:iam::123456789012:role/team/ops");
    let function = Function::start(&metadata, &[("CARNAX_ACCESS", "iam"), admins]).await;
    (metadata, open, function)
}

fn request(arn: &str, method: &str, target: &str, body: Option<&Value>) -> Value {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    from_iam_caller(function_url(method, path, query, body.map(Value::to_string).as_deref()), arn)
}

fn append(arn: &str) -> Value {
    request(arn, "POST", "/v1/topics/t/records", Some(&json!({"records": [{"value": "v"}]})))
}

fn allow_write(principal: &str) -> Value {
    let acl = json!({
        "principal": principal, "resource_type": "topic", "pattern": "literal", "name": "t", "operation": "write",
        "permission": "allow",
    });
    request(ADMIN, "POST", "/v1/acls", Some(&json!({"add": [acl]})))
}

/// Whether the audit log has a record with these fields.
async fn is_audited(open: &Function, fields: &Value) -> bool {
    let fetch = function_url("GET", "/v1/topics/__audit/partitions/0/records", "encoding=json", None);
    let (status, log) = open.call(&fetch).await;
    assert_eq!(status, 200, "{log}");
    let has_fields = |record: &Value| {
        fields.as_object().unwrap().iter().all(|(name, value)| record["value"][name] == *value)
    };
    log["records"].as_array().unwrap().iter().any(has_fields)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_has_the_rights_of_its_acls_and_the_audit_log_names_its_session() {
    let (_metadata, open, function) = start().await;
    let (status, refusal) = function.call(&append(APP)).await;
    let command = format!("carnax acl add '{APP_PRINCIPAL}' --operation Write --resource 'topic/t'");
    assert!(status == 403 && refusal["detail"].as_str().unwrap().ends_with(&command), "{refusal}");

    // An ACL for a session would never apply.
    let (status, refusal) = function.call(&allow_write(&format!("User:{APP}"))).await;
    assert!(status == 422 && refusal["detail"].as_str().unwrap().ends_with(APP_PRINCIPAL), "{refusal}");
    assert_eq!(function.call(&allow_write(APP_PRINCIPAL)).await.0, 204);
    for (arn, expected) in [
        (APP, 200),
        ("arn:aws:sts::123456789012:assumed-role/app/other", 200),
        ("arn:aws:sts::210987654321:assumed-role/app/i-1", 403),
        ("arn:aws:iam::123456789012:user/ops", 403),
        (ADMIN, 200),
    ] {
        assert_eq!(function.call(&append(arn)).await.0, expected, "{arn}");
    }
    for (role, operation, is_allowed) in
        [("app", "write", true), ("app", "read", false), ("ops", "read", true)]
    {
        let target = format!(
            "/v1/acls/explain?principal=User:arn:aws:iam::123456789012:role/{role}&operation={operation}\
             &resource_type=topic&name=t"
        );
        let (_, explained) = function.call(&request(ADMIN, "GET", &target, None)).await;
        assert_eq!(explained["allowed"], is_allowed, "{target}: {explained}");
    }

    let user = format!("/v1/users/{APP_USER}");
    let password = request(ADMIN, "PATCH", &user, Some(&json!({"password": "secret"})));
    assert_eq!(function.call(&password).await.0, 422);
    let quotas = json!({"quotas": {"produce_requests_per_second": 0}});
    assert_eq!(function.call(&request(ADMIN, "PATCH", &user, Some(&quotas))).await, (204, Value::Null));
    let (status, refusal) = function.call(&append(APP)).await;
    assert!(status == 429 && refusal["detail"].as_str().unwrap().contains(APP_PRINCIPAL), "{refusal}");

    for expected in [
        json!({"action": "Write", "outcome": "refused", "principal": APP_PRINCIPAL, "session": "i-1"}),
        json!({"action": "acl.change", "outcome": "success", "provider": "iam", "session": "ann"}),
    ] {
        assert!(is_audited(&open, &expected).await, "{expected}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_can_be_disabled_unless_it_is_the_last_administrator() {
    let (_metadata, _open, function) = start().await;
    assert_eq!(function.call(&allow_write(APP_PRINCIPAL)).await.0, 204);
    let app = format!("/v1/disabled-principals/User:{APP_USER}");
    for (method, expected) in [("PUT", 401), ("DELETE", 200)] {
        assert_eq!(function.call(&request(ADMIN, method, &app, None)).await.0, 204);
        assert_eq!(function.call(&append(APP)).await.0, expected);
    }
    let own = request(ADMIN, "PUT", &app.replace("app", "ops"), None);
    assert_eq!(function.call(&own).await.0, 409);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_caller_comes_only_from_the_request_context_and_tokens_work_beside_it() {
    const WHOAMI: &str = "/v1/whoami";
    let (_metadata, _open, function) = start().await;
    for event in [
        function_url("GET", WHOAMI, "", None),
        http_api("dev", "GET", WHOAMI, "", None),
        rest_api("prod", "GET", WHOAMI, &[]),
    ] {
        let (_, caller) = function.call(&from_iam_caller(event.clone(), APP)).await;
        assert_eq!((&caller["principal"], &caller["provider"]), (&json!(APP_PRINCIPAL), &json!("iam")));
        assert_eq!(function.call(&signed(event)).await.0, 401);
    }
    let mut in_header = signed(load_balancer("GET", WHOAMI, &[]));
    let context = &request(ADMIN, "GET", WHOAMI, None)["requestContext"];
    in_header["headers"]["x-amzn-request-context"] = context.to_string().into();
    let mut of_authorizer = http_api("dev", "GET", WHOAMI, "", None);
    of_authorizer["requestContext"]["authorizer"] = json!({"lambda": context["authorizer"]});
    for event in [in_header, of_authorizer] {
        assert_eq!(function.call(&event).await.0, 401, "{event}");
    }

    let grants = json!({"grants": [Grant::admin()]});
    let (_, created) = function.call(&request(ADMIN, "POST", "/v1/tokens", Some(&grants))).await;
    let bearer = format!("Bearer {}", created["token"].as_str().unwrap());
    for mut event in [function_url("GET", WHOAMI, "", None), request(ADMIN, "GET", WHOAMI, None)] {
        event["headers"]["authorization"] = bearer.clone().into();
        assert_eq!(function.call(&event).await.1["provider"], "token");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn other_access_rules_ignore_a_signature_and_keep_their_rights() {
    let (metadata, open, _) = start().await;
    // LocalStack passes the signature on, and reports no caller.
    let records = "/v1/topics/t/partitions/0/records";
    assert_eq!(open.call(&signed(function_url("GET", records, "offset=0", None))).await.0, 200);
    let presigned = "X-Amz-Algorithm=AWS4-HMAC-SHA256&offset=0&X-Amz-Signature=00";
    assert_eq!(open.call(&function_url("GET", records, presigned, None)).await.0, 200);

    assert_eq!(open.call(&append(APP)).await.0, 200);
    assert!(open.call(&request(APP, "DELETE", "/v1/topics/t", None)).await.0 < 300);
    let deletion = json!({"action": "topic.delete", "outcome": "success", "principal": APP_PRINCIPAL});
    assert!(is_audited(&open, &deletion).await);

    let tokens =
        Function::start(&metadata, &[("CARNAX_ACCESS", "tokens"), ("CARNAX_IAM_ADMINS", ADMIN)]).await;
    assert_eq!(tokens.call(&request(ADMIN, "GET", "/v1/topics", None)).await.0, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_function_refuses_to_restrict_iam_callers_and_keeps_them_after_the_first_token() {
    let (_metadata, open, function) = start().await;
    let lock_out = request(ADMIN, "PUT", &format!("/v1/disabled-principals/User:{APP_USER}"), None);
    let (status, refusal) = open.call(&lock_out).await;
    assert!(status == 403 && refusal["detail"].as_str().unwrap().contains("CARNAX_ACCESS=iam"), "{refusal}");

    let grants = json!({"grants": [Grant::admin()]});
    assert_eq!(open.call(&request(ADMIN, "POST", "/v1/tokens", Some(&grants))).await.0, 201);
    assert_eq!(open.call(&function_url("GET", "/v1/topics", "", None)).await.0, 401);
    assert_eq!(open.call(&append(APP)).await.0, 200);
    assert_eq!(function.call(&lock_out).await.0, 204);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frontend_process_refuses_the_rule() {
    let mut settings = Settings::new(vec!["127.0.0.1:1".to_owned()], "memory://iam".parse().unwrap());
    settings.listen = "127.0.0.1:0".to_owned();
    settings.access = Some(AccessRule::Iam);
    let components = Components {
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(SystemEntropy),
        network: Arc::new(TcpNetwork),
        object_store: carnax_object_store::open(&settings.object_store, &Default::default()).await.unwrap(),
        queues: Arc::new(SqsQueues::default()),
    };
    let error = carnax_frontend::run(settings, components, drop, async {}).await.unwrap_err();
    assert!(error.to_string().starts_with("--access iam outside Lambda"), "{error}");
}
