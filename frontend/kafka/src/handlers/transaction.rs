//! The requests of transactional producers. The metadata nodes have the state, so any frontend serves any producer.
//!
//! Invariant: a command that may have taken effect gets an error after which clients send their request again.
//!
//! Design: `docs/dev/design/transactions.md`.

pub(crate) mod admin;
pub(crate) mod offsets;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{KafkaProducerId, PartitionIndex, TopicPartition};
use carnax_core::limits;
use carnax_core::name::TransactionalId;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::{CommandError, is_at_limit};
use carnax_kafka::message::producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use carnax_kafka::message::transaction::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, BROKERS_VERSION, EndTxnRequest, EndTxnResponse,
    TransactionalProducer,
};
use carnax_kafka::{ApiKey, KafkaError};
use carnax_platform::log_repeated;
use carnax_rpc::acl::Operation;
use carnax_rpc::{AddToTransaction, Call, EndTransaction, OpenTransactionalProducer, ProducerPair};

use super::topic_lookup::{TopicKey, find_all};
use super::{producer_id, repeated};
use crate::awaited_offsets::AwaitedOffsets;
use crate::client::software::Software;
use crate::error;
use crate::server::{KafkaServer, report};
use crate::transaction_numbers::TransactionNumbers;

/// The first version of EndTxn that raises the epoch of its producer.
const NEW_EPOCH_VERSION: i16 = 5;

/// The topics of a request, with the result for each partition.
type Results = Vec<(String, Vec<(i32, KafkaError)>)>;

/// A request of a transactional producer, without its body.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ProducerRequest<'a> {
    pub(crate) server: &'a KafkaServer,
    pub(crate) caller: &'a Caller,
    pub(crate) numbers: &'a TransactionNumbers,
    pub(crate) awaited_offsets: &'a AwaitedOffsets,
    pub(crate) software: Software,
    pub(crate) api: ApiKey,
    pub(crate) version: i16,
}

