//! A unit that consists of one request and may contain many topics.

use carnax_core::limits;
use carnax_core::record::Batch;
use carnax_core::segment::PartitionBatches;
use carnax_rpc::schedule::UNIT_BLOCKS_MAX;
use carnax_rpc::{ConditionKind, UnitCommit};

use super::acknowledge::RecordRange;

/// Upper bound of the size of a unit with one routing entry and one key modulus in the commit command, without its slices.
pub(crate) const UNIT_COMMIT_BYTES: usize = 180;
/// Upper bound of the size of a slice in the commit command.
pub(crate) const SLICE_COMMIT_BYTES: usize = 136;
/// Reserved in each unit, which gets its token when it joins a segment.
const TOKEN_COMMIT_BYTES: usize = 8 + limits::TOKEN_ID_BYTES_MAX;
// Upper bounds of the other parts, without their strings.
const ROUTING_COMMIT_BYTES: usize = 64;
const MODULUS_COMMIT_BYTES: usize = 5;
const PRODUCER_COMMIT_BYTES: usize = 128;
const KEY_COMMIT_BYTES: usize = 113;
const ONCE_COMMIT_BYTES: usize = 56;
/// The stamp and the link.
const BATCH_COMMIT_BYTES: usize = 120;
const COPY_COMMIT_BYTES: usize = 96;
const CONDITION_COMMIT_BYTES: usize = 96;
const GROUP_COMMIT_BYTES: usize = 80;
const GROUP_OFFSET_COMMIT_BYTES: usize = 88;
const TRANSACTION_COMMIT_BYTES: usize = 64;
const SETTLEMENT_COMMIT_BYTES: usize = 80;
const ACKNOWLEDGED_COMMIT_BYTES: usize = 88;
const MESSAGE_ID_COMMIT_BYTES: usize = 72;
const QUEUE_COMMIT_BYTES: usize = 8;
const BLOCK_COMMIT_BYTES: usize = 320;
const TIME_COMMIT_BYTES: usize = 44;
/// Delivery times in the commit of a unit. Queues read the others from the log.
pub(super) const UNIT_TIMES_MAX: usize = 4_000;
// Scheduled records are marked after the size of a unit is checked.
const _: () = assert!(
    limits::UNIT_COMMIT_BYTES_MAX + UNIT_BLOCKS_MAX * BLOCK_COMMIT_BYTES + UNIT_TIMES_MAX * TIME_COMMIT_BYTES
        <= limits::SEGMENT_COMMIT_BYTES_MAX
);

#[derive(Debug)]
pub struct Unit {
    /// The batches, sorted by topic id and partition. Each partition occurs once and has at least one batch.
    pub parts: Vec<PartitionBatches>,
    /// The commit of the unit, without slices.
    pub commit: UnitCommit,
    /// Whether all topics with records have `append.durability=quorum`.
    pub(crate) quorum: bool,
    /// Whether a record has the header with a delivery time.
    pub(crate) has_delivery_times: bool,
}

impl Unit {
    /// The total size of the batches.
    pub fn bytes(&self) -> u64 {
        let batches = self.parts.iter().flat_map(|part| &part.batches);
        batches.map(|batch| batch.bytes().len() as u64).sum()
    }

    pub fn batches(&self) -> usize {
        self.parts.iter().map(|part| part.batches.len()).sum()
    }

    /// Upper bound of the size in the commit command.
    pub(crate) fn commit_bytes(&self) -> usize {
        SLICE_COMMIT_BYTES * self.parts.len() + commit_bytes_without_slices(&self.commit)
    }

    /// Whether its part of the commit command is within the limit.
    pub(crate) fn fits_a_segment(&self) -> bool {
        self.commit_bytes() <= limits::UNIT_COMMIT_BYTES_MAX
    }

    /// The records in each partition.
    pub(crate) fn record_ranges(&self) -> Vec<RecordRange> {
        let range = |part: &PartitionBatches| RecordRange {
            on: part.on,
            start: 0,
            count: part.batches.iter().map(Batch::offset_count).fold(0, u32::saturating_add),
        };
        self.parts.iter().map(range).collect()
    }
}

