//! Queries whose answers are about the node that gives them.
//!
//! Design: `docs/dev/design/elections.md`.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_platform::rpc::{CallError, Channel};
use carnax_rpc::{Call, ClusterStatus, DescribeCluster, NodeStatus, node_name};
use futures::future::{Either, select};
use futures::stream::{FuturesUnordered, Stream};

use super::MetadataClient;

impl MetadataClient {
    /// Sends a query to `node`, which is a member according to `known`, without retries.
    ///
    /// # Errors
    /// The error at the address of the node, never that of a relay. `node_not_found` if another node answers there.
    pub async fn query_node<C: Call + Clone>(
        &self,
        known: &ClusterStatus,
        node: &NodeStatus,
        query: C,
    ) -> Result<C::Reply, CallError> {
        self.ask_member(known, node, |channel| {
            let query = query.clone();
            async move { channel.call(query, self.settings.try_timeout).await }
        })
        .await
    }

    /// Returns the status that `node` itself gives. It is checked here too, because nodes of release 0.7 answer for any name.
    ///
    /// # Errors
    /// As [`query_node`](Self::query_node).
    pub async fn status_of(
        &self,
        known: &ClusterStatus,
        node: &NodeStatus,
    ) -> Result<ClusterStatus, CallError> {
        self.ask_member(known, node, |channel| async move {
            let status = channel.call(DescribeCluster {}, self.settings.try_timeout).await?;
            if status.cluster == known.cluster && status.answered_by == Some(node.node) {
                return Ok(status);
            }

            let name = status.cluster.zip(status.answered_by).map(|(cluster, node)| node_name(cluster, node));
            let detail = format!("the call reached {}", name.as_deref().unwrap_or("another node"));
            Err(Problem::new(ErrorCode::NodeNotFound, detail).into())
        })
        .await
    }

    /// Sends a query to all seeds and members at once, without retries. The results come in the order of their arrival, each
    /// with its address.
    pub fn query_all<C: Call + Clone>(
        &self,
        query: &C,
    ) -> impl Stream<Item = (String, Result<C::Reply, CallError>)> + Unpin + use<C> {
        let timeout = self.settings.try_timeout;
        let call = |node: Channel| {
            let query = query.clone();
            async move { (node.address().to_owned(), node.call(query, timeout).await) }
        };
        let nodes = self.nodes().all();
        nodes.into_iter().map(call).collect::<FuturesUnordered<_>>()
    }

    /// Asks the node directly, and at the same time through the relay to it, if there is one.
    async fn ask_member<T, F: Future<Output = Result<T, CallError>>>(
        &self,
        known: &ClusterStatus,
        node: &NodeStatus,
        ask: impl Fn(Channel) -> F,
    ) -> Result<T, CallError> {
        let address = &node.address;
        let invalid =
            || CallError::NotSent { address: address.clone(), reason: "invalid address".to_owned() };
        let direct = self.nodes().channel_to(address).ok_or_else(invalid)?;
        let relay = self.nodes().relay_to(address);

        let ask = |channel: Channel| match known.cluster {
            Some(cluster) => Box::pin(ask(channel.addressed_to(&node_name(cluster, node.node)))),
            None => Box::pin(ask(channel)),
        };
        let Some(relay) = relay else { return ask(direct).await };
        match select(ask(direct), ask(relay)).await {
            Either::Left((Ok(reply), _)) | Either::Right((Ok(reply), _)) => Ok(reply),
            Either::Left((Err(error), relayed)) => relayed.await.map_err(|_| error),
            Either::Right((Err(_), direct)) => direct.await,
        }
    }
}
