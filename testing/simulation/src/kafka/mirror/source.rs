//! The source of a mirror: a node and a frontend on the host of the clients, behind a link that can delay a write.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use carnax::Client;
use carnax::admin::AlterTopic;
use carnax_frontend::Role;
use carnax_kafka::ApiKey;
use carnax_metadata_node::Disk;
use carnax_object_store::{MemoryStore, ObjectStore};
use carnax_platform::network::{Connection, Network};
use futures::TryFutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::hosts::{HostResult, MIRROR_SOURCE, plaintext, unused_url};
use crate::scenario::KAFKA_TOPIC;
use crate::sqs::host::RemoteQueues;
use crate::world::{SeededEntropy, SimulatedClock, SimulatedNetwork, admin_token};

pub(super) const HOST: &str = "clients";
const NODE: &str = "clients:7001";
const BROKER: &str = "clients:9093";
/// Longer than a promotion, and shorter than the patience of a frontend.
const DELAY: Duration = Duration::from_millis(4_500);

/// Returns only after a failure.
pub(super) async fn serve(seed: u64) -> HostResult {
    let store: Arc<dyn ObjectStore> = Arc::new(MemoryStore::new());
    let settings = carnax_metadata_node::Settings {
        node_listen: NODE.to_owned(),
        http_listen: format!("{HOST}:7101"),
        bootstrap: vec![NODE.to_owned()],
        tls: plaintext(),
        admin_token: admin_token().map(str::parse).transpose()?,
        ..carnax_metadata_node::Settings::local("unused".into(), unused_url()?)
    };
    let components = carnax_metadata_node::Components {
        clock: Arc::new(SimulatedClock::default()),
        entropy: Arc::new(SeededEntropy::new(seed)),
        network: Arc::new(SimulatedNetwork),
        object_store: Arc::clone(&store),
        queues: Arc::new(RemoteQueues),
        disk: Disk::Memory(Box::default()),
    };
    let node = Box::pin(carnax_metadata_node::run(settings, components, CancellationToken::new(), |_| ()));

    let mut settings = carnax_frontend::Settings::new(vec![NODE.to_owned()], unused_url()?);
    settings.listen = format!("{HOST}:8080");
    settings.kafka.kafka_listen = Some(BROKER.to_owned());
    settings.kafka.kafka_advertise = Some(MIRROR_SOURCE.to_owned());
    settings.serves_only_itself = admin_token().is_none();
    settings.append.linger = Some(Duration::from_millis(1));
    (settings.tls, settings.roles) = (plaintext(), vec![Role::Serve]);
    (settings.audit, settings.table_worker) = (false, false);
    let components = carnax_frontend::Components {
        clock: Arc::new(SimulatedClock::default()),
        entropy: Arc::new(SeededEntropy::new(!seed)),
        network: Arc::new(SimulatedNetwork),
        object_store: store,
        queues: Arc::new(RemoteQueues),
    };
    let frontend = Box::pin(carnax_frontend::run(settings, components, |_| (), std::future::pending()));
    futures::future::try_join(node.err_into(), frontend.err_into()).await.map(drop)
}

/// Passes requests on. `delays` asks it to hold the next write, which then passes the fence like that of a super user.
pub(super) async fn link(source: Client, delays: Rc<Cell<bool>>) -> HostResult {
    let mut listener = SimulatedNetwork.listen(MIRROR_SOURCE).await?;
    loop {
        tokio::task::spawn_local(relay(listener.accept().await?.0, source.clone(), Rc::clone(&delays)));
    }
}

async fn relay(mut mirror: Connection, source: Client, delays: Rc<Cell<bool>>) -> HostResult {
    let mut broker = SimulatedNetwork.connect(BROKER).await?;
    loop {
        let request = read_frame(&mut mirror).await?;
        if request[4..].starts_with(&ApiKey::Produce.key().to_be_bytes()) && delays.take() {
            sleep(DELAY).await;
            source.admin().alter_topic(KAFKA_TOPIC, &AlterTopic::default().set("read.only", "false")).await?;
        }
        broker.write_all(&request).await?;
        mirror.write_all(&read_frame(&mut broker).await?).await?;
    }
}

async fn read_frame(connection: &mut Connection) -> std::io::Result<Vec<u8>> {
    let length = connection.read_u32().await?;
    let mut frame = length.to_be_bytes().to_vec();
    frame.resize(4 + length as usize, 0);
    connection.read_exact(&mut frame[4..]).await?;
    Ok(frame)
}