/// Upper bound of the size of a unit in the commit command, without its slices.
fn commit_bytes_without_slices(commit: &UnitCommit) -> usize {
    let producer =
        commit.producer.as_ref().map_or(0, |stamp| PRODUCER_COMMIT_BYTES + stamp.producer.as_str().len());
    let idempotency = commit
        .idempotency
        .as_ref()
        .map_or(0, |stamp| KEY_COMMIT_BYTES + stamp.key.as_str().len() + stamp.principal.len());
    let batch = commit.batch.map_or(0, |_| BATCH_COMMIT_BYTES);
    let conditions: usize = commit
        .conditions
        .iter()
        .map(|condition| match &condition.kind {
            ConditionKind::ExpectedNextOffset(_) => CONDITION_COMMIT_BYTES,
            ConditionKind::FencingToken(token) => CONDITION_COMMIT_BYTES + token.as_str().len(),
        })
        .sum();
    let group = commit.group.as_ref().map_or(0, |group| {
        let member = group.member.as_ref().map_or(0, |(member, _)| member.as_str().len());
        let names = group.group.as_str().len() + member;
        GROUP_COMMIT_BYTES + names + GROUP_OFFSET_COMMIT_BYTES * group.offsets.len()
    });
    let routing = ROUTING_COMMIT_BYTES * commit.routing.len().saturating_sub(1);
    let scheduled = commit
        .scheduled
        .iter()
        .map(|(_, block)| BLOCK_COMMIT_BYTES + TIME_COMMIT_BYTES * block.known().len());
    UNIT_COMMIT_BYTES
        + TOKEN_COMMIT_BYTES
        + routing
        + MODULUS_COMMIT_BYTES * commit.key_moduli.len().saturating_sub(1)
        + producer
        + idempotency
        + commit.once.map_or(0, |_| ONCE_COMMIT_BYTES)
        + MESSAGE_ID_COMMIT_BYTES * (commit.originals.len() + commit.lost.len())
        + commit.queue.as_ref().map_or(0, |queue| QUEUE_COMMIT_BYTES + queue.as_str().len())
        + batch
        + conditions
        + commit.copy.as_ref().map_or(0, |copy| COPY_COMMIT_BYTES * (1 + copy.batches.len()))
        + group
        + scheduled.sum::<usize>()
        + effect_bytes(commit)
}

/// Upper bound of the size of the transaction and the settlement.
fn effect_bytes(commit: &UnitCommit) -> usize {
    let settlement = commit.settlement.as_ref().map_or(0, |settlement| {
        SETTLEMENT_COMMIT_BYTES
            + settlement.queue.as_str().len()
            + ACKNOWLEDGED_COMMIT_BYTES * settlement.acknowledged.len()
    });
    let transaction = commit.transaction.as_ref();
    settlement + transaction.map_or(0, |transaction| TRANSACTION_COMMIT_BYTES + transaction.id.as_str().len())
}

#[cfg(test)]
mod tests {
    use carnax_core::id::{KafkaProducerId, PartitionIndex, TopicId, TopicPartition};
    use carnax_core::offset::{ByteRange, Offset};
    use carnax_core::time::Timestamp;
    use carnax_rpc::schedule::{DeliveryTime, ScheduleBlock};
    use carnax_rpc::{
        BatchStamp, Condition, GroupOffset, GroupOffsets, IdempotencyStamp, LeaseId, MessageRange, OnceKey,
        ProducerStamp, Routing, SequenceMode, UnitExtension, UnitSettlement, UnitSlice, UnitTransaction,
    };

    use super::*;

    fn extension_bytes(extension: &UnitExtension) -> usize {
        let UnitExtension { transaction, settlement, .. } = extension.clone();
        effect_bytes(&UnitCommit { transaction, settlement, ..UnitCommit::default() })
    }

