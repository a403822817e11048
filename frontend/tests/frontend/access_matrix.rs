//! Goal: every route accepts exactly the tokens that have its permission.
//! Method: requests generated from the route table: each route × each kind of token, and each route × each single
//! grant. The permissions of routes that check the topics in the request body are listed in [`sufficient`].

use std::time::Duration;

use carnax_core::access::{Grant, Names, Operation};
use carnax_frontend::{Permission, Route, routes};
use carnax_rpc::acl::{self, ResourceType, granted_by};
use http::StatusCode;

use super::access::{Tokens, grant, on_all_groups, on_all_topics, on_cluster, on_groups, on_topics};
use super::support::{Frontend, Response, start_with};

const PREFIX: &str = "flights";
const OTHER: &str = "other";
const LOAD_TABLE: &str = "/iceberg/v1/namespaces/{namespace}/tables/{topic}";

/// Returns the path and body of a request with the topic and the group `flights-1`.
pub fn request(route: &Route) -> (String, &'static str) {
    let values = [
        ("{topic}", "flights-1"),
        ("{group}", "flights-1"),
        ("{transaction}", "flights-1"),
        // The queue must still exist for a receive, which needs a grant on its topics.
        ("{queue}", if route.method == "delete" { "flights-3" } else { "flights-2" }),
        ("{subject}", "flights-1-value"),
        ("{version}", "1"),
        ("{id}", if route.path.starts_with("/registry") { "1" } else { "01HF7YAT0300000000000060ZA" }),
        ("{guid}", "g"),
        ("{namespace}", "topics"),
        ("{partition}", "0"),
        ("{wakeup}", "w"),
        ("{erasure}", "1"),
        ("{producer}", "p"),
        ("{member}", "m"),
        ("{user}", "u"),
        ("{principal}", "User:u"),
        ("{mirror}", "m"),
        ("{node}", "77"),
        ("{token}", "unknown"),
        ("{*asset}", "app.js"),
    ];
    let path =
        values.into_iter().fold(route.path.to_owned(), |path, (name, value)| path.replace(name, value));
    assert!(!path.contains('{'), "{path} has an unknown parameter: add it to this test");
    let body = match (route.method, route.path) {
        ("post", "/v1/append") => r#"{"records":[{"topic":"flights-1","value":"x"}]}"#,
        ("post", "/v1/fetch") => r#"{"partitions":[{"topic":"flights-1","partition":0}]}"#,
        ("post", "/v1/groups/{group}/members") => r#"{"topics":["flights-1"]}"#,
        ("post", "/v1/groups/{group}/offsets") => {
            r#"{"offsets":[{"topic":"flights-1","partition":0,"offset":1}]}"#
        }
        ("post", "/v1/groups/{group}/offsets/reset") => r#"{"topics":["flights-1"],"to":"earliest"}"#,
        ("put", "/v1/queues/{queue}") | ("post", "/v1/queues/{queue}/declare") => {
            r#"{"topics":["flights-2"]}"#
        }
        ("post", "/v1/queues/{queue}/reset") => r#"{"to":"latest"}"#,
        ("post" | "put" | "patch", _) => "{}",
        _ => "",
    };
    (path, body)
}

async fn call(frontend: &Frontend, route: &Route, token: Option<&str>) -> Response {
    let (path, body) = request(route);
    let bearer = token.map(|token| format!("Bearer {token}"));
    let headers: Vec<_> = bearer.iter().map(|bearer| ("authorization", bearer.as_str())).collect();
    frontend.call(&route.method.to_uppercase(), &path, &headers, body).await
}

