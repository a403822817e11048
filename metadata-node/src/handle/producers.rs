//! The requests that need the sequences of Kafka producers, which the published views of the state lack, or apply a command to a clone.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_metadata_state::{State, answer};
use carnax_rpc::{
    AppendFound, Call, CheckCommand, CommandChecked, FindAppend, KafkaProducerPage, ListKafkaProducers,
};

use super::{Answer, DEADLINE, Handle};

impl Handle {
    pub(crate) async fn find_append(&self, request: FindAppend) -> Result<AppendFound, Problem> {
        let find: Answer<FindAppend> = |state, request| Ok(answer::find_append(state, request));
        match request.unit.batch {
            Some(_) => self.query_full_state(request, find).await,
            None => self.query(request, find).await,
        }
    }

    pub(crate) async fn list_kafka_producers(
        &self,
        request: ListKafkaProducers,
    ) -> Result<KafkaProducerPage, Problem> {
        self.query_full_state(request, answer::list_kafka_producers).await
    }

    pub(crate) async fn check_command(&self, request: CheckCommand) -> Result<CommandChecked, Problem> {
        answer::check_command(&self.full_state().await?, &request, self.estimated_log_time())
    }

    async fn query_full_state<C: Call>(&self, request: C, answer: Answer<C>) -> Result<C::Reply, Problem> {
        let state = self.full_state().await?;
        self.counted(answer(&state, &request))
    }

    async fn full_state(&self) -> Result<State, Problem> {
        self.linearizable().await?;
        let late = |_| Problem::new(ErrorCode::Unavailable, format!("state machine busy for {DEADLINE:?}"));
        let (state, _) = tokio::time::timeout(DEADLINE, self.raft().full_state()).await.map_err(late)??;
        Ok(state)
    }
}
