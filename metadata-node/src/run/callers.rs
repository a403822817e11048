//! Goal: each RPC call accepts exactly the callers that it is intended for.
//! Method: all calls of a real node, with every kind of certificate over real connections. The messages are empty,
//! because permission is decided by the certificate before the message is read.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, Request};
use carnax_object_store::MemoryStore;
use carnax_platform::clock::{Clock, SystemClock};
use carnax_platform::entropy::SystemEntropy;
use carnax_platform::network::TcpNetwork;
use carnax_platform::tls::ClusterTlsSettings;
use carnax_sqs::SqsQueues;
use carnax_test_certificates::{Authority, Files, Issued};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::*;
use crate::startup::identity::Disk;

const NODE: &str = "node.blue.carnax.internal";
const FRONTEND: &str = "frontend.blue.carnax.internal";
const DEADLINE: Duration = Duration::from_secs(10);
/// The gRPC status for HTTP status 403.
const PERMISSION_DENIED: &str = "7";

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    /// The call has reached its handler.
    Handled,
    /// The caller has no permission for this call.
    Forbidden,
    /// The connection was closed before the call.
    Disconnected,
}

/// The expected outcome, independent of the rules in the code.
fn expected(path: &str, caller: &str) -> Outcome {
    let name = path.rsplit('/').next().unwrap();
    let only_of_nodes = name.starts_with("Raft") || name == "ShareUpgradeWait";
    let of_nodes =
        only_of_nodes || ["AddNode", "DescribeCluster", "DescribeNodeHealth", "ReportUsage"].contains(&name);
    let of_frontends = !only_of_nodes;
    match caller {
        "node" if of_nodes => Outcome::Handled,
        "frontend" if of_frontends => Outcome::Handled,
        "both" => Outcome::Handled,
        "node" | "frontend" => Outcome::Forbidden,
        _ => Outcome::Disconnected,
    }
}

#[tokio::test]
#[ignore = "heavy"]
async fn heavy_each_call_accepts_only_its_intended_callers() {
    let ca = Authority::new("ca");
    let other = Authority::new("other");
    let dir = tempfile::tempdir().unwrap();
    let files = Files::write(dir.path(), &ca.issue(&[NODE]), &[&ca]).unwrap();
    let stop = CancellationToken::new();
    let (router, address) = Box::pin(start_node(settings(&files), &stop)).await;
    let calls: Vec<&str> = router.calls().map(|(path, _)| path).collect();
    assert!(calls.len() > 50 && calls.contains(&"/carnax.v1/RaftAppend"), "{calls:?}");

    let callers: BTreeMap<&str, Option<Issued>> = [
        ("no certificate", None),
        ("another authority", Some(other.issue(&[NODE, FRONTEND]))),
        ("another cluster", Some(ca.issue(&["node.red.carnax.internal", "frontend.red.carnax.internal"]))),
        ("no name", Some(ca.issue(&["carnax.internal"]))),
        ("expired", Some(ca.issue_expired(&[NODE, FRONTEND]))),
        ("frontend", Some(ca.issue(&[FRONTEND]))),
        ("node", Some(ca.issue(&[NODE]))),
        ("both", Some(ca.issue(&[NODE, FRONTEND]))),
    ]
    .into();
    for (caller, certificate) in &callers {
        let config = client(&ca, certificate.as_ref());
        for path in &calls {
            let outcome = tokio::time::timeout(DEADLINE, call(&config, address, path)).await.unwrap();
            assert_eq!(outcome, expected(path, caller), "{path} with {caller}");
        }
    }
    stop.cancel();
}