/// Whether the caller was authorized; the request may have failed for other reasons.
#[track_caller]
fn is_authorized(route: &Route, response: &Response) -> bool {
    match response.status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN if route.path.starts_with("/registry") => {
            assert!(matches!(response.outcome(), Err(40101 | 40301)), "{response:?}");
            false
        }
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN if route.path.starts_with("/iceberg") => {
            assert_eq!(response.json()["error"]["code"], response.status.as_u16());
            false
        }
        StatusCode::UNAUTHORIZED => {
            response.problem("unauthenticated");
            assert_eq!(response.header("www-authenticate"), "Bearer", "{route:?}");
            false
        }
        StatusCode::FORBIDDEN => {
            response.problem("forbidden");
            false
        }
        _ => true,
    }
}

/// Returns the alternatives of a route: a token with any one of these lists of grants is sufficient.
fn sufficient(route: &Route) -> Vec<Vec<Grant>> {
    // Every operation on a resource includes describing it.
    let including = |operation, resource_type, all: &[Operation]| -> Vec<Operation> {
        let operation = granted_by(operation, resource_type).unwrap();
        if operation == Operation::Describe { all.to_vec() } else { vec![operation] }
    };
    let on_topic =
        [Operation::Read, Operation::Write, Operation::Create, Operation::Alter, Operation::Describe];
    match route.permission {
        Permission::Public => vec![Vec::new()],
        Permission::ReadUrl => vec![vec![on_topics(&[Operation::Read], PREFIX)]],
        Permission::Topic(_) if route.path.ends_with("/undelete") => {
            vec![vec![on_topics(&[Operation::Alter, Operation::Create], PREFIX)]]
        }
        Permission::Topic(operation) | Permission::Subject(operation) | Permission::SomeTopic(operation) => {
            let operations = including(operation, ResourceType::Topic, &on_topic).into_iter();
            operations.map(|operation| vec![on_topics(&[operation], PREFIX)]).collect()
        }
        Permission::Group(operation) | Permission::Transaction(operation) => {
            // The caller needs read permission for the topics in the body.
            let reads = match (route.method, route.path) {
                (
                    "post",
                    "/v1/groups/{group}/members"
                    | "/v1/groups/{group}/offsets"
                    | "/v1/groups/{group}/offsets/reset"
                    | "/v1/queues/{queue}/receive"
                    | "/v1/queues/{queue}/purge"
                    | "/v1/queues/{queue}/reset",
                )
                | ("put", "/v1/queues/{queue}") => {
                    vec![on_topics(&[Operation::Read], PREFIX)]
                }
                _ => Vec::new(),
            };
            let is_group = matches!(route.permission, Permission::Group(_));
            let kind = if is_group { ResourceType::Group } else { ResourceType::TransactionalId };
            let on_group = [Operation::Group, Operation::Alter, Operation::Describe];
            let operations = including(operation, kind, &on_group).into_iter();
            operations
                .map(|operation| [vec![on_groups(&[operation], PREFIX)], reads.clone()].concat())
                .collect()
        }
        Permission::Cluster(acl::Operation::Admin) => Vec::new(),
        Permission::Cluster(operation) => {
            let operations =
                including(operation, ResourceType::Cluster, &[Operation::Alter, Operation::Describe])
                    .into_iter();
            operations.map(|operation| vec![on_cluster(operation)]).collect()
        }
        Permission::Checked => match (route.method, route.path) {
            // Any token is accepted; the response lists only permitted names (see `access`).
            (
                "get",
                "/v1/topics" | "/v1/deleted-topics" | "/v1/groups" | "/v1/queues" | "/v1/tables"
                | "/v1/table-versions" | "/v1/transactions" | "/v1/whoami" | "/v1/cluster/name",
            ) => {
                vec![vec![on_topics(&[Operation::Read], OTHER)]]
            }
            ("get", LOAD_TABLE) => vec![vec![on_topics(&[Operation::Read], PREFIX)]],
            ("get", path) if path.starts_with("/registry") || path.starts_with("/iceberg") => {
                vec![vec![on_topics(&[Operation::Read], OTHER)]]
            }
            ("post", "/v1/append") => vec![vec![on_topics(&[Operation::Write], PREFIX)]],
            ("post", "/v1/queues/{queue}/declare") => {
                let with_topic =
                    |operation| vec![on_groups(&[operation], PREFIX), on_topics(&[Operation::Read], PREFIX)];
                [Operation::Group, Operation::Alter].map(with_topic).into()
            }
            ("post", "/v1/fetch") => vec![vec![on_topics(&[Operation::Read], PREFIX)]],
            ("patch", "/v1/topics/{topic}") => vec![vec![on_topics(&[Operation::Alter], PREFIX)]],
            unknown => panic!("{unknown:?} checks its permission itself: add its grants to this test"),
        },
    }
}

