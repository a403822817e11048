//! Tests TLS between members of a cluster, rejected clients and reloaded files, with real connections on loopback and
//! certificates of two authorities and two clusters.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use carnax_test_certificates::{Authority, Files, Issued};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;

use super::{
    ClusterTls, ClusterTlsSettings, HttpVersions, Part, Roles, ServerTls, TlsError, TlsFiles, TlsNetwork,
};
use crate::clock::SystemClock;
use crate::network::{Connection, Listener, Network, Peer, TcpNetwork};

const NODE: &str = "node.blue.carnax.internal";
const FRONTEND: &str = "frontend.blue.carnax.internal";

struct Member {
    files: Files,
    tls: ClusterTls,
    _dir: TempDir,
}

impl Member {
    fn new(issued: &Issued, trusted: &[&Authority], cluster: &str, part: Part) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::write(dir.path(), issued, trusted).unwrap();
        let tls = open(&files, cluster, part).unwrap();
        Self { files, tls, _dir: dir }
    }

    fn network(&self) -> TlsNetwork {
        self.tls.network(Arc::new(TcpNetwork))
    }
}

fn open(files: &Files, cluster: &str, part: Part) -> Result<ClusterTls, TlsError> {
    let settings = ClusterTlsSettings {
        tls_cert: Some(files.cert.clone()),
        tls_key: Some(files.key.clone()),
        tls_ca: Some(files.ca.clone()),
        tls_cluster: Some(cluster.parse().unwrap()),
        ..ClusterTlsSettings::default()
    };
    ClusterTls::open(&settings, part, Arc::new(SystemClock::new()))
        .map(|tls| tls.expect("all settings are given"))
}

/// Echoes bytes on all connections and returns the identity of their peers.
async fn echo(network: &dyn Network) -> (String, mpsc::UnboundedReceiver<Peer>) {
    let listener = network.listen("127.0.0.1:0").await.unwrap();
    let address = listener.local_address().unwrap().to_string();
    (address, echo_at(listener))
}

fn echo_at(mut listener: Box<dyn Listener>) -> mpsc::UnboundedReceiver<Peer> {
    let (sender, receiver) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((mut connection, _)) = listener.accept().await {
            let _ = sender.send(connection.peer());
            tokio::spawn(async move {
                while let Ok(byte) = connection.read_u8().await {
                    let written = async { connection.write_u8(byte).await.and(connection.flush().await) };
                    if written.await.is_err() {
                        return;
                    }
                }
            });
        }
    });
    receiver
}

async fn talk(connection: &mut Connection) -> io::Result<()> {
    connection.write_u8(7).await?;
    connection.flush().await?;
    assert_eq!(connection.read_u8().await?, 7);
    Ok(())
}

/// Returns an error if the server does not answer.
async fn try_talk(network: &dyn Network, address: &str) -> Result<(), String> {
    let talked = async { talk(&mut network.connect(address).await?).await };
    talked.await.map_err(|error| error.to_string())
}

#[tokio::test]
async fn members_of_a_cluster_connect_with_their_roles() {
    let ca = Authority::new("ca");
    let server = Member::new(&ca.issue(&[NODE]), &[&ca], "blue", Part::Node);
    let (address, mut peers) = echo(&server.network()).await;
    let roles = |node, frontend| Peer::Member(Roles { node, frontend });
    for (names, part, expected) in [
        (&[NODE][..], Part::Node, roles(true, false)),
        (&[FRONTEND], Part::Frontend, roles(false, true)),
        (&["elsewhere", FRONTEND, NODE], Part::Frontend, roles(true, true)),
    ] {
        let client = Member::new(&ca.issue(names), &[&ca], "blue", part);
        assert_eq!(try_talk(&client.network(), &address).await, Ok(()));
        assert_eq!(peers.recv().await, Some(expected));
    }
    assert_eq!(server.tls.status().handshakes_failed, 0);
    assert!(server.tls.status().expires.unwrap() > server.tls.status().loaded);
}

