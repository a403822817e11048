//! Goal: browsers run only the files of the console, and these never turn record data into HTML.
//! Method: checks of every file and its headers. `acceptance` tests the console in a real browser.

use std::collections::BTreeSet;

use http::StatusCode;

use super::support::{Frontend, Response, start, start_with};

/// Returns the page and all files that it refers to, directly or indirectly.
async fn files(frontend: &Frontend) -> Vec<(String, Response)> {
    let page = frontend.get("/console").await;
    assert_eq!(page.status, StatusCode::OK, "{page:?}");
    let mut remaining = vec!["/console".to_owned()];
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    while let Some(path) = remaining.pop() {
        if !seen.insert(path.clone()) {
            continue;
        }
        let response = frontend.get(&path).await;
        assert_eq!(response.status, StatusCode::OK, "{path} is missing");
        let text = text(&response);
        let folder = &path[..=path.rfind('/').unwrap()];
        for (before, base) in
            [("src=\"", "/"), ("href=\"", "/"), ("from \"./", folder), ("from \"../", "/console/")]
        {
            let names = text.split(before).skip(1).filter_map(|rest| rest.split('"').next());
            let files = names.filter(|name| !name.starts_with('#'));
            remaining.extend(files.map(|name| format!("{base}{name}")));
        }
        found.push((path, response));
    }
    found
}

fn text(response: &Response) -> String {
    String::from_utf8(response.body.to_vec()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_content_security_policy_allows_only_the_files_of_the_console() {
    let frontend = start().await;
    let files = files(&frontend).await;
    assert!(files.len() > 10, "only {} files", files.len());
    for (path, response) in &files {
        let policy = response.header("content-security-policy");
        for part in [
            "default-src 'none'",
            "script-src 'self'",
            "style-src 'self'",
            "connect-src 'self'",
            "img-src 'self'",
            "base-uri 'none'",
            "form-action 'none'",
            "frame-ancestors 'none'",
            "require-trusted-types-for 'script'",
            "trusted-types 'none'",
        ] {
            assert!(policy.split("; ").any(|found| found == part), "{path} lacks {part}: {policy}");
        }
        assert!(!policy.contains("unsafe"), "{path}: {policy}");
        assert_eq!(response.header("x-content-type-options"), "nosniff", "{path}");
        assert_eq!(response.header("referrer-policy"), "no-referrer", "{path}");
        assert_eq!(response.header("cache-control"), "no-cache", "{path}");
        let media_type = match path.rsplit_once('.').map(|(_, ending)| ending) {
            Some("js") => "text/javascript; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "text/html; charset=utf-8",
        };
        assert_eq!(response.header("content-type"), media_type, "{path}");
    }
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn no_file_creates_html_or_code_from_text() {
    let frontend = start().await;
    for (path, response) in files(&frontend).await {
        let text = text(&response);
        if path.ends_with(".js") {
            for forbidden in [
                "innerHTML",
                "outerHTML",
                "insertAdjacentHTML",
                "document.write",
                "createContextualFragment",
                "DOMParser",
                "setHTML",
                "srcdoc",
                "eval(",
                "Function(",
                "javascript:",
                "localStorage.setItem(TOKEN",
                "document.cookie",
            ] {
                assert!(!text.contains(forbidden), "{path} contains {forbidden}");
            }
            let external = text.split(['"', '`']).find(|piece| piece.starts_with("http"));
            assert_eq!(external, None, "{path} refers to another server");
        } else {
            let scripts = text.split("<script").skip(1);
            for script in scripts {
                let (tag, rest) = script.split_once('>').unwrap();
                assert!(tag.contains(" src=\""), "{path} has an inline script");
                assert!(rest.starts_with("</script>"), "{path} has an inline script");
            }
            assert!(!text.contains("<style"), "{path} has an inline style");
            let attributes = text.split_whitespace().filter_map(|word| word.split_once('='));
            for (name, _) in attributes {
                let is_inline = name == "style" || name.starts_with("on");
                assert!(!is_inline, "{path} has the attribute {name}");
            }
            assert!(!text.contains("@import") && !text.contains("url("), "{path} loads further styles");
        }
    }
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn only_the_action_component_can_send_a_change() {
    let frontend = start().await;
    let mut importers = Vec::new();
    for (path, response) in files(&frontend).await {
        let imports_change =
            |line: &str| line.ends_with("/api.js\";") && line.split([' ', ',']).any(|name| name == "change");
        if text(&response).lines().any(imports_change) {
            importers.push(path);
        }
    }
    assert_eq!(importers, ["/console/actions/action.js"]);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn files_in_the_browser_cache_are_not_sent_again() {
    let frontend = start().await;
    let mut tags = BTreeSet::new();
    for (path, response) in files(&frontend).await {
        let tag = response.header("etag").to_owned();
        assert!(tag.starts_with('"') && tag.ends_with('"'), "{path}: {tag}");
        for cached in [tag.clone(), format!("W/{tag}"), format!("\"x\", {tag}"), "*".to_owned()] {
            let again = frontend.call("GET", &path, &[("if-none-match", &cached)], "").await;
            assert_eq!(again.status, StatusCode::NOT_MODIFIED, "{path} with {cached}");
            assert!(again.body.is_empty(), "{path}");
            assert_eq!(again.header("etag"), tag, "{path}");
        }
        let other = frontend.call("GET", &path, &[("if-none-match", "\"x\"")], "").await;
        assert_eq!((other.status, &other.body), (StatusCode::OK, &response.body), "{path}");
        let head = frontend.call("HEAD", &path, &[], "").await;
        assert_eq!((head.status, head.header("etag")), (StatusCode::OK, tag.as_str()), "{path}");
        assert!(head.body.is_empty(), "{path}");
        assert_eq!(head.header("content-length"), response.body.len().to_string(), "{path}");
        assert!(tags.insert(tag), "{path} has the tag of another file");
    }
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn unknown_console_paths_and_methods_are_rejected() {
    let frontend = start().await;
    for path in ["/console/nothing.js", "/console/..%2fCargo.toml", "/console/index.html%00", "/console/a/b"]
    {
        let response = frontend.get(path).await;
        assert_eq!(response.status, StatusCode::NOT_FOUND, "{path}");
        response.problem("route_not_found");
    }
    let response = frontend.call("POST", "/console", &[], "{}").await;
    response.problem("method_not_allowed");
    let moved = frontend.get("/console/").await;
    assert_eq!((moved.status, moved.header("location")), (StatusCode::PERMANENT_REDIRECT, "../console"));
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_frontend_without_the_serve_role_has_no_console_and_no_kafka_port() {
    let frontend = start_with(|settings| {
        settings.roles = vec![carnax_frontend::Role::Maintain];
        settings.kafka.kafka_listen = Some("127.0.0.1:0".to_owned());
    })
    .await;
    assert_eq!(frontend.kafka, None);
    frontend.get("/console").await.problem("route_not_found");
    frontend.stop().await;
}
