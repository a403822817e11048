//! Goal: a silent connection holds up only its own request. Method: a TLS server that prefers HTTP/2, directly and behind a proxy.

use carnax_test_certificates::Authority;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;

async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(char::from(stream.read_u8().await.unwrap()));
    }
    head.to_lowercase()
}

#[tokio::test]
async fn a_request_passes_a_silent_connection_also_through_a_proxy() {
    let authority = Authority::new("test");
    let issued = authority.issue(&["localhost", "store.invalid"]);
    let certificate = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap();
    let mut tls = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate(&issued.certificate)], key)
        .unwrap();
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let acceptor = TlsAcceptor::from(Arc::new(tls));
    let mut roots = RootCertStore::empty();
    roots.add(certificate(&authority.pem())).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let proxies = Matcher::builder().all(format!("http://user:secret@127.0.0.1:{port}")).build();
    let sender = Sender::new(8, Arc::new(roots), proxies);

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