#[tokio::test]
async fn failed_handshakes_of_a_client_leave_one_line_and_health_checks_none() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(Arc::new(log.reopen().unwrap()));
    tracing::subscriber::set_global_default(subscriber.finish()).unwrap();
    let ca = Authority::new("ca");
    let server = Member::new(&ca.issue(&[NODE]), &[&ca], "blue", Part::Node);
    let (address, _peers) = echo(&server.network()).await;
    let port = format!("port={} ", address.rsplit_once(':').unwrap().1);
    for (failed, (sent, expected)) in (1..).zip([("", 0), ("GET / HTTP/1.1", 1), ("GET / HTTP/1.1", 1)]) {
        let mut client = TcpStream::connect(&address).await.unwrap();
        client.write_all(sent.as_bytes()).await.unwrap();
        client.shutdown().await.unwrap();
        client.read_to_end(&mut Vec::new()).await.unwrap();
        while server.tls.status().handshakes_failed < failed {
            tokio::task::yield_now().await;
        }
        let lines = std::fs::read_to_string(log.path()).unwrap();
        assert_eq!(lines.lines().filter(|line| line.contains(&port)).count(), expected, "{lines}");
    }
}

#[tokio::test]
async fn other_clients_are_rejected_and_do_not_affect_members() {
    let ca = Authority::new("ca");
    let other = Authority::new("other");
    let namesake = Authority::new("ca");
    let server = Member::new(&ca.issue(&[NODE]), &[&ca], "blue", Part::Node);
    let (address, mut peers) = echo(&server.network()).await;
    let friend = Member::new(&ca.issue(&[FRONTEND]), &[&ca], "blue", Part::Frontend);
    let mut standing = friend.network().connect(&address).await.unwrap();
    talk(&mut standing).await.unwrap();
    // This connection sends nothing and remains open while others are served.
    let _silent = TcpStream::connect(&address).await.unwrap();

    let red = "frontend.red.carnax.internal";
    let invalid_clients = [
        ("another authority", other.issue(&[FRONTEND]), "UnknownCA"),
        ("an authority with the same name", namesake.issue(&[FRONTEND]), "DecryptError"),
        ("an expired certificate", ca.issue_expired(&[FRONTEND]), "Expired"),
    ];
    for (who, issued, alert) in invalid_clients {
        let client = Member::new(&issued, &[&ca], "blue", Part::Frontend);
        let error = try_talk(&client.network(), &address).await.unwrap_err();
        assert!(error.contains(alert), "{who}: {error}");
    }
    // Another cluster with the same authority: each side rejects the other one.
    let neighbour = Member::new(&ca.issue(&[red, "node.red.carnax.internal"]), &[&ca], "red", Part::Node);
    let error = try_talk(&neighbour.network(), &address).await.unwrap_err();
    assert!(error.contains(NODE) && error.contains("node.red"), "{error}");
    let error = plain_client(&ca, &address, Some(&ca.issue(&[red]))).await.unwrap_err();
    assert!(error.contains("BadCertificate"), "{error}");
    let error = plain_client(&ca, &address, None).await.unwrap_err();
    assert!(error.contains("CertificateRequired"), "{error}");
    let mut rubbish = TcpStream::connect(&address).await.unwrap();
    rubbish.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    rubbish.read_to_end(&mut Vec::new()).await.unwrap();

    talk(&mut standing).await.unwrap();
    assert_eq!(try_talk(&friend.network(), &address).await, Ok(()));
    assert_eq!(server.tls.status().handshakes_failed, 7);
    assert_eq!((neighbour.tls.status().handshakes_failed, friend.tls.status().handshakes_failed), (1, 0));
    let frontend = Some(Peer::Member(Roles { node: false, frontend: true }));
    assert_eq!((peers.recv().await, peers.recv().await, peers.try_recv().ok()), (frontend, frontend, None));
}

