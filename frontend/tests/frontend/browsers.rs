//! Goal: web pages of configured origins can use the API, and no others.
//! Method: the requests that browsers send, and the headers on which they decide.

use carnax_core::access::Grant;
use carnax_frontend::{Permission, routes};
use http::StatusCode;

use super::access::Tokens;
use super::support::{start, start_with};

const ORIGIN: &str = "https://app.example";
const PREFLIGHT: [(&str, &str); 3] = [
    ("origin", ORIGIN),
    ("access-control-request-method", "POST"),
    ("access-control-request-headers", "authorization,content-type"),
];

#[tokio::test(start_paused = true)]
async fn pages_of_configured_origins_can_use_the_api_and_read_its_errors() {
    let frontend = start_with(|settings| settings.cors.cors_origins = vec![ORIGIN.to_owned()]).await;
    frontend.create_topic("t", 1).await;
    let _tokens = Tokens::new(&frontend).await;

    // A preflight request has no token.
    let preflight = frontend.call("OPTIONS", "/v1/topics/t/records", &PREFLIGHT, "").await;
    assert_eq!(preflight.status, StatusCode::NO_CONTENT, "{preflight:?}");
    assert_eq!(preflight.header("access-control-allow-origin"), ORIGIN);
    assert_eq!(preflight.header("access-control-allow-headers"), "authorization,content-type");
    assert!(preflight.header("access-control-allow-methods").contains("POST"));

    let refused = frontend.call("GET", "/v1/topics", &[("origin", ORIGIN)], "").await;
    refused.problem("unauthenticated");
    assert_eq!(refused.header("access-control-allow-origin"), ORIGIN);
    let exposed = refused.header("access-control-expose-headers");
    assert!(exposed.contains("retry-after") && exposed.contains("carnax-next-offset"), "{exposed}");
    assert!(exposed.contains("server-timing"), "{exposed}");
    assert_eq!(refused.header("timing-allow-origin"), ORIGIN);
    assert_eq!(refused.header("vary"), "origin");

    let other = frontend.call("GET", "/healthz", &[("origin", "https://other.example")], "").await;
    assert_eq!(other.headers.get("access-control-allow-origin"), None);
    let mut preflight = PREFLIGHT;
    preflight[0].1 = "https://app.example.evil";
    let other = frontend.call("OPTIONS", "/v1/topics/t/records", &preflight, "").await;
    other.problem("method_not_allowed");
    assert_eq!(other.headers.get("access-control-allow-origin"), None);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn no_page_can_use_the_api_by_default() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    frontend.call("OPTIONS", "/v1/topics/t/records", &PREFLIGHT, "").await.problem("method_not_allowed");
    let response = frontend.call("GET", "/v1/topics", &[("origin", ORIGIN)], "").await;
    assert!(response.headers.keys().all(|name| !name.as_str().starts_with("access-control-")));
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn no_route_obeys_a_foreign_page_without_credentials() {
    let frontend = start().await;
    frontend.create_topic("1", 1).await;
    let pages = [
        (("origin", ORIGIN), "--cors-origins"),
        (("origin", "null"), "--cors-origins"),
        (("sec-fetch-site", "cross-site"), "--cors-origins"),
        (("host", "page.example:8080"), "--allowed-hosts"),
    ];

    for route in routes().filter(|route| route.permission != Permission::Public) {
        let segments =
            route.path.split('/').map(|segment| if segment.starts_with('{') { "1" } else { segment });
        let path = segments.collect::<Vec<_>>().join("/");
        for (header, setting) in pages {
            let response = frontend.call(&route.method.to_uppercase(), &path, &[header], "").await;
            assert_eq!(response.status, StatusCode::FORBIDDEN, "{route:?} {header:?}: {response:?}");
            assert!(String::from_utf8_lossy(&response.body).contains(setting), "{route:?}: {response:?}");
        }
    }

    // The catalog ignores a text that is no token.
    let dummy = [("authorization", "Bearer dummy"), ("host", "page.example")];
    assert_eq!(frontend.call("GET", "/iceberg/v1/config", &dummy, "").await.status, StatusCode::FORBIDDEN);
    frontend.call("GET", "/iceberg/v1/config", &dummy[..1], "").await.ok();

    // Probes and links to the console get no data.
    for path in ["/healthz", "/console"] {
        for (header, _) in pages {
            assert_eq!(frontend.call("GET", path, &[header], "").await.status, StatusCode::OK, "{path}");
        }
    }
    frontend.get("/v1/topics/1").await.ok();
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_setting_or_a_token_admits_another_origin_and_host() {
    let frontend = start_with(|settings| {
        settings.cors.cors_origins = vec![ORIGIN.to_owned()];
        settings.cors.hosts.allowed_hosts = vec!["carnax.example".to_owned()];
    })
    .await;
    let page = [("host", "carnax.example"), ("origin", ORIGIN), ("sec-fetch-site", "cross-site")];
    frontend.call("GET", "/v1/topics", &page, "").await.ok();

    let other = [("host", "other.example"), ("origin", "https://other.example:8443")];
    for (header, reason) in other.into_iter().zip(["host_not_allowed", "origin_not_allowed"]) {
        let refused = frontend.call("GET", "/v1/topics", &[header], "").await;
        assert_eq!(refused.problem("forbidden")["reason"], reason);
    }

    let token = Tokens::new(&frontend).await.create(vec![Grant::admin()]).await;
    let with_token = [other[0], other[1], ("authorization", &format!("Bearer {token}"))];
    frontend.call("GET", "/v1/topics", &with_token, "").await.ok();
    frontend.stop().await;
}