/// Returns each valid single grant: on the names in the requests, on other names and on the cluster.
fn single_grants() -> Vec<Grant> {
    let mut grants = Vec::new();
    for operation in Operation::ALL {
        for names in [PREFIX, OTHER] {
            grants.extend([on_topics(&[operation], names), on_groups(&[operation], names)]);
        }
        grants.push(on_cluster(operation));
    }
    grants.retain(|grant| grant.check().is_ok());
    grants
}

async fn start() -> Frontend {
    let frontend = start_with(|settings| {
        // Calls that the fake metadata node does not support fail after this time.
        settings.calls.deadline = Duration::from_millis(300);
    })
    .await;
    frontend.create_topic("flights-1", 1).await;
    // For the queue, because an earlier route deletes the other topic.
    frontend.create_topic("flights-2", 1).await;
    frontend
}

#[tokio::test(start_paused = true)]
async fn every_route_rejects_invalid_tokens_and_tokens_without_its_permission() {
    let frontend = start().await;
    let tokens = Tokens::new(&frontend).await;
    let expired = tokens.create_expired().await;
    let revoked = tokens.create_revoked().await;
    let wrong = {
        let (id, _) = tokens.admin.rsplit_once('_').unwrap();
        format!("{id}_{}", "0".repeat(52))
    };
    let other = tokens
        .create(vec![
            on_topics(&[Operation::Read, Operation::Write, Operation::Create, Operation::Alter], OTHER),
            on_groups(&[Operation::Group], OTHER),
        ])
        .await;
    let invalid_tokens = [
        ("no token", None),
        ("a malformed token", Some("carnax_nonsense")),
        ("a wrong secret", Some(wrong.as_str())),
        ("an expired token", Some(expired.as_str())),
        ("a revoked token", Some(revoked.as_str())),
    ];
    let mut rows = 0;
    for route in routes() {
        let is_public = route.permission == Permission::Public;
        for (name, token) in invalid_tokens {
            let response = call(&frontend, route, token).await;
            assert_eq!(is_authorized(route, &response), is_public, "{route:?} with {name}: {response:?}");
            assert!(is_public || response.status == StatusCode::UNAUTHORIZED, "{route:?} with {name}");
            rows += 1;
        }
        let with_other = call(&frontend, route, Some(&other)).await;
        let is_list =
            route.method == "get" && route.permission == Permission::Checked && route.path != LOAD_TABLE;
        // Producers belong to no topic: write permission for any topic is sufficient.
        let accepts_any_topic =
            is_list || matches!(route.permission, Permission::Public | Permission::SomeTopic(_));
        assert_eq!(
            is_authorized(route, &with_other),
            accepts_any_topic,
            "{route:?} with another prefix: {with_other:?}"
        );
        let right = call(&frontend, route, Some(&tokens.admin)).await;
        assert!(is_authorized(route, &right), "{route:?} with an administrator's token: {right:?}");
        rows += 2;
    }
    assert!(rows > 250, "only {rows} rows");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn every_route_accepts_exactly_the_grants_of_its_permission() {
    let frontend = start().await;
    let tokens = Tokens::new(&frontend).await;
    let mut singles = Vec::new();
    for grant in single_grants() {
        singles.push((tokens.create(vec![grant.clone()]).await, grant));
    }
    for route in routes().filter(|route| route.permission != Permission::Public) {
        let sufficient = sufficient(route);
        for grants in &sufficient {
            // Deriving the keys of a new token takes as long as many requests.
            let token = match singles.iter().find(|(_, grant)| grants == std::slice::from_ref(grant)) {
                Some((token, _)) => token.clone(),
                None => tokens.create(grants.clone()).await,
            };
            let response = call(&frontend, route, Some(&token)).await;
            assert!(is_authorized(route, &response), "{route:?} with {grants:?}: {response:?}");
        }
        for (token, grant) in &singles {
            let is_list =
                route.method == "get" && route.permission == Permission::Checked && route.path != LOAD_TABLE;
            let on_prefix = |grant: &Grant| Grant { topics: prefix(PREFIX), ..grant.clone() };
            let is_sufficient = match route.permission {
                _ if is_list || grant.is_admin() => true,
                Permission::SomeTopic(_) if grant.topics.is_some() => {
                    sufficient.contains(&vec![on_prefix(grant)])
                }
                _ => sufficient.contains(&vec![grant.clone()]),
            };
            let response = call(&frontend, route, Some(token)).await;
            assert_eq!(
                is_authorized(route, &response),
                is_sufficient,
                "{route:?} with {grant:?}: {response:?}"
            );
        }
    }
    frontend.stop().await;
}

fn prefix(text: &str) -> Option<Names> {
    Some(Names::Prefix(text.to_owned()))
}

#[tokio::test(start_paused = true)]
async fn the_openapi_description_lists_the_same_routes_as_the_route_table() {
    let frontend = start_with(|_| {}).await;
    let description = frontend.get("/openapi.json").await.json();
    let mut described = Vec::new();
    for (path, item) in description["paths"].as_object().unwrap() {
        described.extend(item.as_object().unwrap().keys().map(|method| (method.clone(), path.clone())));
    }
    let mut table: Vec<_> = routes().map(|route| (route.method.to_owned(), route.path.to_owned())).collect();
    // The console is not part of the API.
    table.retain(|(_, path)| path != "/" && path != "/openapi.json" && !path.starts_with("/console"));
    // Confluent and Iceberg describe these APIs.
    table.retain(|(_, path)| !path.starts_with("/registry") && !path.starts_with("/iceberg"));
    described.sort();
    table.sort();
    assert_eq!(table, described);
    frontend.stop().await;
}

#[test]
fn the_documentation_lists_the_permission_of_every_route() {
    let mut sorted: Vec<_> = routes().collect();
    sorted.sort_by_key(|route| route.path);
    let mut by_permission = std::collections::BTreeMap::<String, Vec<String>>::new();
    for route in sorted {
        let name = format!("`{} {}`", route.method.to_uppercase(), route.path);
        by_permission.entry(route.permission.to_string()).or_default().push(name);
    }
    let rows: Vec<_> =
        by_permission.iter().map(|(needs, names)| format!("| {needs} | {} |", names.join("<br> "))).collect();
    let table = rows.join("\n");
    let page = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/permissions.md");
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.contains(&table), "docs/reference/permissions.md needs this table of routes:\n{table}");
}

#[tokio::test(start_paused = true)]
async fn grants_on_all_resources_do_not_include_administrator_routes() {
    let frontend = start().await;
    let tokens = Tokens::new(&frontend).await;
    let everything =
        [on_all_topics(), on_all_groups(), grant(&[Operation::Alter, Operation::Describe], None, None, true)];
    let token = tokens.create(everything.to_vec()).await;
    for route in routes() {
        let needs_administrator = route.permission == Permission::Cluster(acl::Operation::Admin);
        let response = call(&frontend, route, Some(&token)).await;
        assert_eq!(is_authorized(route, &response), !needs_administrator, "{route:?}: {response:?}");
    }
    frontend.stop().await;
}
