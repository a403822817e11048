//! Describes a topic in the form that its creation and its changes return.

use carnax::admin::{TopicDetailsResponse, TopicResponse};
use carnax::{Admin, RequestError};

pub(super) async fn describe(admin: &Admin, topic: &str) -> Result<TopicResponse, RequestError> {
    let TopicDetailsResponse { name, topic_id, partitions, config, created, partition_offsets } =
        admin.topic_details(topic).await?;
    let partition_offsets = partition_offsets.into_iter().map(|details| details.bounds).collect();
    Ok(TopicResponse { name, topic_id, partitions, config, created, partition_offsets })
}
