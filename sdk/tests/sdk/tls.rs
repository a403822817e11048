//! Frontends with TLS: trusted and untrusted certificates.

use std::error::Error;
use std::sync::Arc;

use carnax::error::BuildError;
use carnax::{Client, ErrorCode, RequestError, SideEffects};
use carnax_test_certificates::{Authority, Issued};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

use crate::server::{Reply, Server, client_builder, in_time};

fn acceptor(issued: &Issued) -> TlsAcceptor {
    let chain = vec![CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap();
    #[expect(
        deprecated,
        reason = "the provider with post-quantum key exchange needs a second cryptography library"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = builder.unwrap().with_no_client_auth().with_single_cert(chain, key).unwrap();
    TlsAcceptor::from(Arc::new(config))
}

async fn server(issued: &Issued) -> Server {
    Server::start_with_tls(Some(acceptor(issued)), |_| async {
        Reply::problem(ErrorCode::TopicNotFound, |_| ())
    })
    .await
}

/// Sends a request. The server responds with `topic_not_found`.
async fn ask(client: &Client) -> RequestError {
    in_time(client.admin().topic_details("t")).await.unwrap_err()
}

fn chain(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}

#[tokio::test]
async fn a_configured_ca_is_trusted_and_host_names_are_checked() {
    let ca = Authority::new("ca");
    let other = Authority::new("other");
    let good = server(&ca.issue(&["127.0.0.1"])).await;
    // Each of the joined files had a byte order mark.
    let bundle = format!("\u{feff}{}\u{feff}{}", other.pem(), ca.pem());
    let client = client_builder([&good]).ca_certificates(bundle).build().unwrap();
    assert!(ask(&client).await.is(ErrorCode::TopicNotFound));
    assert_eq!(good.received_count(), 1);

    let misnamed = server(&ca.issue(&["elsewhere.example"])).await;
    for (server, trusted, reason) in
        [(&good, &other, "UnknownIssuer"), (&misnamed, &ca, "not valid for name \"127.0.0.1\"")]
    {
        let client = client_builder([server]).ca_certificates(trusted.pem()).build().unwrap();
        let error = ask(&client).await;
        assert!(matches!(error, RequestError::Untrusted { .. }), "{error:?}");
        assert!(!error.retryable() && error.side_effects() == SideEffects::None);
        let text = chain(&error);
        assert!(text.contains(reason) && text.contains(&server.url), "{text}");
    }
    assert_eq!(good.received_count(), 1);
    assert_eq!(misnamed.received_count(), 0);

    // The client uses another endpoint if one is untrusted.
    let client = client_builder([&misnamed, &good]).ca_certificates(ca.pem()).build().unwrap();
    assert!(ask(&client).await.is(ErrorCode::TopicNotFound));
}

#[tokio::test]
async fn the_system_cas_are_the_default_and_invalid_certificates_are_rejected() {
    let private = server(&Authority::new("ca").issue(&["127.0.0.1"])).await;
    match client_builder([&private]).build() {
        Ok(client) => assert!(matches!(ask(&client).await, RequestError::Untrusted { .. })),
        // The system has no CA certificates.
        Err(error) => assert!(matches!(error, BuildError::Certificates { .. }), "{error}"),
    }
    for invalid in ["", "-----BEGIN CERTIFICATE-----\nx\n-----END CERTIFICATE-----\n"] {
        let built = client_builder([&private]).ca_certificates(invalid).build();
        assert!(matches!(built, Err(BuildError::Certificates { .. })), "{built:?}");
    }
}

#[tokio::test]
async fn an_expired_certificate_is_a_retryable_error() {
    let ca = Authority::new("ca");
    let expired = server(&ca.issue_expired(&["127.0.0.1"])).await;
    let timeout = std::time::Duration::from_millis(300);
    let client = client_builder([&expired]).ca_certificates(ca.pem()).operation_timeout(timeout).build();
    let error = ask(&client.unwrap()).await;
    assert!(error.retryable(), "{error:?}");
    assert!(chain(&error).contains("expired"), "{}", chain(&error));
}

#[tokio::test]
async fn a_url_with_the_wrong_scheme_is_an_error_that_names_the_right_one() {
    let ca = Authority::new("ca");
    let encrypted = server(&ca.issue(&["127.0.0.1"])).await;
    let plain = Server::start(|_| async { Reply::problem(ErrorCode::TopicNotFound, |_| ()) }).await;
    for (server, scheme, other) in [(&encrypted, "https", "http"), (&plain, "http", "https")] {
        let wrong_url = server.url.replacen(scheme, other, 1);
        let client = || Client::builder().ca_certificates(ca.pem()).endpoints([wrong_url.clone()]);
        let error = ask(&client().build().unwrap()).await;
        assert!(matches!(error, RequestError::Connect { .. }) && !error.retryable(), "{error:?}");
        let text = chain(&error);
        assert!(text.contains(&wrong_url) && text.ends_with(&format!("use {}", server.url)), "{text}");
        // The client uses another endpoint.
        let client = client().endpoints([plain.url.clone()]).build().unwrap();
        assert!(ask(&client).await.is(ErrorCode::TopicNotFound));
    }
}
