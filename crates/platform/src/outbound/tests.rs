//! Goal: requests use the right proxy and keep their limits, and a silent connection holds up only its own request.
//! Method: listeners on the loopback address that act as servers and proxies.

use std::process::Command;

use bytes::Bytes;
use carnax_test_certificates::Authority;
use http::{Request, StatusCode};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;

const TIME_MAX: Duration = Duration::from_secs(30);

fn get(url: &str) -> Request<String> {
    Request::get(url).body(String::new()).unwrap()
}

async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(char::from(stream.read_u8().await.unwrap()));
    }
    head.to_lowercase()
}

/// The server prefers HTTP/2.
fn server_and_client() -> (TlsAcceptor, ClientConfig) {
    let authority = Authority::new("test");
    let issued = authority.issue(&["localhost", "store.invalid"]);
    let certificate = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap();
    let mut tls = ServerConfig::builder_with_provider(crate::tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate(&issued.certificate)], key)
        .unwrap();
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let acceptor = TlsAcceptor::from(Arc::new(tls));
    let mut roots = RootCertStore::empty();
    roots.add(certificate(&authority.pem())).unwrap();
    (acceptor, trusting(Arc::new(roots)))
}

#[tokio::test]
async fn a_request_passes_a_silent_connection_also_through_a_proxy() {
    let (acceptor, tls) = server_and_client();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let proxies = Matcher::builder().all(format!("http://user:secret@127.0.0.1:{port}")).build_lossy();
    let sender = Sender::new(8, tls, proxies);

    for host in ["localhost", "store.invalid"] {
        let mut exchanges = Vec::new();
        for _ in ["silent", "answered"] {
            let response =
                tokio::spawn(sender.call(HttpRequest::get(format!("https://{host}:{port}/key")).unwrap()));
            let (mut stream, _) = listener.accept().await.unwrap();
            if host != "localhost" {
                let head = read_head(&mut stream).await;
                assert!(
                    head.starts_with("connect store.invalid:") && head.contains("proxy-authorization"),
                    "{head}"
                );
                stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            }
            let mut stream = Box::new(acceptor.accept(stream).await.unwrap());
            let head = read_head(&mut stream).await;
            assert!(head.starts_with("get /key http/1.1") && head.contains("user-agent: carnax/"), "{head}");
            assert!(!head.contains("proxy-authorization"), "{head}");
            exchanges.push((response, stream));
        }
        let (response, mut stream) = exchanges.pop().unwrap();
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        stream.flush().await.unwrap();
        assert_eq!(response.await.unwrap().unwrap().status().as_u16(), 204);
    }
}

#[tokio::test]
async fn a_simple_client_reads_limited_responses_through_a_proxy() {
    let (acceptor, tls) = server_and_client();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxies =
        Matcher::builder().https(format!("http://{}", listener.local_addr().unwrap())).build_lossy();
    let client = SimpleClient(Sender::new(0, tls, proxies));

    for (bytes_max, expected) in
        [(4, Ok((StatusCode::FOUND, Bytes::from("body")))), (3, Err(RequestError::TooLarge(3)))]
    {
        let server = Box::pin(async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let head = read_head(&mut stream).await;
            assert!(head.starts_with("connect store.invalid:443 "), "{head}");
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            let mut stream = Box::new(acceptor.accept(stream).await.unwrap());
            read_head(&mut stream).await;
            stream
                .write_all(b"HTTP/1.1 302 Found\r\nlocation: /other\r\ncontent-length: 4\r\n\r\nbody")
                .await
                .unwrap();
            stream.flush().await.unwrap();
            stream
        });
        let sending = client.send(get("https://store.invalid/key"), TIME_MAX, bytes_max);
        let (response, _stream) = tokio::join!(sending, tokio::time::timeout(TIME_MAX, server));
        assert_eq!(response, expected);
    }
}

#[tokio::test]
async fn a_simple_client_reports_a_failed_handshake_and_a_silent_server() {
    let client = SimpleClient::new(Some(RootCertStore::empty()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();

    let sending = client.send(get(&format!("https://{address}/")), TIME_MAX, 0);
    let (response, ()) = tokio::join!(sending, async { drop(listener.accept().await) });
    assert!(matches!(response, Err(RequestError::Connect(_))), "{response:?}");

    let time_max = Duration::from_millis(20);
    let response = client.send(get(&format!("http://{address}/")), time_max, 0).await;
    assert_eq!(response, Err(RequestError::Timeout(time_max)));
}

/// A process cannot change its environment safely, so the test runs again in a child. It opens no connection.
#[test]
fn the_environment_selects_the_proxy() {
    const PROXY: &str = "http://proxy.invalid:3128/";
    if std::env::var("HTTPS_PROXY").as_deref() != Ok(PROXY) {
        let child = Command::new(std::env::current_exe().unwrap())
            .arg("the_environment_selects_the_proxy")
            .env_clear()
            .envs([("HTTPS_PROXY", PROXY), ("NO_PROXY", "internal.invalid")])
            .output()
            .unwrap();
        let report = String::from_utf8_lossy(&child.stdout);
        assert!(report.contains("ok. 1 passed"), "{report}");
        return;
    }
    let SimpleClient(sender) = SimpleClient::new(Some(RootCertStore::empty()));
    let proxy =
        |url: &str| sender.connector.proxy(&url.parse().unwrap()).map(|proxy| proxy.uri().to_string());
    assert_eq!(proxy("https://registry.invalid").as_deref(), Some(PROXY));
    for direct in ["https://registry.internal.invalid", "http://registry.invalid", "https://localhost"] {
        assert_eq!(proxy(direct), None, "{direct}");
    }
}
