//! Transactions of Kafka producers: examples for each rule, and random histories against a model.

mod epochs;
pub(crate) mod formats;
mod limits;
mod maintenance;
mod model;
mod offsets;
mod promotion;
mod ranges;
mod readers;
pub(crate) mod waits;
mod wide_rounds;

use std::collections::BTreeMap;

use carnax_core::id::{
    ClusterId, CommitNumber, Incarnation, NodeId, PartitionIndex, SessionId, TopicPartition,
};
use carnax_core::name::TransactionalId;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::restore::{self, NewCluster};
use carnax_metadata_state::{Command, FeatureLevel, Reply, answer, invariant};
use carnax_rpc::{
    AddToTransaction, BatchStamp, CommitExtendedSegments, CommitSegments, DescribeTransaction,
    EndTransaction, FetchFrom, IsolatedPlan, OpenTransactionalProducer, PlanFetches, ProducerPair,
    SegmentCommit, SegmentOutcome, StageOffsets, StagedOffset, TransactionDescription, TransactionEnded,
    TransactionNumber, TransactionStatus, UnitCommit, UnitExtension, UnitOutcome, UnitSlice, UnitTransaction,
};

use crate::bucket::{HEADER_BYTES, RECORD_BYTES};
use crate::support::{Cluster, create, plan, read_snapshot, slice, snapshot_bytes, topic_id, unit};

/// The timeout of all transactions, in milliseconds.
const TIMEOUT: i64 = 10_000;
const GROUP: &str = "readers";

/// A cluster with the topic `t` of three partitions, and a session.
struct Fixture {
    cluster: Cluster,
    session: SessionId,
    commits: u64,
}

/// What a transactional client knows.
#[derive(Debug, Clone)]
struct Producer {
    id: TransactionalId,
    pair: ProducerPair,
    number: TransactionNumber,
    sequences: BTreeMap<TopicPartition, i32>,
}

/// A unit with the transaction of its records.
#[derive(Debug, Clone)]
struct Batch {
    unit: UnitCommit,
    transaction: Option<UnitTransaction>,
}

fn on(partition: u32) -> TopicPartition {
    TopicPartition { topic: topic_id(1), partition: PartitionIndex(partition) }
}

fn records(on: TopicPartition, records: u32, time: i64) -> UnitSlice {
    slice(on.topic, on.partition.0, 0, u64::from(records) * RECORD_BYTES, records, time)
}

fn plain(slice: UnitSlice) -> Batch {
    Batch { unit: unit(vec![slice]), transaction: None }
}

impl Producer {
    fn new(id: &str, status: TransactionStatus) -> Self {
        Self {
            id: id.parse().unwrap(),
            pair: status.pair,
            number: status.transaction,
            sequences: BTreeMap::new(),
        }
    }

    fn learn(&mut self, status: TransactionStatus) {
        if status.pair != self.pair {
            self.sequences.clear();
        }
        (self.pair, self.number) = (status.pair, status.transaction);
    }

    /// The next batch of a partition.
    fn batch(&mut self, slice: UnitSlice, adds: bool) -> Batch {
        let next = self
            .sequences
            .entry(TopicPartition { topic: slice.topic, partition: slice.partition })
            .or_insert(0);
        let stamp = BatchStamp { producer: self.pair.producer, epoch: self.pair.epoch, sequence: *next };
        *next += slice.records.cast_signed();
        let unit = UnitCommit { batch: Some(stamp), ..unit(vec![slice]) };
        Batch { unit, transaction: Some(UnitTransaction { id: self.id.clone(), adds }) }
    }

    fn add(&self, partitions: &[TopicPartition], group: Option<&str>) -> Command {
        let (id, partitions) = (self.id.clone(), partitions.to_vec());
        let group = group.map(|group| group.parse().unwrap());
        Command::AddToTransaction(AddToTransaction { id, pair: self.pair, partitions, group })
    }

    /// Offsets of `t` without a member; the request adds its group.
    fn offsets(&self, offsets: &[(u32, u64)]) -> StageOffsets {
        let staged = |(partition, offset): &(u32, u64)| StagedOffset {
            on: on(*partition),
            offset: Offset(*offset),
            metadata: format!("at {offset}"),
        };
        StageOffsets {
            id: self.id.clone(),
            pair: self.pair,
            group: GROUP.parse().unwrap(),
            member: None,
            instance: None,
            adds: true,
            offsets: offsets.iter().map(staged).collect(),
        }
    }

