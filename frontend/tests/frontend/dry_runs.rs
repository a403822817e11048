//! Goal: no route executes a request for a dry run.
//!
//! Method: each route other than a read gets `dry_run` in its query and its body. It must refuse it by name, unless the
//! OpenAPI document describes a dry run for it. Each route that can destroy data must have one. The route table adds the registry and the catalog.

mod refusals;

use std::time::Duration;

use carnax_frontend::{Route, routes};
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

/// The routes without a dry run that are a `DELETE`, or whose summary speaks of removing. None removes stored data but what its
/// request names.
const HARMLESS: &[&str] = &[
    // Access and configuration, which can be created again.
    "change_acls",
    "enable_principal",
    "revoke_token",
    "delete_user",
    "delete_wakeup",
    "set_fencing_token",
    "put_mirror",
    "put_queue",
    "remove_node",
    // The work of applications, on the members and messages that they name. The records stay.
    "leave_group",
    "cancel_messages",
    "discard_messages",
    // It keeps all rows.
    "rewrite_table",
    // It brings a topic back.
    "undelete_topic",
];
const WORDS_OF_REMOVAL: [&str; 12] = [
    "delet", "remov", "purg", "drop", "eras", "reset", "discard", "cancel", "abort", "skip", "forget",
    "replac",
];

fn has_query_dry_run(operation: &Value) -> bool {
    operation["parameters"]
        .as_array()
        .is_some_and(|all| all.iter().any(|parameter| parameter["name"] == "dry_run"))
}

/// Whether a route is also served under `/dry-run`. The document lacks those of the registry.
fn has_plan(api: &Value, route: &Route) -> bool {
    has_query_dry_run(&api["paths"][route.path][route.method])
        || route.method == "delete" && route.path.starts_with("/registry/subjects/")
}

fn is_refusal(response: &Response) -> bool {
    response.status.is_client_error() && String::from_utf8_lossy(&response.body).contains("dry_run")
}