    /// A unit with `count` elements in each list, in which every number and string has its maximum size.
    fn largest(count: usize) -> UnitCommit {
        let on =
            TopicPartition { topic: TopicId::from_bytes([255; 16]), partition: PartitionIndex(u32::MAX) };
        let slice = UnitSlice {
            topic: on.topic,
            partition: on.partition,
            bytes: ByteRange { start: u64::MAX, length: u64::MAX },
            records: u32::MAX,
            max_timestamp: Timestamp::from_millis(i64::MIN),
        };
        let offset = GroupOffset { on, from: Some(Offset::MAX), to: Offset::MAX };
        let token = "t".repeat(limits::FENCING_TOKEN_BYTES_MAX).parse().unwrap();
        let base = 1 << 40;
        let time =
            |index| DeliveryTime { time: Timestamp::MIN, offset: Offset(base + index), key: Some(u64::MAX) };
        let mut block =
            ScheduleBlock::new(Offset(base), (0..ScheduleBlock::OFFSETS).map(time).collect(), u64::MAX);
        block.keep_times(32);
        UnitCommit {
            slices: vec![slice; count],
            scheduled: vec![(on, block); count],
            token: Some("t".repeat(limits::TOKEN_ID_BYTES_MAX).parse().unwrap()),
            key_moduli: vec![carnax_rpc::keys::KeyModulus(u32::MAX); count],
            routing: vec![Routing { topic: on.topic, partition_count: u32::MAX }; count],
            producer: Some(ProducerStamp {
                producer: "p".repeat(limits::PRODUCER_ID_BYTES_MAX).parse().unwrap(),
                epoch: u32::MAX,
                sequence: u128::MAX,
                mode: SequenceMode::Contiguous,
                body_hash: [255; 16],
            }),
            idempotency: Some(IdempotencyStamp {
                principal: "x".repeat(limits::PRINCIPAL_BYTES_MAX),
                key: "k".repeat(limits::IDEMPOTENCY_KEY_BYTES_MAX).parse().unwrap(),
                body_hash: [255; 16],
                arrived: Some(Timestamp::from_millis(i64::MAX)),
            }),
            originals: vec![Some(carnax_core::id::MessageId::new(on, Offset::MAX)); count],
            lost: vec![carnax_core::id::MessageId::new(on, Offset::MAX); count],
            queue: Some("q".repeat(limits::GROUP_NAME_BYTES_MAX).parse().unwrap()),
            once: Some(OnceKey { digest: u128::MAX, keep_millis: u64::MAX }),
            batch: Some(BatchStamp {
                producer: KafkaProducerId(i64::MAX),
                epoch: i16::MAX,
                sequence: i32::MAX,
            }),
            link: Some(carnax_rpc::BatchLink {
                content: std::num::NonZeroU32::MAX,
                predecessor: carnax_rpc::Predecessor::Named(std::num::NonZeroU32::MAX),
                sends_ahead: true,
            }),
            conditions: [
                vec![Condition { on, kind: ConditionKind::ExpectedNextOffset(Offset::MAX) }; count],
                vec![Condition { on, kind: ConditionKind::FencingToken(token) }; count],
            ]
            .concat(),
            group: Some(GroupOffsets {
                group: "g".repeat(limits::GROUP_NAME_BYTES_MAX).parse().unwrap(),
                member: Some(("m".repeat(limits::MEMBER_ID_BYTES_MAX).parse().unwrap(), u32::MAX)),
                offsets: vec![offset; count],
            }),
            ..UnitCommit::default()
        }
    }

    #[test]
    fn the_size_estimate_of_a_commit_is_an_upper_bound() {
        for count in [1, 16, 400] {
            let commit = largest(count);
            let estimate = SLICE_COMMIT_BYTES * count + commit_bytes_without_slices(&commit);
            let actual = rmp_serde::to_vec_named(&commit).unwrap().len();
            assert!(actual <= estimate, "{count}: {actual} > {estimate}");
            assert!(estimate < actual * 2, "{count}: {estimate} is too far above {actual}");
        }
        let estimate = commit_bytes_without_slices(&UnitCommit::default());
        assert!(rmp_serde::to_vec_named(&UnitCommit::default()).unwrap().len() < estimate);
    }

    #[test]
    fn the_size_estimate_of_a_settlement_is_an_upper_bound() {
        let on =
            TopicPartition { topic: TopicId::from_bytes([255; 16]), partition: PartitionIndex(u32::MAX) };
        let range = (LeaseId(u64::MAX), MessageRange { on, from: Offset::MAX, to: Offset::MAX });
        for count in [1, limits::RECEIVE_MESSAGES_MAX as usize] {
            let queue = "q".repeat(limits::GROUP_NAME_BYTES_MAX).parse().unwrap();
            let settlement = Some(UnitSettlement { queue, acknowledged: vec![range; count] });
            let extension =
                UnitExtension { segment: u32::MAX, unit: u32::MAX, transaction: None, settlement };
            assert!(rmp_serde::to_vec_named(&extension).unwrap().len() <= extension_bytes(&extension));
        }
    }

    #[test]
    fn the_size_estimate_of_a_transaction_is_an_upper_bound() {
        let id = "x".repeat(limits::TRANSACTIONAL_ID_BYTES_MAX).parse().unwrap();
        let transaction = Some(UnitTransaction { id, adds: true });
        let extension =
            UnitExtension { segment: u32::MAX, unit: u32::MAX, transaction, ..UnitExtension::default() };
        assert!(rmp_serde::to_vec_named(&extension).unwrap().len() <= extension_bytes(&extension));
    }
}
