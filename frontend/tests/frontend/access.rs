//! Goal: a token grants its permissions and nothing else until it is revoked, and its secret is never disclosed.
//! Method: a frontend with a fake metadata node. Tests advance the frontend's clock instead of waiting.

use std::time::Duration;

use carnax_core::access::{Grant, Names, Operation};
use carnax_core::http::{CreateTokenRequest, CreatedTokenResponse};
use carnax_core::quota::Quotas;
use http::StatusCode;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::network;
use super::support::{Frontend, Response, in_time, start, start_with, wait_until};

pub fn grant(operations: &[Operation], topics: Option<Names>, groups: Option<Names>, cluster: bool) -> Grant {
    Grant { operations: operations.iter().copied().collect(), topics, groups, cluster }
}

pub fn on_topics(operations: &[Operation], prefix: &str) -> Grant {
    grant(operations, Some(Names::Prefix(prefix.to_owned())), None, false)
}

pub fn on_groups(operations: &[Operation], prefix: &str) -> Grant {
    grant(operations, None, Some(Names::Prefix(prefix.to_owned())), false)
}

pub fn on_cluster(operation: Operation) -> Grant {
    grant(&[operation], None, None, true)
}

pub fn on_all_topics() -> Grant {
    use Operation::{Alter, Create, Describe, Read, Write};
    on_topics(&[Read, Write, Create, Alter, Describe], "")
}

pub fn on_all_groups() -> Grant {
    on_groups(&[Operation::Group, Operation::Alter, Operation::Describe], "")
}

/// Creates tokens with the token of an administrator.
pub struct Tokens<'a> {
    frontend: &'a Frontend,
    pub admin: String,
}

impl<'a> Tokens<'a> {
    /// Creates the first token, for the administrator.
    pub async fn new(frontend: &'a Frontend) -> Self {
        let response = create(frontend, None, request(vec![Grant::admin()])).await;
        assert_eq!(response.status, StatusCode::CREATED, "{response:?}");
        Self { frontend, admin: token_in(&response) }
    }

    pub async fn create(&self, grants: Vec<Grant>) -> String {
        self.create_with_quotas(grants, Quotas::default()).await
    }

    pub async fn create_with_quotas(&self, grants: Vec<Grant>, quotas: Quotas) -> String {
        let request = CreateTokenRequest { quotas, ..request(grants) };
        token_in(&create(self.frontend, Some(&self.admin), request).await)
    }

    pub async fn create_expired(&self) -> String {
        let request = CreateTokenRequest { expires_in_ms: Some(1_000), ..request(vec![Grant::admin()]) };
        let response = create(self.frontend, Some(&self.admin), request).await;
        self.frontend.metadata.advance(Duration::from_secs(1));
        token_in(&response)
    }

    pub async fn create_revoked(&self) -> String {
        let token = self.create(vec![Grant::admin()]).await;
        self.revoke(&token).await;
        token
    }

    pub async fn revoke(&self, token: &str) {
        let id = token.split('_').nth(1).unwrap();
        let revoked = self.call("DELETE", &format!("/v1/tokens/{id}"), &self.admin, "").await;
        assert_eq!(revoked.status, StatusCode::OK, "{revoked:?}");
    }

    pub async fn call(&self, method: &str, path: &str, token: &str, body: &str) -> Response {
        let bearer = format!("Bearer {token}");
        self.frontend.call(method, path, &[("authorization", &bearer)], body.to_owned()).await
    }
}

fn request(grants: Vec<Grant>) -> CreateTokenRequest {
    CreateTokenRequest {
        description: "test".to_owned(),
        grants,
        expires_in_ms: None,
        quotas: Quotas::default(),
    }
}

async fn create(frontend: &Frontend, admin: Option<&str>, request: CreateTokenRequest) -> Response {
    let bearer = admin.map(|admin| format!("Bearer {admin}"));
    let headers: Vec<_> = bearer.iter().map(|bearer| ("authorization", bearer.as_str())).collect();
    frontend.call("POST", "/v1/tokens", &headers, serde_json::to_vec(&request).unwrap()).await
}

fn token_in(response: &Response) -> String {
    assert_eq!(response.status, StatusCode::CREATED, "{response:?}");
    assert_eq!(response.header("cache-control"), "no-store");
    serde_json::from_slice::<CreatedTokenResponse>(&response.body).unwrap().token
}

