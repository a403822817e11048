//! Goal: no route executes a request for a dry run.
//!
//! Method: each route other than a read gets `dry_run` in its query and its body. It must refuse it by name, unless the
//! OpenAPI document gives its body this field. The route table adds the registry and the catalog.

use carnax_frontend::routes;
use serde_json::{Value, json};

use super::access_matrix::request;
use super::support::{Response, start};

/// The tests of each of these show that its dry run changes nothing. A new one needs such a test too.
const WITH_DRY_RUN: [&str; 4] = [
    "/v1/topics/{topic}/erasures",
    "/v1/groups/{group}/offsets/reset",
    "/v1/mirrors/{mirror}/promote",
    "/v1/cluster/upgrade",
];

fn is_refusal(response: &Response) -> bool {
    response.status.is_client_error() && String::from_utf8_lossy(&response.body).contains("dry_run")
}

#[tokio::test]
async fn every_route_refuses_a_dry_run_that_it_does_not_document() {
    let frontend = start().await;
    frontend.create_topic("flights-1", 1).await;
    let api = frontend.get("/openapi.json").await.json();
    let (mut documented, mut ignored) = (Vec::new(), Vec::new());
    for route in routes().filter(|route| route.method != "get") {
        let (method, (path, body)) = (route.method.to_uppercase(), request(route));
        let separator = if path.contains('?') { '&' } else { '?' };
        for query in ["dry_run=true", "dry_run", "dryRun=All", "dry%5Frun=1", "dry_run=false&dry-run=true"] {
            let response = frontend.call(&method, &format!("{path}{separator}{query}"), &[], body).await;
            assert!(is_refusal(&response), "{route:?} {query}: {response:?}");
        }

        let content = &api["paths"][route.path][route.method]["requestBody"]["content"];
        let schema = content["application/json"]["schema"]["$ref"].as_str();
        if schema.is_some_and(|schema| api.pointer(&format!("{}/properties/dry_run", &schema[1..])).is_some())
        {
            documented.push(route.path);
            continue;
        }
        let mut body: Value = serde_json::from_str(body).unwrap_or_default();
        body["dry_run"] = true.into();
        let response = frontend.call(&method, &path, &[], body.to_string()).await;
        // A login needs a provider, and its errors repeat nothing from the body, which has a secret.
        let is_refused_login = path.starts_with("/v1/login") && response.status.is_client_error();
        if !is_refusal(&response) && !is_refused_login {
            ignored.push(format!("{method} {path}: {:?}", response.body));
        }
    }
    assert!(ignored.is_empty(), "{ignored:#?}");
    assert_eq!(documented, WITH_DRY_RUN);
}

#[tokio::test]
async fn a_dry_run_in_any_form_purges_nothing() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    frontend.call("PUT", "/v1/queues/q", &[], r#"{"topics":["t"]}"#).await;
    frontend.append("t", "job").await.unwrap();
    let form = [("content-type", "application/x-www-form-urlencoded")];
    for body in [r#"{"dry_run": true}"#, "{dry_run:true}", "dry-run=1", r#"{"options":{"dryRun":["All"]}}"#] {
        frontend.call("POST", "/v1/queues/q/purge", &form, body).await.problem("invalid_value");
    }
    for (query, body) in
        [("", json!({"validate_only": true})), ("", json!({"ids": ["x"]})), ("?state=dead", json!({}))]
    {
        frontend.post(&format!("/v1/queues/q/purge{query}"), body).await.problem("invalid_value");
    }
    assert_eq!(frontend.post("/v1/queues/q/receive", json!({})).await.ok()["messages"][0]["value"], "job");
    frontend.post("/v1/queues/q/purge?dry_run=false", json!({"dry_run": false})).await.ok();
}

#[tokio::test]
async fn data_may_contain_the_word() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let records = json!({"records": [{"value": {"dry_run": true}}]});
    frontend.post("/v1/topics/t/records?encoding=json&once=dry_run", records).await.ok();
    let schema = json!({"type": "record", "name": "r", "fields": [{"name": "dry_run", "type": "boolean"}]});
    frontend.post("/registry/subjects/s/versions", json!({"schema": schema.to_string()})).await.ok();
}
