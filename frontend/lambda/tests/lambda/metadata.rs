//! A metadata cluster with a single node.

use std::sync::Arc;
use std::time::Duration;

use carnax_metadata_node::{BackupMode, BackupSettings, Components, Disk, Settings, run};
use carnax_object_store::{ObjectStore, ObjectStoreSettings, ObjectStoreUrl};
use carnax_platform::clock::SystemClock;
use carnax_platform::entropy::SystemEntropy;
use carnax_platform::network::TcpNetwork;
use carnax_sqs::SqsQueues;
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

/// A metadata node and the folder of its cluster. When dropped, the node stops and the folder is deleted.
pub struct MetadataNode {
    pub address: String,
    pub object_store: String,
    _stop: DropGuard,
    _folder: TempDir,
}

impl MetadataNode {
    /// Stops the node. The result keeps its port closed, so that no server of another test answers there.
    pub async fn stop(self) -> TcpSocket {
        let address = self.address.parse().unwrap();
        drop(self);
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        let bound = async {
            while socket.bind(address).is_err() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), bound).await.unwrap();
        socket
    }

    /// The number of segment objects, up to 1,000.
    pub async fn segment_count(&self) -> usize {
        let url = self.object_store.parse().unwrap();
        let store = carnax_object_store::open(&url, &ObjectStoreSettings::default()).await.unwrap();
        store.list("1/segments/", "", 1_000).await.unwrap().objects.len()
    }
}

pub async fn start() -> MetadataNode {
    start_with_backup(BackupMode::Off).await
}

pub async fn start_with_backup(backup: BackupMode) -> MetadataNode {
    let folder = tempfile::tempdir().unwrap();
    let object_store = format!("file://{}", folder.path().join("objects").display());
    let url: ObjectStoreUrl = object_store.parse().unwrap();
    let store: Arc<dyn ObjectStore> =
        carnax_object_store::open(&url, &ObjectStoreSettings::default()).await.unwrap();
    start_in(folder, object_store, store, backup).await
}

pub async fn start_on(object_store: &str, store: Arc<dyn ObjectStore>) -> MetadataNode {
    start_in(tempfile::tempdir().unwrap(), object_store.to_owned(), store, BackupMode::Off).await
}

async fn start_in(
    folder: TempDir,
    object_store: String,
    store: Arc<dyn ObjectStore>,
    backup: BackupMode,
) -> MetadataNode {
    let settings = Settings {
        heartbeat: Duration::from_millis(50),
        election: Duration::from_millis(200),
        backup: BackupSettings { backup, ..BackupSettings::off() },
        ..Settings::local(folder.path().join("node"), object_store.parse().unwrap())
    };
    let components = Components {
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(SystemEntropy),
        network: Arc::new(TcpNetwork),
        object_store: store,
        queues: Arc::new(SqsQueues::default()),
        disk: Disk::Directory(settings.dir.clone()),
    };
    let stop = CancellationToken::new();
    let (sender, receiver) = oneshot::channel();
    let node = run(settings, components, stop.clone(), |listening| sender.send(listening.node).unwrap());
    tokio::spawn(Box::pin(node));
    let address = receiver.await.unwrap().to_string();
    MetadataNode { address, object_store, _stop: stop.drop_guard(), _folder: folder }
}
