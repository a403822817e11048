//! A cluster in one process, with real disks and connections.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::{ClusterId, Incarnation, NodeId, TopicId};
use carnax_core::time::Timestamp;
use carnax_metadata_raft::{Components, RaftNode, RaftSettings, Storage};
use carnax_metadata_state::{Command, answer};
use carnax_platform::clock::{Clock, SystemClock};
use carnax_platform::entropy::{Entropy, SystemEntropy};
use carnax_platform::network::{Network, TcpNetwork};
use carnax_platform::rpc::serve;
use carnax_rpc::CreateTopic;
use tokio_util::sync::CancellationToken;

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

pub(crate) const DEADLINE: Duration = Duration::from_secs(10);

/// Starts `count` nodes, of which the first one leads.
pub(crate) async fn start(directory: &Path, count: u64) -> Result<Vec<RaftNode>, Failure> {
    let cluster = ClusterId::from_parts(Timestamp::EPOCH, 1);
    let mut nodes: Vec<RaftNode> = Vec::new();
    for id in 1..=count {
        let clock = Arc::new(SystemClock::new());
        let stamped = Arc::clone(&clock);
        let components = Components {
            clock,
            network: Arc::new(TcpNetwork),
            storage: Storage::Directory(directory.join(id.to_string())),
            stamp: Arc::new(move || stamped.wall()),
        };
        let node = RaftNode::open(RaftSettings::new(cluster, NodeId(id)), components).await?;
        let listener = TcpNetwork.listen("127.0.0.1:0").await?;
        let address = listener.local_address()?.to_string();
        tokio::spawn(serve(listener, node.router(&CancellationToken::new()), std::future::pending()));
        if let Some(leader) = nodes.first() {
            leader.add_learner(node.id(), &address, DEADLINE).await?;
            leader.promote(node.id(), DEADLINE).await?;
        } else {
            node.initialize(&address).await?;
            node.watch_leadership().wait_for(|leadership| leadership.leads).await?;
        }
        nodes.push(node);
    }
    Ok(nodes)
}

/// Bootstraps the cluster and creates a topic.
pub(crate) async fn prepare(leader: &RaftNode, partitions: u32) -> Result<TopicId, Failure> {
    let bootstrap = Command::Bootstrap {
        cluster: ClusterId::from_parts(Timestamp::EPOCH, 1),
        incarnation: Incarnation(1),
        voters_wanted: 1,
        address: "127.0.0.1:1".to_owned(),
        disk: 1,
    };
    leader.propose(bootstrap, DEADLINE).await?.outcome?;
    create_topic(leader, "bench", partitions, &[]).await
}

/// Creates a topic whose small appends the nodes store.
pub(crate) async fn prepare_small_appends(nodes: &[RaftNode]) -> Result<TopicId, Failure> {
    let leader = &nodes[0];
    for node in &nodes[1..] {
        let number = node.id().0;
        let register = Command::RegisterNode { address: format!("127.0.0.1:{number}"), disk: number.into() };
        leader.propose(register, DEADLINE).await?.outcome?;
    }
    let registered = answer::status(&leader.state().state).nodes;
    let voters = registered.into_iter().map(|(id, _)| id).collect();
    leader.propose(Command::SetVoters { voters }, DEADLINE).await?.outcome?;
    let topic = create_topic(leader, "small", 1, &[("append.durability", "quorum")]).await?;
    let inline = Some(answer::inline_mark(&leader.state().state));
    leader.propose(Command::NoteArchived { inline }, DEADLINE).await?.outcome?;
    Ok(topic)
}

async fn create_topic(
    leader: &RaftNode,
    name: &str,
    partitions: u32,
    config: &[(&str, &str)],
) -> Result<TopicId, Failure> {
    let id = TopicId::from_parts(SystemClock::new().wall(), SystemEntropy.next_u128());
    let config = config.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let request = CreateTopic { name: name.parse()?, partitions, config, token: None };
    leader.propose(Command::CreateTopic { id, request }, DEADLINE).await?.outcome?;
    Ok(id)
}
