//! JWTs in a function: the keys of their issuer are fetched once, and outlast a pause.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use carnax_lambda_runtime_emulator::http_event::function_url;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use super::function::Function;
use super::metadata;

/// An OpenID provider on loopback.
struct Issuer {
    url: String,
    key: Ed25519KeyPair,
    key_requests: Arc<AtomicUsize>,
    _server: AbortOnDropHandle<()>,
}

impl Issuer {
    async fn start() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
        let public = json!({"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": URL_SAFE_NO_PAD.encode(key.public_key())});
        let discovery = json!({"issuer": url, "jwks_uri": format!("{url}/keys")}).to_string();
        let key_requests = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&key_requests);
        let keys = move || async move {
            counter.fetch_add(1, Ordering::Relaxed);
            // The first login must arrive while the frontend is still fetching.
            tokio::time::sleep(Duration::from_millis(500)).await;
            json!({"keys": [public]}).to_string()
        };
        let router = Router::new()
            .route("/.well-known/openid-configuration", get(move || async move { discovery }))
            .route("/keys", get(keys));
        let server = tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        Self { url, key, key_requests, _server: AbortOnDropHandle::new(server) }
    }

    fn whoami(&self, subject: &str) -> Value {
        let claims = json!({"iss": self.url, "aud": "carnax", "sub": subject, "exp": 4_000_000_000_u64});
        let parts = [json!({"alg": "EdDSA", "kid": "1"}), claims];
        let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = URL_SAFE_NO_PAD.encode(self.key.sign(signed.as_bytes()));
        let mut event = function_url("GET", "/v1/whoami", "", None);
        event["headers"]["authorization"] = format!("Bearer {signed}.{signature}").into();
        event
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_fetched_once_for_a_cold_login_and_later_pauses_and_no_jwt_is_an_iam_caller() {
    let (metadata, issuer) = tokio::join!(metadata::start(), Issuer::start());
    Function::start(&metadata, &[]).await.create_topic("t", "{}").await;
    let identity =
        json!({"providers": [{"prefix": "", "issuer": issuer.url, "audience": "carnax"}]}).to_string();
    let role = "arn:aws:iam::123456789012:role/ops";
    let variables = [
        ("CARNAX_IDENTITY", identity.as_str()),
        ("CARNAX_ACCESS", "iam"),
        ("CARNAX_IAM_ADMINS", role),
        // Each pause counts as a long one.
        ("CARNAX_LAMBDA_STALE_MS", "0"),
    ];
    let function = Function::start(&metadata, &variables).await;
    // The first request needs no keys, and starts the fetch.
    assert_eq!(function.call(&function_url("GET", "/healthz", "", None)).await.0, 200);
    for user in ["ann", "bob", "eve"] {
        assert_eq!(function.call(&issuer.whoami(user)).await.1["principal"], format!("User:{user}"));
        assert_eq!(issuer.key_requests.load(Ordering::Relaxed), 1, "{user}");
    }
    let (status, problem) = function.call(&issuer.whoami(role)).await;
    assert!(status == 401 && problem["detail"].as_str().unwrap().contains("reserved"), "{problem}");
}