/// A client that does not verify the server's name and presents any certificate.
async fn plain_client(ca: &Authority, address: &str, shows: Option<&Issued>) -> Result<(), String> {
    let dir = tempfile::tempdir().unwrap();
    let files = Files::write(dir.path(), &ca.issue(&["x"]), &[ca]).unwrap();
    let roots: RootCertStore = super::files::roots(&files.ca, ca.pem().as_bytes()).unwrap();
    let builder = ClientConfig::builder_with_provider(crate::tls::provider());
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    let mut config = match shows {
        Some(issued) => {
            let chain = super::files::chain(&files.cert, issued.certificate.as_bytes()).unwrap();
            let key = super::files::key(&files.key, issued.key.as_bytes()).unwrap();
            builder.with_client_auth_cert(chain, key).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    let name = ServerName::try_from(NODE).unwrap();
    let stream = TcpStream::connect(address).await.unwrap();
    let talked = async {
        let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
        talk(&mut Connection::new(stream)).await
    };
    talked.await.map_err(|error| error.to_string())
}

#[tokio::test]
async fn authorities_and_certificates_are_replaced_without_interruption() {
    let old = Authority::new("old");
    let new = Authority::new("new");
    let server = Member::new(&old.issue(&[NODE]), &[&old], "blue", Part::Node);
    let client = Member::new(&old.issue(&[FRONTEND]), &[&old], "blue", Part::Frontend);
    let (address, _peers) = echo(&server.network()).await;
    let network = client.network();
    let mut standing = network.connect(&address).await.unwrap();
    let loaded = server.tls.loaded.configs();
    server.tls.loaded.reload();
    assert!(Arc::ptr_eq(&loaded, &server.tls.loaded.configs()), "unchanged files are not reloaded");

    // Trusts both authorities, then replaces the certificates one by one, then trusts only the new authority.
    let steps: [&dyn Fn(); 4] = [
        &|| {
            server.files.trust(&[&old, &new]).unwrap();
            client.files.trust(&[&old, &new]).unwrap();
        },
        &|| server.files.put(&new.issue(&[NODE])).unwrap(),
        &|| client.files.put(&new.issue(&[FRONTEND])).unwrap(),
        &|| {
            server.files.trust(&[&new]).unwrap();
            client.files.trust(&[&new]).unwrap();
        },
    ];
    for step in steps {
        step();
        server.tls.loaded.reload();
        client.tls.loaded.reload();
        assert_eq!(try_talk(&network, &address).await, Ok(()));
        talk(&mut standing).await.unwrap();
    }
    let late = Member::new(&old.issue(&[FRONTEND]), &[&old, &new], "blue", Part::Frontend);
    assert!(try_talk(&late.network(), &address).await.is_err(), "the old authority is no longer trusted");
}

#[tokio::test]
async fn invalid_files_do_not_replace_valid_ones() {
    let ca = Authority::new("ca");
    let issued = ca.issue(&[NODE]);
    let server = Member::new(&issued, &[&ca], "blue", Part::Node);
    let (address, _peers) = echo(&server.network()).await;
    let client = Member::new(&ca.issue(&[FRONTEND]), &[&ca], "blue", Part::Frontend);
    let before = server.tls.status();
    let breakages: [&dyn Fn(); 9] = [
        &|| std::fs::write(&server.files.cert, "no certificate").unwrap(),
        &|| std::fs::write(&server.files.cert, ca.issue(&[NODE]).certificate).unwrap(),
        &|| server.files.put(&ca.issue(&[FRONTEND])).unwrap(),
        &|| server.files.put(&ca.issue_expired(&[NODE])).unwrap(),
        &|| server.files.put(&ca.issue_postdated(&[NODE])).unwrap(),
        &|| server.files.put(&Authority::new("other").issue(&[NODE])).unwrap(),
        &|| server.files.trust(&[&Authority::new("other")]).unwrap(),
        &|| std::fs::write(&server.files.ca, "").unwrap(),
        &|| std::fs::remove_file(&server.files.key).unwrap(),
    ];
    for breakage in breakages {
        server.files.put(&issued).unwrap();
        server.files.trust(&[&ca]).unwrap();
        server.tls.loaded.reload();
        assert_eq!(server.tls.fault(Duration::ZERO), None);

        breakage();
        server.tls.loaded.reload();
        server.tls.loaded.reload();
        assert_eq!(try_talk(&client.network(), &address).await, Ok(()));
        assert_eq!(server.tls.status(), before);
        assert!(server.tls.fault(Duration::ZERO).unwrap().starts_with("new files are ignored"));
    }
}

#[tokio::test]
async fn a_server_that_starts_with_an_expired_certificate_names_it_and_takes_a_new_one() {
    let ca = Authority::new("ca");
    let server = Member::new(&ca.issue_expired(&[NODE]), &[&ca], "blue", Part::Node);
    let (address, _peers) = echo(&server.network()).await;
    let client = Member::new(&ca.issue(&[FRONTEND]), &[&ca], "blue", Part::Frontend);
    let error = try_talk(&client.network(), &address).await.unwrap_err();
    assert!(error.contains("expired"), "{error}");
    assert!(server.tls.fault(Duration::ZERO).unwrap().contains("to 2021-01-01"));

    // Changes are detected without an explicit call.
    let fresh = tokio::spawn(server.tls.clone().keep_fresh(Duration::from_millis(10)));
    server.files.put(&ca.issue(&[NODE])).unwrap();
    while server.tls.fault(Duration::ZERO).is_some() {
        tokio::task::yield_now().await;
    }
    assert_eq!(try_talk(&client.network(), &address).await, Ok(()));
    assert!(server.tls.fault(Duration::MAX).unwrap().starts_with("it expires at"));
    fresh.abort();
}

#[test]
fn a_member_requires_a_certificate_of_its_role() {
    let ca = Authority::new("ca");
    let dir = tempfile::tempdir().unwrap();
    let files = Files::write(dir.path(), &ca.issue(&[FRONTEND]), &[&ca]).unwrap();
    let error = open(&files, "blue", Part::Node).unwrap_err().to_string();
    assert!(error.contains(NODE) && error.contains(FRONTEND), "{error}");
    assert!(open(&files, "red", Part::Frontend).is_err());
    assert!(open(&files, "blue", Part::Frontend).is_ok());
    let half = ClusterTlsSettings { tls_ca: Some(files.ca), ..ClusterTlsSettings::default() };
    let error = ClusterTls::open(&half, Part::Node, Arc::new(SystemClock::new())).unwrap_err().to_string();
    assert!(error.contains("--tls-cert") && error.contains("--tls-ca"), "{error}");
    let none = ClusterTlsSettings::default();
    assert!(ClusterTls::open(&none, Part::Node, Arc::new(SystemClock::new())).unwrap().is_none());
}

#[tokio::test]
async fn an_http_server_requires_no_client_certificate() {
    let ca = Authority::new("ca");
    let dir = tempfile::tempdir().unwrap();
    let Files { cert, key, .. } = Files::write(dir.path(), &ca.issue(&[NODE]), &[]).unwrap();
    let tls = ServerTls::open(TlsFiles { cert, key }, HttpVersions::Http1And2, Arc::new(SystemClock::new()))
        .unwrap();
    let listener = tls.listener(TcpNetwork.listen("127.0.0.1:0").await.unwrap());
    let address = listener.local_address().unwrap().to_string();
    let mut peers = echo_at(listener);
    plain_client(&ca, &address, None).await.unwrap();
    assert_eq!(peers.recv().await, Some(Peer::Anyone));
    let error = plain_client(&Authority::new("other"), &address, None).await.unwrap_err();
    assert!(error.contains("UnknownIssuer"), "{error}");
}

#[test]
fn byte_order_marks_hide_no_certificate_or_key() {
    let (path, authority) = (std::path::Path::new("file"), Authority::new("ca"));
    let issued = authority.issue(&[NODE]);
    let joined = format!("\u{feff}{}\u{feff}{}", issued.certificate, authority.pem());
    assert_eq!(super::files::chain(path, joined.as_bytes()).unwrap().len(), 2);
    super::files::key(path, format!("\u{feff}{}", issued.key).as_bytes()).unwrap();
}

#[test]
fn a_refused_key_has_its_cause() {
    let encrypted = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
    for (key, cause) in [(encrypted.as_bytes(), "is encrypted"), (&b"\x30\x81"[..], "expected PEM")] {
        let error = super::files::key(std::path::Path::new("file"), key).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}
