//! Producers, fencing tokens, and the settings for how long they are kept.

use carnax_core::metadata::{
    DescribeFencingToken, DescribeProducer, DescribeSettings, KafkaProducerPage, ListKafkaProducers,
    PartitionFence, ProducerDescription, SettingsDescription,
};
use carnax_core::problem::Problem;
use carnax_metadata_state::answer;

use super::Handle;

impl Handle {
    pub(crate) async fn describe_producer(
        &self,
        request: DescribeProducer,
    ) -> Result<ProducerDescription, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::describe_producer(&view.state, &request))
    }

    pub(crate) async fn list_kafka_producers(
        &self,
        request: ListKafkaProducers,
    ) -> Result<KafkaProducerPage, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::list_kafka_producers(&view.state, &request))
    }

    pub(crate) async fn describe_fencing_token(
        &self,
        request: DescribeFencingToken,
    ) -> Result<PartitionFence, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::describe_fencing_token(&view.state, &request))
    }

    pub(crate) async fn describe_settings(
        &self,
        _: DescribeSettings,
    ) -> Result<SettingsDescription, Problem> {
        let view = self.linearizable().await?;
        Ok(answer::describe_settings(&view.state))
    }
}
