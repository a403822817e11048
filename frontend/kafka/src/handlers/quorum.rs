//! DescribeQuorum: the metadata nodes, which take the place of Kafka's controllers.

use carnax_core::id::{LogIndex, NodeId};
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_kafka::KafkaError;
use carnax_kafka::message::quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, METADATA_TOPIC, Quorum, QuorumNode,
};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{ClusterStatus, DescribeCluster, NodeRole, NodeStatus};

use super::describe_cluster::refused;
use crate::server::KafkaServer;

pub(crate) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    request: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    let result = match status(server, caller).await {
        Ok(_) if !request.is_for_metadata => {
            Err((KafkaError::UnknownTopicOrPartition, format!("expected partition 0 of {METADATA_TOPIC}")))
        }
        Ok(status) => Ok(quorum(&status)),
        Err(problem) => Err((refused(server, "DescribeQuorum", &problem), problem.detail)),
    };
    DescribeQuorumResponse { result }
}

async fn status(server: &KafkaServer, caller: &Caller) -> Result<ClusterStatus, Problem> {
    caller.check(Operation::Describe, Resource::Cluster)?;
    server.services.client.query(DescribeCluster {}).await
}

/// The ends of the logs are known only if the leader has answered.
fn quorum(status: &ClusterStatus) -> Quorum {
    let id = |node: NodeId| i32::try_from(node.0).unwrap_or(i32::MAX);
    let end = |last: LogIndex| i64::try_from(last.0.saturating_add(1)).unwrap_or(i64::MAX);
    let node = |node: &NodeStatus| {
        let (host, port) = node.address.rsplit_once(':').unwrap_or((&node.address, ""));
        QuorumNode {
            node_id: id(node.node),
            is_voter: node.role == NodeRole::Voter,
            log_end_offset: node.matched.map_or(-1, end),
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port.parse().unwrap_or(0),
        }
    };
    Quorum {
        leader_id: status.leader.map_or(-1, id),
        leader_epoch: i32::try_from(status.term).unwrap_or(i32::MAX),
        high_watermark: end(status.applied),
        nodes: status.nodes.iter().map(node).collect(),
    }
}