    /// The request of the first protocol, with the number that the client knows.
    fn end_v1(&self, commit: bool) -> EndTransaction {
        let transaction = Some(self.number);
        EndTransaction { id: self.id.clone(), pair: self.pair, commit, raises_epoch: false, transaction }
    }

    fn end_v2(&self, commit: bool) -> EndTransaction {
        EndTransaction { raises_epoch: true, transaction: None, ..self.end_v1(commit) }
    }
}

impl Fixture {
    fn new() -> Self {
        Self::with_config(&[])
    }

    /// Three nodes vote, so that appends can be inline.
    fn with_config(config: &[(&str, &str)]) -> Self {
        let mut cluster = Cluster::with_inline();
        cluster.apply(Command::RaiseLevel { to: FeatureLevel::V0_3 }).unwrap();
        cluster.level = FeatureLevel::V0_3;
        cluster.apply(create("t", topic_id(1), 3, config)).unwrap();
        let session = cluster.open_session();
        Self { cluster, session, commits: 0 }
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.cluster.now)
    }

    /// A request with a new attempt.
    fn opening(&self, id: &str, pair: Option<ProducerPair>) -> OpenTransactionalProducer {
        let timeout_millis = TIMEOUT.unsigned_abs();
        OpenTransactionalProducer {
            id: id.parse().unwrap(),
            timeout_millis,
            pair,
            attempt: self.cluster.index,
            token: None,
        }
    }

    fn status(&mut self, command: Command) -> Result<TransactionStatus, Problem> {
        match self.cluster.apply(command)? {
            Reply::TransactionalProducerOpened(opened) => Ok(opened.status),
            Reply::TransactionContinued(status) => Ok(status),
            other => panic!("{other:?}"),
        }
    }

    fn open(&mut self, id: &str, pair: Option<ProducerPair>) -> Result<TransactionStatus, Problem> {
        self.status(Command::OpenTransactionalProducer(self.opening(id, pair)))
    }

    fn start(&mut self, id: &str) -> Producer {
        Producer::new(id, self.open(id, None).unwrap())
    }

    /// A segment with the bytes of the batches next to each other.
    fn segment(&self, batches: &[Batch]) -> SegmentCommit {
        let mut size = HEADER_BYTES;
        let mut units: Vec<UnitCommit> = batches.iter().map(|batch| batch.unit.clone()).collect();
        for slice in units.iter_mut().flat_map(|unit| &mut unit.slices) {
            slice.bytes.start = size;
            size += slice.bytes.length;
        }
        // Different from the ids of the bucket.
        let segment = self.cluster.segment(u128::from(self.cluster.index) << 32);
        SegmentCommit { segment, size, units, content: None }
    }

    /// The next commit of the session.
    fn commit_request(&mut self, segment: SegmentCommit, batches: &[Batch]) -> CommitExtendedSegments {
        self.commits += 1;
        let commit = CommitSegments {
            incarnation: self.cluster.incarnation(),
            session: self.session,
            number: CommitNumber(self.commits),
            segments: vec![segment],
        };
        let extended = (0..).zip(batches).filter(|(_, batch)| batch.transaction.is_some());
        let extensions = extended.map(|(unit, batch)| UnitExtension {
            unit,
            transaction: batch.transaction.clone(),
            ..UnitExtension::default()
        });
        CommitExtendedSegments { commit, extensions: extensions.collect() }
    }

    fn commit_segment(&mut self, segment: SegmentCommit, batches: &[Batch]) -> SegmentOutcome {
        let request = self.commit_request(segment, batches);
        match self.cluster.apply(Command::CommitExtendedSegments(request)) {
            Ok(Reply::SegmentsCommitted(reply)) => reply.outcomes[0].clone(),
            other => panic!("{other:?}"),
        }
    }

    fn commit(&mut self, batches: &[Batch]) -> Vec<UnitOutcome> {
        match self.commit_segment(self.segment(batches), batches) {
            SegmentOutcome::Decided(outcomes) => outcomes,
            SegmentOutcome::Refused(problem) => panic!("{problem}"),
        }
    }

    /// Returns the offset of a batch that is stored now or was stored before.
    fn send(&mut self, batch: Batch) -> Result<u64, Problem> {
        match self.commit(&[batch]).remove(0) {
            UnitOutcome::Accepted { slices, .. } | UnitOutcome::Duplicate { slices, .. } => {
                Ok(slices[0].base_offset.0)
            }
            UnitOutcome::Refused(problem) => Err(problem),
        }
    }

    /// Appends records without a transaction.
    fn append(&mut self, partition: u32, count: u32) -> u64 {
        self.send(plain(records(on(partition), count, self.cluster.now))).unwrap()
    }

    /// Adds a partition to the transaction, and appends records to it.
    fn produce(&mut self, producer: &mut Producer, partition: u32, count: u32) -> u64 {
        producer.learn(self.status(producer.add(&[on(partition)], None)).unwrap());
        self.send(producer.batch(records(on(partition), count, self.cluster.now), false)).unwrap()
    }

    fn stage(&mut self, producer: &mut Producer, offsets: &[(u32, u64)]) {
        producer.learn(self.status(Command::StageOffsets(producer.offsets(offsets))).unwrap());
    }

    fn end(&mut self, request: EndTransaction) -> Result<TransactionEnded, Problem> {
        match self.cluster.apply(Command::EndTransaction(request))? {
            Reply::TransactionEnded(ended) => Ok(ended),
            other => panic!("{other:?}"),
        }
    }

    /// Ends the open transaction in the first protocol.
    fn finish(&mut self, producer: &Producer, commit: bool) {
        assert!(!self.end(producer.end_v1(commit)).unwrap().must_repeat);
    }

    /// Aborts overdue transactions; returns their ids.
    fn expire(&mut self) -> Vec<String> {
        match self.cluster.apply(Command::ExpireTransactions) {
            Ok(Reply::TransactionsExpired { ids, .. }) => ids.iter().map(ToString::to_string).collect(),
            other => panic!("{other:?}"),
        }
    }

    fn describe(&self, id: &str) -> Result<TransactionDescription, Problem> {
        let request = DescribeTransaction { id: id.parse().unwrap() };
        answer::describe_transaction(&self.cluster.state, &request, self.now())
    }

    fn plan(&self, partition: u32, from: FetchFrom, uncommitted: bool) -> Result<IsolatedPlan, Problem> {
        let request = PlanFetches { fetches: vec![plan("t", partition, from, u64::MAX, 1_000)], uncommitted };
        answer::plan_fetches(&self.cluster.state, &request).plans.remove(0)
    }

    /// The stable offset and the end.
    fn bounds(&self, partition: u32) -> (u64, u64) {
        let plan = self.plan(partition, FetchFrom::Latest, false).unwrap();
        (plan.stable_offset.0, plan.end_offset.0)
    }

    /// The first offset and the end of each slice that a reader gets.
    fn slices(&self, partition: u32, uncommitted: bool) -> Vec<(u64, u64)> {
        let plan = self.plan(partition, FetchFrom::Earliest, uncommitted).unwrap().plan;
        plan.slices.iter().map(|slice| (slice.base_offset.0, slice.end_offset.0)).collect()
    }

    /// Continues with the state from a snapshot.
    fn restart(&mut self) {
        let bytes = snapshot_bytes(&self.cluster.state);
        self.cluster.state = read_snapshot(&bytes).unwrap();
        assert_eq!(invariant::check(&self.cluster.state), Vec::<String>::new());
        assert!(snapshot_bytes(&self.cluster.state) == bytes, "the snapshot has changed");
    }

    /// Continues as the next incarnation, again with three voters.
    fn restore(&mut self) {
        let new = NewCluster {
            cluster: ClusterId::from_parts(self.now(), self.cluster.index.into()),
            incarnation: Incarnation(self.cluster.incarnation().0 + 1),
            voters_wanted: 1,
            address: "new:1".to_owned(),
            disk: 99,
        };
        self.cluster.raise_to_floor();
        let mut voters: Vec<NodeId> = vec![restore::begin(&mut self.cluster.state, &new).unwrap()];
        self.cluster.index = self.cluster.state.applied().0;
        for disk in [2, 3] {
            match self.cluster.apply(Command::RegisterNode { address: format!("new:{disk}"), disk }) {
                Ok(Reply::NodeRegistered { node, .. }) => voters.push(node),
                other => panic!("{other:?}"),
            }
        }
        self.cluster.apply(Command::SetVoters { voters }).unwrap();
        self.cluster.note_archived();
        self.renew_session();
    }

    fn renew_session(&mut self) {
        (self.session, self.commits) = (self.cluster.open_session(), 0);
    }
}
