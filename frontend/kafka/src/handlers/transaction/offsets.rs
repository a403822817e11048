//! AddOffsetsToTxn and TxnOffsetCommit: the offsets of a group as part of a transaction.

use carnax_core::limits;
use carnax_kafka::KafkaError;
use carnax_kafka::message::group_offsets::CommitTopic;
use carnax_kafka::message::membership::GroupMember;
use carnax_kafka::message::transaction::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, TransactionalProducer, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use carnax_rpc::acl::Operation;
use carnax_rpc::{AddToTransaction, CommitOffsets, StageOffsets, StagedOffset};

use super::ProducerRequest;
use crate::handlers::groups::check_group;
use crate::handlers::groups::offsets::{Checked, all_refused, check, commit_command};

/// The first version of TxnOffsetCommit that adds its group to the transaction.
const ADDS_VERSION: i16 = 5;

impl ProducerRequest<'_> {
    /// AddOffsetsToTxn.
    pub(crate) async fn add_group(self, request: &AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse {
        AddOffsetsToTxnResponse {
            error: self.try_to_add_group(request).await.err().unwrap_or(KafkaError::None),
        }
    }

    /// TxnOffsetCommit.
    pub(crate) async fn stage_offsets(self, request: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
        let TxnOffsetCommitRequest { producer, member, topics } = request;
        let command = match self.stage_command(&producer, member).await {
            Ok(command) => command,
            Err(error) => return TxnOffsetCommitResponse { topics: all_refused(topics, error) },
        };
        let _request = self.server.waiting_producers.receive(&command.id, None);
        let (mut checked, error) = self.stage(&command, &topics).await;
        // A topic in the cache was deleted. The second attempt tells which.
        if error == Some(KafkaError::UnknownTopicOrPartition) {
            checked.names.iter().for_each(|name| self.server.services.topics.remove(name));
            (checked, _) = self.stage(&command, &topics).await;
        }
        TxnOffsetCommitResponse { topics: checked.topics }
    }

    async fn try_to_add_group(self, request: &AddOffsetsToTxnRequest) -> Result<(), KafkaError> {
        let (id, pair) = self.producer(&request.producer)?;
        let _request = self.server.waiting_producers.receive(&id, None);
        let group = Some(check_group(self.caller, Operation::Read, &request.group_id)?);
        let command = AddToTransaction { id: id.clone(), pair, partitions: Vec::new(), group };
        self.numbers.learn(self.command(command).await?);
        if self.software.is_librdkafka() {
            self.awaited_offsets.note_group_added(id);
        }
        Ok(())
    }

    /// A command without offsets.
    async fn stage_command(
        self,
        producer: &TransactionalProducer,
        sender: GroupMember,
    ) -> Result<StageOffsets, KafkaError> {
        let (id, pair) = self.producer(producer)?;
        let CommitOffsets { group, member, instance, .. } =
            commit_command(self.server, self.caller, sender).await?;
        let adds = self.version >= ADDS_VERSION;
        Ok(StageOffsets { id, pair, group, member, instance, adds, offsets: Vec::new() })
    }

    /// Stores the valid offsets, in as many commands like `command` as necessary. Returns the result of each partition, and
    /// the error of the first command that has failed, which all later partitions have as well.
    async fn stage(self, command: &StageOffsets, requested: &[CommitTopic]) -> (Checked, Option<KafkaError>) {
        let mut checked = check(self.server, self.caller, requested, &|_: &str| false).await;
        let mut staged = Vec::new();
        for (on, sent) in std::mem::take(&mut checked.offsets) {
            match sent.offset {
                Some(offset) => staged.push(StagedOffset { on, offset, metadata: sent.metadata }),
                None => checked.refuse(on, KafkaError::InvalidRequest),
            }
        }
        let mut failure = None;
        for offsets in staged.chunks(limits::GROUP_COMMIT_OFFSETS_MAX) {
            if failure.is_none() {
                let reply = self.command(StageOffsets { offsets: offsets.to_vec(), ..command.clone() }).await;
                failure = reply.map(|status| self.numbers.learn(status)).err();
            }
            if let Some(error) = failure {
                offsets.iter().for_each(|offset| checked.refuse(offset.on, error));
            }
        }
        (checked, failure)
    }
}
