//! The fields of messages that are nested in commands. The table of commands names all other fields of the log.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use carnax_rpc as rpc;

/// A new field does not compile until it is added here: give it a feature level at the same time.
macro_rules! fields {
    ($($name:ident { $($field:ident),* })*) => {
        $(const _: fn(&rpc::$name) = |rpc::$name { $($field: _),* }| ();)*
    };
}

fields! {
    BatchLink { content, predecessor, sends_ahead }
    BatchStamp { producer, epoch, sequence }
    CheckedKeys { partition, from, until, ends_at_stray }
    ClassicProtocol { name, metadata }
    Condition { on, kind }
    CreateTopic { name, partitions, config, token }
    GivenKeys { positions, need_decoding }
    GroupOffset { on, from, to }
    GroupOffsets { group, member, offsets }
    HeldLeases { holder, partitions }
    IdempotencyStamp { principal, key, body_hash, arrived }
    KafkaHeartbeat { owned }
    KafkaJoin { epoch, instance, host, rebalance_timeout_millis, same_topics, same_patterns }
    KeyFindings { found, undecodable, reason, offsets }
    KeyHashes { range, records }
    MessageRange { on, from, to }
    OffsetCommit { on, offset, from, metadata }
    OnceKey { digest, keep_millis }
    ProducerPair { producer, epoch }
    ProducerStamp { producer, epoch, sequence, mode, body_hash }
    ReplacedPart { on, base_offset, end_offset, sources, bytes, max_timestamp }
    Routing { topic, partition_count }
    SchemaReference { name, to, id }
    SegmentCommit { segment, size, units, content }
    Settlement { range, lease, action, error }
    StagedOffset { on, offset, metadata }
    StoredSchema { guid, format, text, references }
    SubjectConfig { compatibility, normalize, mode }
    SubjectVersion { subject, version }
    TableSchedule { needs_merge, expires_from, not_before, needs_compaction }
    TableVersion { number, file }
    TakeDeadLetters { lease, max_messages, max_bytes }
    TopicRef { name, id }
    TransactionWaits { id, ages_millis }
    UnitCommit { slices, routing, producer, idempotency, batch, link, conditions, group, transaction, settlement, token, scheduled, audit, copy, once, originals, lost, queue, key_moduli }
    UnitExtension { segment, unit, transaction, settlement }
    UnitSettlement { queue, acknowledged }
    UnitSlice { topic, partition, bytes, records, max_timestamp }
    UnitTransaction { id, adds }
}
