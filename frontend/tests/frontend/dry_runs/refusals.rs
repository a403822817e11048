//! Goal: a dry run gets exactly the refusal of its request.
//!
//! Method: both are sent in each condition that refuses, and their responses are compared. The first test takes its routes from
//! the table, so a new route is included.

use carnax_core::access::Operation;
use carnax_frontend::routes;
use serde_json::{Value, json};

use super::has_plan;
use crate::frontend::access::{Tokens, on_groups, on_topics};
use crate::frontend::access_matrix::request;
use crate::frontend::support::{Frontend, Response, start};

/// Returns the refusal of both. The dry run comes first.
async fn refusal(
    frontend: &Frontend,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Value {
    let dry_run = frontend.call(method, &format!("/dry-run{path}"), headers, body.to_owned()).await;
    let executed = frontend.call(method, path, headers, body.to_owned()).await;

    assert!(executed.status.is_client_error(), "{method} {path} {body} is not refused: {executed:?}");
    assert_eq!(dry_run.status, executed.status, "{method} {path} {body}: {dry_run:?}, {executed:?}");
    match (dry_run.json().get("detail"), executed.json().get("message")) {
        // Only paths that begin with `/registry` have its format for the errors that all routes share.
        (Some(detail), Some(message)) => assert_eq!(detail, message, "{method} {path} {body}"),
        _ => assert_eq!(content(&dry_run), content(&executed), "{method} {path} {body}"),
    }
    content(&executed)
}

fn content(response: &Response) -> Value {
    let mut content = response.json();
    content.as_object_mut().unwrap().retain(|name, _| !["request_id", "instance"].contains(&name.as_str()));
    content
}

async fn create(frontend: &Frontend, method: &str, path: &str, body: Value) {
    let response = frontend.call(method, path, &[], body.to_string()).await;
    assert!(response.status.is_success(), "{path}: {response:?}");
}

#[tokio::test(start_paused = true)]
async fn every_route_refuses_a_missing_resource_and_a_missing_permission_alike() {
    let frontend = start().await;
    let api = frontend.get("/openapi.json").await.json();
    let planned: Vec<_> = routes().filter(|route| has_plan(&api, route)).collect();
    assert!(planned.len() >= 17, "{planned:?}");

    for route in &planned {
        let (path, body) = request(route);
        let (query, body) = match route.path.rsplit('/').next() {
            Some("records") => ("?before=0", body),
            Some("repair") => ("", r#"{"step":"begin"}"#),
            Some("settings") => ("", r#"{"settings":{"missing":"1"}}"#),
            _ => ("", body),
        };
        refusal(&frontend, &route.method.to_uppercase(), &format!("{path}{query}"), &[], body).await;
    }

    let token = Tokens::new(&frontend).await.create(vec![on_topics(&[Operation::Read], "other")]).await;
    let bearer = format!("Bearer {token}");
    for route in planned {
        let (path, body) = request(route);
        refusal(&frontend, &route.method.to_uppercase(), &path, &[("authorization", &bearer)], body).await;
    }
}

#[tokio::test(start_paused = true)]
async fn what_the_state_refuses_is_refused_alike() {
    let frontend = start().await;
    let protected = json!({"partitions": 2, "config": {"deletion.protection": "true"}});
    create(&frontend, "PUT", "/v1/topics/t", protected).await;
    create(&frontend, "POST", "/v1/groups/g/members", json!({"topics": ["t"]})).await;
    create(&frontend, "PUT", "/v1/queues/q", json!({"topics": ["t"]})).await;
    for table in ["running", "paused"] {
        let config = json!({"partitions": 1, "config": {"table.mode": "columns"}});
        create(&frontend, "PUT", &format!("/v1/topics/{table}"), config).await;
    }
    create(&frontend, "PATCH", "/v1/topics/paused", json!({"config": {"table.mode": "off"}})).await;

    let record = json!({"type": "record", "name": "R", "fields": []}).to_string();
    let references = json!([{"name": "R", "subject": "used", "version": 1}]);
    for (subject, schema) in [
        ("used", json!({"schema": record})),
        ("user", json!({"schema": r#"["R"]"#, "references": references})),
        ("deleted", json!({"schema": r#""int""#})),
        ("frozen", json!({"schema": r#""int""#})),
    ] {
        create(&frontend, "POST", &format!("/registry/subjects/{subject}/versions"), schema).await;
    }
    create(&frontend, "DELETE", "/registry/subjects/deleted", json!({})).await;
    create(&frontend, "PUT", "/registry/mode/frozen", json!({"mode": "READONLY"})).await;

    let cases = [
        ("DELETE", "/v1/topics/t", "", "deletion.protection"),
        ("PATCH", "/v1/topics/t", r#"{"partitions":1}"#, "cannot be reduced"),
        ("PATCH", "/v1/topics/t", r#"{"config":{"unknown":null}}"#, "unknown"),
        ("DELETE", "/v1/topics/t/partitions/0/records?before=5", "", "above the high watermark"),
        ("DELETE", "/v1/topics/t/partitions/2/records?before=0", "", "partition"),
        ("DELETE", "/v1/groups/g", "", "group_not_empty"),
        ("DELETE", "/v1/queues/g", "", "queue_not_found"),
        ("POST", "/v1/queues/q/reset", r#"{"to":"now"}"#, "earliest or latest"),
        ("DELETE", "/v1/tables/t", "", "has no table"),
        ("POST", "/v1/tables/paused/rebuild", "", "is paused"),
        ("POST", "/v1/tables/paused/skip-damaged", "", "is paused"),
        ("POST", "/v1/tables/paused/repair", r#"{"step":"accept"}"#, "is paused"),
        ("POST", "/v1/tables/running/repair", r#"{"step":"begin"}"#, "not cdc"),
        ("DELETE", "/registry/subjects/used", "", "references exist"),
        ("DELETE", "/registry/subjects/used/versions/1", "", "references exist"),
        ("DELETE", "/registry/subjects/deleted", "", "soft deleted"),
        ("DELETE", "/registry/subjects/deleted/versions/1", "", "soft deleted"),
        ("DELETE", "/registry/subjects/frozen", "", "read-only"),
    ];
    for (method, path, body, cause) in cases {
        let refused = refusal(&frontend, method, path, &[], body).await;
        assert!(refused.to_string().contains(cause), "{method} {path}: {refused}");
    }

    // The route's own permission is not enough: the handler asks for the topics of the queue.
    let token = Tokens::new(&frontend).await.create(vec![on_groups(&[Operation::Alter], "q")]).await;
    let bearer = format!("Bearer {token}");
    for (path, body) in [("/v1/queues/q/purge", ""), ("/v1/queues/q/reset", r#"{"to":"latest"}"#)] {
        let refused = refusal(&frontend, "POST", path, &[("authorization", &bearer)], body).await;
        assert!(refused["code"] == "forbidden" && refused.to_string().contains("topic"), "{path}: {refused}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reset_of_offsets_is_refused_alike() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    create(&frontend, "PUT", "/v1/queues/q", json!({"topics": ["t"]})).await;

    let mut refusals = Vec::new();
    for dry_run in [true, false] {
        let body = json!({"topics": ["t"], "to": "latest", "dry_run": dry_run});
        refusals.push(content(&frontend.post("/v1/groups/q/offsets/reset", body).await));
    }
    assert_eq!(refusals[0], refusals[1]);
    assert_eq!(refusals[0]["code"], "conflict");
}