fn names(response: &Response, list: &str, name: &str) -> Vec<String> {
    assert_eq!(response.status, StatusCode::OK, "{response:?}");
    let rows = response.json()[list].as_array().unwrap().clone();
    rows.iter().map(|row| row[name].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_frontend_on_a_loopback_address_needs_no_token_until_the_first_one_exists() {
    let frontend = start().await;
    frontend.create_topic("flights", 1).await;
    let early = create(&frontend, None, request(vec![on_all_topics()])).await;
    early.problem("invalid_value");
    let tokens = Tokens::new(&frontend).await;
    frontend.get("/v1/topics").await.problem("unauthenticated");
    let listed = tokens.call("GET", "/v1/topics", &tokens.admin, "").await;
    assert_eq!(names(&listed, "topics", "name"), ["flights"]);
    frontend.get("/healthz").await.json();
    frontend.stop().await;

    let frontend = start_with(|settings| settings.access = Some(carnax_frontend::AccessRule::Tokens)).await;
    frontend.get("/v1/topics").await.problem("unauthenticated");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_caller_sees_only_the_topics_and_groups_of_its_token() {
    let frontend = start().await;
    for topic in ["a", "flights-1", "flights-2", "g", "z"] {
        frontend.create_topic(topic, 1).await;
    }
    let commit = json!({"offsets": [
        {"topic": "a", "partition": 0, "offset": 0},
        {"topic": "flights-1", "partition": 0, "offset": 0},
    ]});
    for group in ["billing", "flights-x", "z"] {
        let path = format!("/v1/groups/{group}/offsets");
        let committed = frontend.call("POST", &path, &[], commit.to_string()).await;
        assert_eq!(committed.status, StatusCode::OK, "{committed:?}");
    }
    let tokens = Tokens::new(&frontend).await;
    let reader = tokens
        .create(vec![on_topics(&[Operation::Read], "flights"), on_groups(&[Operation::Group], "flights")])
        .await;
    let listed = tokens.call("GET", "/v1/topics", &reader, "").await;
    assert_eq!(names(&listed, "topics", "name"), ["flights-1", "flights-2"]);
    let page = tokens.call("GET", "/v1/topics?limit=1", &reader, "").await;
    assert_eq!(
        (names(&page, "topics", "name").len(), page.json()["next_after"].as_str()),
        (1, Some("flights-1"))
    );
    let last = tokens.call("GET", "/v1/topics?limit=1&after=flights-1", &reader, "").await;
    assert_eq!(names(&last, "topics", "name"), ["flights-2"]);
    assert!(last.json().get("next_after").is_none(), "no hint at topics beyond the grant: {last:?}");
    let groups = tokens.call("GET", "/v1/groups", &reader, "").await;
    assert_eq!(names(&groups, "groups", "group"), ["flights-x"]);
    assert!(groups.json()["groups"][0].get("lag").is_none(), "it would count records of hidden topics");
    let of_topic = tokens.call("GET", "/v1/groups?topic=flights-1", &reader, "").await;
    assert_eq!(of_topic.json()["groups"][0]["lag"], 0, "{of_topic:?}");
    let refused = tokens.call("GET", "/v1/groups?topic=a", &reader, "").await.problem("forbidden");
    assert_eq!(refused["reason"], "missing_permission");
    let offsets = tokens.call("GET", "/v1/groups/flights-x/offsets", &reader, "").await;
    assert_eq!(names(&offsets, "offsets", "topic"), ["flights-1"]);
    // The response does not reveal whether the topic exists.
    for topic in ["a", "nowhere"] {
        tokens.call("GET", &format!("/v1/topics/{topic}"), &reader, "").await.problem("forbidden");
    }
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn topics_and_groups_in_a_request_body_need_permission_too() {
    let frontend = start().await;
    frontend.create_topic("flights-1", 1).await;
    frontend.create_topic("orders", 1).await;
    let tokens = Tokens::new(&frontend).await;
    let token = tokens
        .create(vec![
            on_topics(&[Operation::Read, Operation::Write], "flights-"),
            on_groups(&[Operation::Group], "flights-"),
        ])
        .await;
    let record = json!({"topic": "flights-1", "value": "x"});
    let to_orders = json!({"topic": "orders", "value": "x"});
    let condition = json!({"topic": "orders", "partition": 0, "expected_next_offset": 0});
    let moved = |topic: &str| json!([{"topic": topic, "partition": 0, "from": null, "to": 1}]);
    let group = |group: &str, topic: &str| json!({"group": group, "offsets": moved(topic)});
    let offsets = |topic: &str| json!({"offsets": [{"topic": topic, "partition": 0, "offset": 0}]});
    let append = "/v1/append";
    let members = "/v1/groups/flights-g/members";
    let commit = "/v1/groups/flights-h/offsets";
    let reset = "/v1/groups/flights-h/offsets/reset";
    let cases = [
        (append, json!({"records": [record]}), true),
        (append, json!({"records": [record, to_orders]}), false),
        (append, json!({"records": [record], "conditions": [condition]}), false),
        (append, json!({"records": [record], "group": group("flights-x", "flights-1")}), true),
        (append, json!({"records": [record], "group": group("billing", "flights-1")}), false),
        (append, json!({"records": [record], "group": group("flights-y", "orders")}), false),
        (members, json!({"topics": ["flights-1"]}), true),
        (members, json!({"topics": ["flights-1", "orders"]}), false),
        (members, json!({"patterns": ["flights-*"]}), true),
        (members, json!({"patterns": ["*"]}), false),
        (commit, offsets("flights-1"), true),
        (commit, offsets("orders"), false),
        (reset, json!({"topics": ["flights-1"], "to": "earliest"}), true),
        (reset, json!({"topics": ["orders"], "to": "earliest"}), false),
    ];
    for (path, body, allowed) in cases {
        let response = tokens.call("POST", path, &token, &body.to_string()).await;
        if allowed {
            assert_eq!(response.status, StatusCode::OK, "{path} {body}: {response:?}");
        } else {
            response.problem("forbidden");
        }
    }
    // A reset of all committed offsets would include a topic without permission.
    let committed = tokens.call("POST", commit, &tokens.admin, &offsets("orders").to_string()).await;
    assert_eq!(committed.status, StatusCode::OK, "{committed:?}");
    tokens.call("POST", reset, &token, r#"{"to":"earliest"}"#).await.problem("forbidden");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_append_with_a_permitted_topic_name_and_the_id_of_another_topic_is_rejected() {
    let frontend = start().await;
    frontend.create_topic("flights-1", 1).await;
    frontend.create_topic("orders", 1).await;
    let other_id = frontend.get("/v1/topics/orders").await.json()["topic_id"].as_str().unwrap().to_owned();
    let tokens = Tokens::new(&frontend).await;
    let token = tokens.create(vec![on_topics(&[Operation::Write], "flights-")]).await;
    let bearer = format!("Bearer {token}");
    let headers = |key| {
        [("authorization", bearer.as_str()), ("idempotency-key", key), ("carnax-topic-id", other_id.as_str())]
    };
    let body = r#"{"records":[{"value":"forged","partition":0}]}"#;
    let plain = frontend.call("POST", "/v1/topics/flights-1/records", &headers("k1"), body).await;
    plain.problem("topic_recreated");
    let body = json!({"records": [
        {"topic": "flights-1", "topic_id": other_id, "partition": 0, "value": "forged"},
    ]});
    let atomic = frontend.call("POST", "/v1/append", &headers("k2")[..2], body.to_string()).await;
    atomic.problem("topic_recreated");
    let condition =
        json!({"topic": "flights-1", "topic_id": other_id, "partition": 0, "expected_next_offset": 9});
    let body = json!({"records": [{"topic": "flights-1", "value": "x"}], "conditions": [condition]});
    let conditional = frontend.call("POST", "/v1/append", &headers("k3")[..2], body.to_string()).await;
    conditional.problem("topic_recreated");
    for topic in ["orders", "flights-1"] {
        let path = format!("/v1/topics/{topic}/partitions/0/records?offset=0");
        let read = tokens.call("GET", &path, &tokens.admin, "").await;
        assert_eq!(read.json()["high_watermark"], 0, "{topic}: {read:?}");
    }
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn requests_and_streams_with_a_revoked_token_end_within_ten_seconds() {
    let frontend = start().await;
    frontend.create_topic("flights", 1).await;
    let tokens = Tokens::new(&frontend).await;
    let token = tokens.create(vec![on_topics(&[Operation::Read], "flights")]).await;
    let path = "/v1/topics/flights/partitions/0/records?offset=0";
    assert_eq!(tokens.call("GET", path, &token, "").await.status, StatusCode::OK);
    let mut stream = network::connect(&frontend.address).await;
    let request = format!(
        "GET {path} HTTP/1.1\r\nhost: x\r\naccept: text/event-stream\r\nconnection: close\r\nauthorization: bearer {token}\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut start = [0; 15];
    in_time("the response arrives", stream.read_exact(&mut start)).await.unwrap();
    assert_eq!(&start, b"HTTP/1.1 200 OK");

    tokens.revoke(&token).await;
    frontend.clock.advance(Duration::from_secs(10));
    let rejected = tokens.call("GET", path, &token, "").await;
    assert_eq!(rejected.problem("unauthenticated")["retryable"], false);
    let mut rest = Vec::new();
    in_time("the connection ends", stream.read_to_end(&mut rest)).await.unwrap();
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_cached_token_stays_valid_for_a_limited_time_without_a_metadata_quorum() {
    let frontend = start_with(|settings| {
        settings.calls.deadline = Duration::from_millis(300);
        settings.calls.try_timeout = Duration::from_millis(100);
    })
    .await;
    let tokens = Tokens::new(&frontend).await;
    let scraper = tokens.create(vec![on_cluster(Operation::Describe)]).await;
    let unseen = tokens.create(vec![on_cluster(Operation::Describe)]).await;
    assert_eq!(tokens.call("GET", "/metrics", &scraper, "").await.status, StatusCode::OK);
    frontend.metadata.set_quorum_lost(true);
    frontend.clock.advance(Duration::from_secs(6));
    assert_eq!(
        tokens.call("GET", "/metrics", &scraper, "").await.status,
        StatusCode::OK,
        "the cached token is still valid"
    );
    tokens.call("GET", "/metrics", &unseen, "").await.problem("no_quorum");
    frontend.clock.advance(Duration::from_secs(3));
    tokens.call("GET", "/metrics", &scraper, "").await.problem("no_quorum");
    frontend.metadata.set_quorum_lost(false);
    wait_until("the token is accepted again", async || {
        tokens.call("GET", "/metrics", &scraper, "").await.status == StatusCode::OK
    })
    .await;
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn tokens_are_listed_and_altered_and_their_secrets_are_never_shown() {
    let frontend = start().await;
    let tokens = Tokens::new(&frontend).await;
    let token = tokens.create(vec![on_topics(&[Operation::Read], "flights")]).await;
    let [_, id, secret] = token.split('_').collect::<Vec<_>>()[..] else { panic!("malformed token") };
    let list = tokens.call("GET", "/v1/tokens", &tokens.admin, "").await;
    let listed = list.json()["tokens"].as_array().unwrap().clone();
    assert_eq!(listed.len(), 2);
    assert!(
        listed.iter().all(|token| token.get("hash").is_none() && token.get("token").is_none()),
        "{list:?}"
    );
    let entry = listed.iter().find(|listed| listed["id"] == id).unwrap();
    assert_eq!((&entry["description"], entry.get("last_used")), (&json!("test"), None));

    let wider = json!({"description": "wider", "expires_in_ms": 60_000, "quotas": {"fetch_bytes_per_second": 9},
        "grants": [{"operations": ["read"], "topics": {"prefix": ""}}]});
    let path = format!("/v1/tokens/{id}");
    let altered = tokens.call("PATCH", &path, &tokens.admin, &wider.to_string()).await.json();
    assert_eq!((&altered["description"], &altered["quotas"]), (&json!("wider"), &wider["quotas"]));
    assert!(altered["expires"].as_i64() > altered["created"].as_i64());
    let endless = tokens.call("PATCH", &path, &tokens.admin, r#"{"expires_in_ms":null}"#).await.json();
    assert!(endless.get("expires").is_none() && endless["description"] == "wider", "{endless}");
    // The use of the token is recorded, and no response or metric contains its secret.
    let created = tokens.call("PUT", "/v1/topics/elsewhere", &tokens.admin, "{}").await;
    assert_eq!(created.status, StatusCode::CREATED, "{created:?}");
    let read = tokens.call("GET", "/v1/topics/elsewhere", &token, "").await;
    assert_eq!(read.status, StatusCode::OK, "{read:?}");
    let mut shown = vec![tokens.call("GET", "/v1/tokens", &tokens.admin, "").await];
    assert!(shown[0].json()["tokens"].as_array().unwrap().iter().all(|token| token["last_used"].is_i64()));
    shown.push(tokens.call("GET", "/metrics", &tokens.admin, "").await);
    for wrong in [&token[..token.len() - 1], &format!("{token}x"), &format!("{token} {token}")] {
        shown.push(tokens.call("GET", "/v1/topics", wrong, "").await);
    }
    shown.push(tokens.call("DELETE", &format!("/v1/tokens/{token}"), &tokens.admin, "").await);
    shown.push(tokens.call("DELETE", "/v1/topics/elsewhere", &token, "").await);
    for response in shown {
        let text = format!("{:?} {}", response.headers, String::from_utf8_lossy(&response.body));
        assert!(!text.contains(&secret[..20]), "{text}");
    }
    tokens.call("DELETE", "/v1/tokens/unknown", &tokens.admin, "").await.problem("token_not_found");
    frontend.stop().await;
}

/// Callers can neither detect nor block the requests of others by using their idempotency keys.
#[tokio::test(start_paused = true)]
async fn idempotency_keys_are_separate_for_each_token() {
    let frontend = start().await;
    frontend.create_topic("flights", 1).await;
    let tokens = Tokens::new(&frontend).await;
    let mut offsets = Vec::new();
    for _ in 0..2 {
        let token = tokens.create(vec![on_topics(&[Operation::Write], "")]).await;
        let headers = [("authorization", &*format!("Bearer {token}")), ("idempotency-key", "k")];
        for _ in 0..2 {
            let body = r#"{"records":[{"value":"x"}]}"#;
            let response = frontend.call("POST", "/v1/topics/flights/records", &headers, body).await;
            offsets.push(response.json()["results"][0]["base_offset"].as_u64().unwrap());
        }
    }
    assert_eq!(offsets, [0, 0, 1, 1]);
    frontend.stop().await;
}
