//! Goal: both ends of a connection have the same key, unless the cluster does not require it yet.

use std::io;
use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{KeyNetwork, KeySource, ServerKey};
use crate::network::{Listener, Network, Peer, TcpNetwork};

/// A source that has `known`, and finds `stored` when it reloads.
#[derive(Debug)]
struct Source {
    known: Mutex<Option<ServerKey>>,
    stored: Option<ServerKey>,
}

impl KeySource for Source {
    fn key(&self) -> BoxFuture<'_, io::Result<Option<ServerKey>>> {
        Box::pin(async { Ok(self.known.lock().unwrap().clone()) })
    }

    fn reload(&self) -> BoxFuture<'_, ()> {
        Box::pin(async { self.known.lock().unwrap().clone_from(&self.stored) })
    }
}

fn key(byte: u8, is_required: bool) -> Option<ServerKey> {
    Some(ServerKey::new(&[byte; 32], is_required))
}

fn network(known: Option<ServerKey>, stored: Option<ServerKey>) -> Arc<dyn Network> {
    KeyNetwork::wrap(Arc::new(TcpNetwork), Arc::new(Source { known: Mutex::new(known), stored }))
}

/// Tells each caller whether it has proved the key. A plain server sends the same to a TLS client, as one of version 0.7 sends its settings.
async fn serve(mut listener: Box<dyn Listener>) {
    while let Ok((mut connection, _)) = listener.accept().await {
        tokio::spawn(async move {
            let reply = if connection.peer() == Peer::WithoutKey { b"refused" } else { b"welcome" };
            let _ = connection.write_all(reply).await;
            let _ = connection.read_to_end(&mut Vec::new()).await;
        });
    }
}

async fn call(client: &dyn Network, server: &dyn Network) -> io::Result<String> {
    let listener = server.listen("127.0.0.1:0").await?;
    let address = listener.local_address()?.to_string();
    tokio::spawn(serve(listener));

    let mut connection = client.connect(&address).await?;
    connection.write_all(b"PRI").await?;
    let mut reply = [0; 7];
    connection.read_exact(&mut reply).await?;
    Ok(String::from_utf8_lossy(&reply).into_owned())
}

#[tokio::test]
async fn a_server_recognizes_only_callers_with_its_key() {
    let server = network(key(1, true), key(1, true));
    for known in [key(1, true), key(2, true), None] {
        assert_eq!(call(&*network(known, key(1, true)), &*server).await.unwrap(), "welcome");
    }
    for client in [network(None, None), network(key(2, false), key(2, false)), Arc::new(TcpNetwork)] {
        assert_eq!(call(&*client, &*server).await.unwrap(), "refused");
    }
}

#[tokio::test]
async fn a_caller_accepts_a_server_without_its_key_only_until_the_key_is_required() {
    assert_eq!(call(&*network(key(1, false), key(1, false)), &TcpNetwork).await.unwrap(), "welcome");

    for server in [Arc::new(TcpNetwork), network(key(2, true), key(2, true))] {
        let error = call(&*network(key(1, false), key(1, true)), &*server).await.unwrap_err();
        assert!(error.to_string().contains("--object-store"), "{error}");
    }
}

#[tokio::test]
async fn a_connection_without_the_key_ends_once_the_key_is_required() {
    let listener = network(key(1, true), key(1, true)).listen("127.0.0.1:0").await.unwrap();
    let address = listener.local_address().unwrap().to_string();
    tokio::spawn(serve(listener));

    let mut connection = TcpNetwork.connect(&address).await.unwrap();
    connection.write_all(b"PRI").await.unwrap();
    let mut replies = String::new();
    connection.read_to_string(&mut replies).await.unwrap();
    assert_eq!(replies, "refused");
}

/// Nodes of version 0.7 probe their peers in this way.
#[tokio::test]
async fn a_server_speaks_first_until_the_key_is_required() {
    let listener = network(key(1, false), key(1, false)).listen("127.0.0.1:0").await.unwrap();
    let address = listener.local_address().unwrap().to_string();
    tokio::spawn(serve(listener));

    assert_eq!(TcpNetwork.connect(&address).await.unwrap().read_u8().await.unwrap(), b'r');
}