#[tokio::test(start_paused = true)]
async fn every_route_refuses_a_dry_run_that_it_does_not_document() {
    let frontend = start().await;
    frontend.create_topic("flights-1", 1).await;
    let api = frontend.get("/openapi.json").await.json();
    let (mut documented, mut ignored) = (Vec::new(), Vec::new());
    for route in routes().filter(|route| route.method != "get") {
        let (method, (path, body)) = (route.method.to_uppercase(), request(route));
        let separator = if path.contains('?') { '&' } else { '?' };
        let has_plan = has_plan(&api, route);
        let queries = ["dry_run=true", "dry_run", "dryRun=All", "dry%5Frun=1", "dry_run=false&dry-run=true"];
        for query in &queries[usize::from(has_plan)..] {
            let response = frontend.call(&method, &format!("{path}{separator}{query}"), &[], body).await;
            assert!(is_refusal(&response), "{route:?} {query}: {response:?}");
        }

        if has_plan {
            continue;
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

#[tokio::test(start_paused = true)]
async fn every_route_that_can_destroy_data_has_a_dry_run() {
    let api = start().await.get("/openapi.json").await.json();
    let mut without = Vec::new();
    for (path, item) in api["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap().iter().filter(|(method, _)| *method != "get") {
            let text = format!("{method} {path} {}", operation["summary"]).to_lowercase();
            if WORDS_OF_REMOVAL.iter().any(|word| text.contains(word))
                && !has_query_dry_run(operation)
                && !WITH_DRY_RUN.contains(&&**path)
            {
                without.push(operation["operationId"].as_str().unwrap());
            }
        }
    }
    let mut harmless = HARMLESS.to_vec();
    harmless.sort_unstable();
    without.sort_unstable();
    assert_eq!(without, harmless, "give the new route a dry run, or the reason why it needs none");
}

#[tokio::test(start_paused = true)]
async fn each_form_of_a_dry_run_counts_and_changes_nothing() {
    let frontend = start().await;
    frontend
        .call(
            "PUT",
            "/v1/topics/t",
            &[],
            r#"{"partitions":1,"config":{"table.mode":"columns","retention.ms":"-1"}}"#,
        )
        .await;
    frontend.call("PUT", "/v1/queues/q", &[], r#"{"topics":["t"]}"#).await;
    frontend.append("t", "old").await.unwrap();
    frontend.metadata.advance(Duration::from_hours(8 * 24));
    frontend.create_topic("gone", 1).await;
    let gone = frontend.call("DELETE", "/v1/topics/gone", &[], "").await.ok()["topic_id"]
        .as_str()
        .unwrap()
        .to_owned();
    let records = [json!({"value": "imported", "timestamp": 1_000}), json!({"value": "new"})];
    frontend.post("/v1/topics/t/records", json!({"records": records})).await.ok();
    frontend.get("/iceberg/v1/namespaces/topics/tables/t").await.ok();
    frontend
        .post("/v1/groups/g/offsets", json!({"offsets": [{"topic": "t", "partition": 0, "offset": 1}]}))
        .await
        .ok();
    frontend.post("/registry/subjects/s/versions", json!({"schema": r#""int""#})).await.ok();

    let none = json!({});
    let cases = [
        ("DELETE", "/v1/topics/t".to_owned(), &none, "records", 3),
        ("DELETE", "/v1/topics/t".to_owned(), &none, "rows", 3),
        ("DELETE", "/v1/topics/t".to_owned(), &none, "messages_of_queues", 3),
        ("PATCH", "/v1/topics/t".to_owned(), &json!({"config": {"retention.ms": null}}), "records", 1),
        (
            "PATCH",
            "/v1/topics/t".to_owned(),
            &json!({"config": {"table.retention.ms": "1h"}}),
            "rows_if_older",
            3,
        ),
        ("DELETE", "/v1/topics/t/partitions/0/records?before=2".to_owned(), &none, "records", 2),
        ("DELETE", format!("/v1/deleted-topics/gone/{gone}"), &none, "deleted_topics", 1),
        (
            "PATCH",
            "/v1/cluster/settings".to_owned(),
            &json!({"settings": {"topic.undelete.ms": "0s"}}),
            "deleted_topics",
            1,
        ),
        (
            "PATCH",
            "/v1/cluster/settings".to_owned(),
            &json!({"settings": {"group.offsets.retention.ms": "1h"}}),
            "offsets_if_idle",
            1,
        ),
        (
            "PATCH",
            "/v1/cluster/settings".to_owned(),
            &json!({"settings": {"audit.retention.ms": "7d"}}),
            "audit_records",
            0,
        ),
        ("DELETE", "/v1/groups/g".to_owned(), &none, "offsets", 1),
        ("DELETE", "/v1/queues/q".to_owned(), &none, "waiting_messages", 3),
        ("POST", "/v1/queues/q/purge".to_owned(), &none, "waiting_messages", 3),
        ("POST", "/v1/queues/q/reset".to_owned(), &json!({"to": "latest"}), "waiting_messages", 3),
        ("DELETE", "/v1/tables/t".to_owned(), &none, "rows", 3),
        ("POST", "/v1/tables/t/rebuild".to_owned(), &none, "rows", 0),
        ("POST", "/v1/tables/t/skip-damaged".to_owned(), &none, "records", 0),
        ("DELETE", "/registry/subjects/s".to_owned(), &none, "versions", 1),
        // The SDKs of version 0.7 ask this before their two requests.
        ("DELETE", "/registry/subjects/s?permanent=true".to_owned(), &none, "versions", 1),
        ("DELETE", "/registry/subjects/s/versions/1".to_owned(), &none, "versions", 1),
    ];
    let applied = async || frontend.get("/v1/cluster").await.ok()["metadata"]["applied"].clone();
    for (method, path, body, name, count) in cases {
        let mut asking = body.clone();
        asking["dry_run"] = true.into();
        let separator = if path.contains('?') { '&' } else { '?' };
        let forms = [
            (format!("{path}{separator}dry_run=true"), body),
            (format!("{path}{separator}dry_run=false"), &asking),
            (format!("/dry-run{path}"), body),
        ];
        for (path, body) in forms {
            // Periodic work also adds log entries, but not during each attempt.
            for attempt in 1.. {
                let before = applied().await;
                let response = frontend.call(method, &path, &[], body.to_string()).await;
                assert_eq!(response.status, 202, "{method} {path}: {response:?}");
                assert_eq!(response.json()["removes"][name], count, "{method} {path}: {response:?}");
                if applied().await == before {
                    break;
                }
                assert!(attempt < 5, "{method} {path} adds log entries");
            }
        }
    }
    let trimmed =
        frontend.call("DELETE", "/v1/topics/t/partitions/0/records?dry_run=false&before=1", &[], "").await;
    assert_eq!(trimmed.ok()["log_start_offset"], 1);
}

#[tokio::test(start_paused = true)]
async fn only_a_lower_setting_is_reported_as_removing() {
    let frontend = start().await;
    let dry_run = async |path: &str, body: Value| {
        frontend.call("PATCH", &format!("/dry-run/v1/{path}"), &[], body.to_string()).await.json()
    };
    let longer = json!({"settings": {"delete.grace.ms": "1d", "group.offsets.retention.ms": "30d"}});
    let name = frontend.get("/v1/cluster/name").await.ok()["name"].clone();
    let nothing = json!({"dry_run": true, "cluster": name, "removes": {}});
    assert_eq!(dry_run("cluster/settings", longer.clone()).await, nothing);
    frontend.call("PATCH", "/v1/cluster/settings", &[], longer.to_string()).await.ok();
    let reset = dry_run("cluster/settings", json!({"settings": {"delete.grace.ms": null}})).await;
    assert!(reset["note"].as_str().is_some_and(|note| note.contains("restore --until")), "{reset}");

    let topic = r#"{"partitions":1,"config":{"cleanup.policy":"compact","min.compaction.lag.ms":"30d"}}"#;
    frontend.call("PUT", "/v1/topics/t", &[], topic).await;
    frontend.post("/v1/topics/t/records", json!({"records": [{"key": "k", "value": "a"}]})).await.ok();
    for (lag, records) in [("1d", json!(1)), ("60d", Value::Null)] {
        let found = dry_run("topics/t", json!({"config": {"min.compaction.lag.ms": lag}})).await;
        assert_eq!(found["removes"]["records_if_keys_repeat"], records, "{found}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_in_any_form_purges_nothing() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    frontend.call("PUT", "/v1/queues/q", &[], r#"{"topics":["t"]}"#).await;
    frontend.append("t", "job").await.unwrap();
    let form = [("content-type", "application/x-www-form-urlencoded")];
    for body in [r#"{"dry_run": "true"}"#, "{dry_run:true}", "dry-run=1", r#"{"options":{"dryRun":["All"]}}"#]
    {
        frontend.call("POST", "/v1/queues/q/purge", &form, body).await.problem("invalid_value");
    }
    for (query, body) in
        [("", json!({"validate_only": true})), ("", json!({"ids": ["x"]})), ("?state=dead", json!({}))]
    {
        frontend.post(&format!("/v1/queues/q/purge{query}"), body).await.problem("invalid_value");
    }
    let twice = r#"{"dry_run":true,"dry_run":false}"#;
    for (query, body) in [("?validate_only=true", ""), ("?x=1?dry_run=true", ""), ("", twice)] {
        frontend.call("DELETE", &format!("/v1/queues/q{query}"), &[], body).await.problem("invalid_value");
    }
    for body in [r#"{"validate_only": true}"#, r#"{"validateOnly": true}"#] {
        frontend.call("DELETE", "/v1/topics/t", &[], body).await.problem("invalid_value");
    }
    assert_eq!(frontend.post("/v1/queues/q/receive", json!({})).await.ok()["messages"][0]["value"], "job");
    frontend.post("/v1/queues/q/purge?dry_run=false", json!({"dry_run": false})).await.ok();
}

#[tokio::test(start_paused = true)]
async fn data_may_contain_the_word() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let records = json!({"records": [{"value": {"dry_run": true}}]});
    frontend.post("/v1/topics/t/records?encoding=json&once=dry_run", records).await.ok();
    let schema = json!({"type": "record", "name": "r", "fields": [{"name": "dry_run", "type": "boolean"}]});
    frontend.post("/registry/subjects/s/versions", json!({"schema": schema.to_string()})).await.ok();
}
