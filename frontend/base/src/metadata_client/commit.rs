//! Sends a segment commit in the most compact form that the nodes understand.
//!
//! | form | used for |
//! |---|---|
//! | `CommitColumns` | commits of mostly plain units, unless a node lacks that call |
//! | `CommitExtendedSegments` | other commits with a transaction or a settlement, which nodes up to version 0.3 would ignore |
//! | `CommitSegments` | all others |
//!
//! Design: `docs/dev/design/rpc.md`.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_platform::rpc::CallError;
use carnax_rpc::{CommitColumns, CommitSegments, SegmentsCommitted, released};
use tokio::time::Instant;

use super::MetadataClient;

/// For how long the call is not tried after a node lacked it.
const PAUSE: Duration = Duration::from_secs(60);

impl MetadataClient {
    /// Makes one attempt to commit segments.
    ///
    /// # Errors
    /// As [`try_command`](Self::try_command).
    pub async fn try_commit(
        &self,
        mut commit: CommitSegments,
        timeout: Duration,
    ) -> Result<SegmentsCommitted, CallError> {
        if let Some(committed) = self.try_commit_columns(&commit, timeout).await? {
            return Ok(committed);
        }
        let extensions = released::UnitExtension::take_all(&mut commit);
        if extensions.is_empty() {
            return self.try_command(commit, timeout).await;
        }
        self.try_command(released::CommitExtendedSegments { commit, extensions }, timeout).await
    }

    /// Returns `None` if nothing has taken effect, and the commit must be sent as it is.
    async fn try_commit_columns(
        &self,
        commit: &CommitSegments,
        timeout: Duration,
    ) -> Result<Option<SegmentsCommitted>, CallError> {
        if self.nodes().lacked_columns.is_some_and(|at| at.elapsed() < PAUSE) {
            return Ok(None);
        }
        let Some(columns) = CommitColumns::of(commit) else { return Ok(None) };
        match self.try_command(columns, timeout).await {
            Ok(reply) => SegmentsCommitted::try_from(reply)
                .map(Some)
                .map_err(|error| CallError::Refused(Problem::new(ErrorCode::OutcomeUnknown, error))),
            Err(CallError::Refused(problem)) if problem.code == ErrorCode::RouteNotFound => {
                self.nodes().lacked_columns = Some(Instant::now());
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::sync::Arc;

    use carnax_core::id::{
        CommitNumber, Incarnation, LogIndex, PartitionIndex, SegmentId, SessionId, TopicId,
    };
    use carnax_core::offset::ByteRange;
    use carnax_core::time::Timestamp;
    use carnax_platform::network::MemoryNetwork;
    use carnax_platform::network::Network;
    use carnax_platform::rpc::{Router, serve};
    use carnax_rpc::{ColumnsCommitted, SegmentCommit, UnitCommit, UnitSlice};

    use super::*;
    use crate::config::CallSettings;
    use crate::health::Health;

    #[tokio::test(start_paused = true)]
    async fn a_commit_is_sent_in_columns_unless_the_node_lacks_the_call() {
        let slice = UnitSlice {
            topic: TopicId::from_bytes([1; 16]),
            partition: PartitionIndex(0),
            bytes: ByteRange { start: 8, length: 1 },
            records: 1,
            max_timestamp: Timestamp::EPOCH,
        };
        let units = vec![UnitCommit { slices: vec![slice], ..UnitCommit::default() }; 2];
        let segments =
            vec![SegmentCommit { segment: SegmentId::from_bytes([2; 16]), size: 9, units, content: None }];
        let commit = CommitSegments {
            incarnation: Incarnation(1),
            session: SessionId(1),
            number: CommitNumber(1),
            segments,
        };
        let reply = |index| SegmentsCommitted {
            log_time: Timestamp::EPOCH,
            applied: LogIndex(index),
            outcomes: Vec::new(),
        };
        let released = || Router::new().unary(move |_: CommitSegments| ready(Ok(reply(1))));
        let current = released().unary(move |_: CommitColumns| ready(Ok(ColumnsCommitted::from(&reply(2)))));
        for (router, index) in [(released(), 1), (current, 2)] {
            let network = MemoryNetwork::new();
            let listener = network.listen("127.0.0.1:0").await.unwrap();
            let nodes = [listener.local_address().unwrap().to_string()];
            tokio::spawn(serve(listener, router, pending()));
            let settings = CallSettings { deadline: PAUSE, try_timeout: PAUSE, topic_cache: PAUSE };
            let client = MetadataClient::new(Arc::new(network), &nodes, settings, Health::default()).unwrap();
            assert_eq!(client.try_commit(commit.clone(), PAUSE).await.unwrap(), reply(index));
            assert_eq!(client.nodes().lacked_columns.is_some(), index == 1);
        }
    }
}
