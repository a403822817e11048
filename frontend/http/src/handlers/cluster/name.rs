//! The name by which people tell one cluster from another.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use carnax_core::id::ClusterId;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_frontend_services::Services;
use carnax_object_store::ObjectStoreUrl;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{ClusterStatus, DescribeName};
use serde::Serialize;

use crate::problem::Failure;

/// The node answers from memory, and has just sent its status.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The part of a cluster id that holds its time. A promoted standby shares the end of the id with its primary.
const SHORT_ID_CHARACTERS: usize = 10;

/// `GET /v1/cluster/name`.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub(crate) struct ClusterNameResponse {
    /// The setting `cluster.name`. Without it, the bucket and the start of the cluster id; for people only.
    name: String,
}

/// Returns the name of the cluster, to any caller.
///
/// The default name includes the bucket only for callers that may describe the cluster.
#[utoipa::path(
    get, path = "/v1/cluster/name", operation_id = "describe_cluster_name", tag = "cluster",
    responses((status = 200, description = "The name", body = ClusterNameResponse))
)]
pub(crate) async fn describe(
    State(services): State<Arc<Services>>,
    caller: Caller,
) -> Result<Json<ClusterNameResponse>, Failure> {
    Ok(Json(ClusterNameResponse { name: of(&services, &caller).await? }))
}

pub(crate) async fn of(services: &Services, caller: &Caller) -> Result<String, Problem> {
    let status = super::view::query_any_node(&services.client).await?;
    Ok(shown_to(caller, services, &status).await)
}

pub(super) async fn shown_to(caller: &Caller, services: &Services, status: &ClusterStatus) -> String {
    let store = &services.settings.object_store;
    let store = caller.may(Operation::Describe, Resource::Cluster).then_some(store);
    chosen(&services.client, status).await.unwrap_or_else(|| default(store, status.cluster))
}

/// Asks the node that sent the status, so that a cluster without a leader keeps its name.
async fn chosen(client: &MetadataClient, status: &ClusterStatus) -> Option<String> {
    let node = status.nodes.iter().find(|node| status.answered_by == Some(node.node))?;
    let answer = tokio::time::timeout(TIMEOUT, client.query_node(status, node, DescribeName {})).await;
    answer.ok()?.ok()?.name
}

fn default(store: Option<&ObjectStoreUrl>, cluster: Option<ClusterId>) -> String {
    let id =
        cluster.map_or("new".to_owned(), |id| id.to_string().chars().take(SHORT_ID_CHARACTERS).collect());
    match store {
        Some(ObjectStoreUrl::S3 { bucket, .. } | ObjectStoreUrl::Cloud { bucket, .. }) => {
            format!("{bucket}/{id}")
        }
        Some(ObjectStoreUrl::Folder(_) | ObjectStoreUrl::Memory { .. }) => format!("local/{id}"),
        None => id,
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::time::Timestamp;

    use super::*;

    #[test]
    fn the_default_name_tells_a_promoted_standby_from_its_primary() {
        let primary = ClusterId::from_parts(Timestamp::from_millis(1), 7);
        let promoted = ClusterId::from_parts(Timestamp::from_millis(2), 7);
        let east = "s3://shop-east/log".parse().unwrap();
        assert_eq!(default(Some(&east), Some(primary)), "shop-east/0000000001");
        assert_eq!(default(None, Some(promoted)), "0000000002");
    }
}