#[tokio::test]
async fn the_http_port_supports_tls_with_clients_that_prefer_http2() {
    let ca = Authority::new("ca");
    let dir = tempfile::tempdir().unwrap();
    let files = Files::write(dir.path(), &ca.issue(&[NODE]), &[&ca]).unwrap();
    let settings = Settings { http_tls: true, ..settings(&files) };
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    let tls = tls::open(&settings, &clock).unwrap();
    let listener = tls.listener(TcpNetwork.listen("127.0.0.1:0").await.unwrap());
    let address = listener.local_address().unwrap();
    let stop = CancellationToken::new();
    let routes = http::routes(&settings, Joined::default(), Waiting::default());
    let serving = tokio::spawn(http::serve_routes(listener, routes, stop.clone()));
    let mut config = ClientConfig::clone(&client(&ca, None));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let stream = TcpStream::connect(address).await.unwrap();
    let name = ServerName::try_from(NODE).unwrap();
    let mut stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await.unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
    stream.write_all(b"GET /healthz HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    stop.cancel();
    serving.await.unwrap();
}

/// Starts a cluster with a single node and TLS.
async fn start_node(settings: Settings, stop: &CancellationToken) -> (rpc::Router, SocketAddr) {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    let network = tls::open(&settings, &clock).unwrap().network(Arc::new(TcpNetwork));
    let components = Components {
        clock,
        entropy: Arc::new(SystemEntropy),
        network,
        object_store: Arc::new(MemoryStore::new()),
        queues: Arc::new(SqsQueues::default()),
        disk: Disk::Memory(Box::default()),
    };
    let listener = components.network.listen("127.0.0.1:0").await.unwrap();
    let address = listener.local_address().unwrap();
    let bootstrap = vec![address.to_string()];
    let settings = Settings { bootstrap, ..settings };
    let node = start(&settings, &components, &address.to_string(), None, Arc::default(), &Waiting::default())
        .await
        .unwrap();
    let router = router(&node.handle, stop);
    tokio::spawn(rpc::serve(listener, router.clone(), stop.clone().cancelled_owned()));
    (router, address)
}

fn settings(files: &Files) -> Settings {
    Settings {
        tls: ClusterTlsSettings {
            tls_cert: Some(files.cert.clone()),
            tls_key: Some(files.key.clone()),
            tls_ca: Some(files.ca.clone()),
            tls_cluster: Some("blue".parse().unwrap()),
            ..ClusterTlsSettings::default()
        },
        ..Settings::local("unused".into(), "memory://unused".parse().unwrap())
    }
}

fn client(ca: &Authority, certificate: Option<&Issued>) -> Arc<ClientConfig> {
    let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(der(&ca.pem())).unwrap();
    let builder = ClientConfig::builder_with_provider(carnax_platform::tls::provider());
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    let mut config = match certificate {
        Some(Issued { certificate, key }) => {
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
            builder.with_client_auth_cert(vec![der(certificate)], key).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config)
}

/// Sends a call with an empty message.
async fn call(config: &Arc<ClientConfig>, address: SocketAddr, path: &str) -> Outcome {
    let stream = TcpStream::connect(address).await.unwrap();
    let name = ServerName::try_from(NODE).unwrap();
    let stream = TlsConnector::from(Arc::clone(config)).connect(name, stream).await.unwrap();
    let Ok((mut sender, connection)) =
        http2::handshake::<_, _, Body>(TokioExecutor::new(), TokioIo::new(stream)).await
    else {
        return Outcome::Disconnected;
    };
    tokio::spawn(connection);
    let request = Request::post(format!("http://node{path}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Body::from(vec![0; 5]));
    match sender.send_request(request.unwrap()).await {
        Ok(response) if has_value(response.headers().get("grpc-status"), PERMISSION_DENIED) => {
            Outcome::Forbidden
        }
        Ok(response) => {
            assert_eq!(response.status(), 200, "unknown call");
            assert!(!has_value(response.headers().get("grpc-status"), "12"), "{path} has no handler");
            Outcome::Handled
        }
        Err(_) => Outcome::Disconnected,
    }
}

fn has_value(header: Option<&HeaderValue>, value: &str) -> bool {
    header.is_some_and(|header| header == value)
}