impl ProducerRequest<'_> {
    /// InitProducerId with a transactional id.
    pub(crate) async fn open(self, id: &str, request: &InitProducerIdRequest) -> InitProducerIdResponse {
        let (error, producer_id, producer_epoch) = with_pair(self.next_pair(id, request).await);
        InitProducerIdResponse { error, producer_id, producer_epoch }
    }

    /// AddPartitionsToTxn. Adds all partitions or none.
    pub(crate) async fn add_partitions(
        self,
        request: AddPartitionsToTxnRequest,
    ) -> AddPartitionsToTxnResponse {
        if self.version >= BROKERS_VERSION {
            let error = KafkaError::ClusterAuthorizationFailed;
            return AddPartitionsToTxnResponse { error, topics: Vec::new() };
        }
        let mut topics: Results = Vec::new();
        for (name, partitions) in repeated::by_topic(request.topics) {
            topics.push((name, partitions.into_iter().map(|index| (index, KafkaError::None)).collect()));
        }
        let mut added = self.try_to_add(&request.producer, &mut topics).await;
        // A topic in the cache was deleted. The second attempt tells which.
        if added == Err(KafkaError::UnknownTopicOrPartition) {
            for name in topics.iter().filter_map(|(name, _)| name.parse().ok()) {
                self.server.services.topics.remove(&name);
            }
            added = self.try_to_add(&request.producer, &mut topics).await;
        }
        if let Err(error) = added {
            let results = topics.iter_mut().flat_map(|(_, partitions)| partitions);
            results.filter(|result| result.1 == KafkaError::None).for_each(|result| result.1 = error);
        }
        AddPartitionsToTxnResponse { error: KafkaError::None, topics }
    }

    /// EndTxn.
    pub(crate) async fn end(self, request: &EndTxnRequest) -> EndTxnResponse {
        self.awaited_offsets.note_ended();
        let (error, producer_id, producer_epoch) = with_pair(self.try_to_end(request).await);
        EndTxnResponse { error, producer_id, producer_epoch }
    }

    async fn next_pair(self, id: &str, request: &InitProducerIdRequest) -> Result<ProducerPair, KafkaError> {
        let id = self.id(id)?;
        let pair = match (request.producer_id, request.producer_epoch) {
            (-1, -1) => None,
            (-1, _) | (_, -1) => return Err(KafkaError::InvalidRequest),
            (producer, epoch) => Some(ProducerPair { producer: KafkaProducerId(producer), epoch }),
        };
        producer_id::charge(self.server, self.caller).await.map_err(|problem| self.failure(&problem))?;
        let timeout_millis = u64::try_from(request.transaction_timeout_ms).unwrap_or(0);
        let attempt = self.server.services.entropy.next_u64();
        let token = self.caller.account().cloned();
        let opened =
            self.command(OpenTransactionalProducer { id, timeout_millis, pair, attempt, token }).await?;
        self.numbers.learn(opened.status);
        Ok(opened.status.pair)
    }

    /// Notes the errors of single partitions in `topics`, and returns that of all others.
    async fn try_to_add(
        self,
        producer: &TransactionalProducer,
        topics: &mut Results,
    ) -> Result<(), KafkaError> {
        if self.server.hand_over.redirects_producer(self.software) {
            return Err(KafkaError::NotCoordinator);
        }
        let (id, pair) = self.producer(producer)?;
        let _request = self.server.waiting_producers.receive(&id, None);
        let mut partitions = Vec::new();
        let mut has_failed = false;
        let keys =
            Vec::from_iter(topics.iter().map(|(name, results)| {
                (TopicKey::Name(name), results.last().map_or(0, |(index, _)| *index))
            }));
        let found = find_all(self.server, self.caller, Operation::Write, &keys).await;
        for ((_, results), topic) in topics.iter_mut().zip(found) {
            let topic = match topic {
                Ok(topic) => Ok(topic),
                Err(problem) => match self.failure(&problem) {
                    _ if problem.code == ErrorCode::Forbidden => Err(KafkaError::TopicAuthorizationFailed),
                    KafkaError::UnknownTopicOrPartition => Err(KafkaError::UnknownTopicOrPartition),
                    error => return Err(error),
                },
            };
            for (index, result) in results {
                let found = topic.as_ref().map_err(|error| *error).and_then(|topic| {
                    let index = u32::try_from(*index).ok().filter(|index| *index < topic.partition_count);
                    let partition = PartitionIndex(index.ok_or(KafkaError::UnknownTopicOrPartition)?);
                    Ok(TopicPartition { topic: topic.id, partition })
                });
                match found {
                    Ok(on) => partitions.push(on),
                    Err(error) => (*result, has_failed) = (error, true),
                }
            }
        }
        if has_failed {
            return Err(KafkaError::OperationNotAttempted);
        }
        // The command is in the log even if it is refused.
        if partitions.len() > limits::TRANSACTION_PARTITIONS_MAX {
            let detail = format!("too many partitions: limit {}", limits::TRANSACTION_PARTITIONS_MAX);
            return Err(self.failure(&Problem::new(ErrorCode::TransactionTooLarge, detail)));
        }
        self.numbers.learn(self.command(AddToTransaction { id, pair, partitions, group: None }).await?);
        Ok(())
    }

    async fn try_to_end(self, request: &EndTxnRequest) -> Result<ProducerPair, KafkaError> {
        let (id, pair) = self.producer(&request.producer)?;
        let raises_epoch = self.version >= NEW_EPOCH_VERSION;
        let transaction = self.numbers.known(pair.producer).filter(|_| !raises_epoch);
        let command =
            EndTransaction { id: id.clone(), pair, commit: request.committed, raises_epoch, transaction };
        let ended = self.command(command).await?;
        self.numbers.learn(ended.status);
        // After this error, clients ask again on the same connection.
        if ended.must_repeat {
            return Err(KafkaError::CoordinatorLoadInProgress);
        }
        self.server.waiting_producers.note_ended(&id);
        Ok(ended.status.pair)
    }

    fn producer(
        self,
        producer: &TransactionalProducer,
    ) -> Result<(TransactionalId, ProducerPair), KafkaError> {
        let pair =
            ProducerPair { producer: KafkaProducerId(producer.producer_id), epoch: producer.producer_epoch };
        Ok((self.id(&producer.transactional_id)?, pair))
    }

    fn id(self, id: &str) -> Result<TransactionalId, KafkaError> {
        let checked = producer_id::transactional_id(self.caller, id);
        checked.map_err(|problem| self.failure(&problem))
    }

    async fn command<C: Call + Clone>(self, command: C) -> Result<C::Reply, KafkaError> {
        self.server.services.client.idempotent_command(command).await.map_err(|error| match error {
            // Ids expire after days, and only this error makes all clients stop at once.
            CommandError::NotDone(problem) if self.api == ApiKey::InitProducerId && is_at_limit(&problem) => {
                log_repeated!(warn, %problem, "transactional id refused: see kafka.transaction.ids.max");
                report(self.server, self.api.name(), &problem);
                KafkaError::TransactionalIdAuthorizationFailed
            }
            CommandError::NotDone(problem) => self.failure(&problem),
            CommandError::RefusedRetry(problem) | CommandError::Unknown(problem) => {
                report(self.server, self.api.name(), &problem);
                KafkaError::CoordinatorNotAvailable
            }
        })
    }

    /// Reports a problem and returns its error.
    fn failure(self, problem: &Problem) -> KafkaError {
        report(self.server, self.api.name(), problem);
        error::transaction(problem.code, self.api, self.version)
    }
}

/// The error, the producer id and the epoch of a response.
fn with_pair(result: Result<ProducerPair, KafkaError>) -> (KafkaError, i64, i16) {
    match result {
        Ok(pair) => (KafkaError::None, pair.producer.0, pair.epoch),
        Err(error) => (error, -1, -1),
    }
}
