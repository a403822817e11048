//! The fields of the metadata log.

use carnax_core::metadata::{
    AlterSettings, AlterToken, AlterTopic, BatchStamp, ClassicProtocol, CommitOffsets, CommitSegments,
    Condition, CreateScramToken, CreateToken, CreateTopic, DeleteGroup, DeleteTopic, DeleteWakeup,
    FinishCompaction, ForgetDead, GroupOffset, GroupOffsets, Heartbeat, IdempotencyStamp, JoinClassicGroup,
    JoinGroup, KafkaHeartbeat, KafkaJoin, LeaveGroup, OffsetCommit, OpenKafkaProducer, OpenSession,
    ProducerStamp, PutWakeup, RaiseProducerEpoch, ReplaceByPage, ReplaceSlices, ReplacedPart, ReportJob,
    ReportUsage, RevokeToken, Routing, SegmentCommit, SetFencingToken, SyncClassicGroup, TakeJob, TopicRef,
    TouchToken, TrimPartition, UnitCommit, UnitSlice,
};

/// Names every field of the RPC messages inside commands, which are fields of the log as well. A new field does not
/// compile until it is added here: give it a feature level at the same time.
macro_rules! fields {
    ($($name:ident { $($field:ident),* })*) => {
        $(const _: fn(&$name) = |$name { $($field: _),* }| ();)*
    };
}

fields! {
    AlterSettings { entries }
    AlterToken { id, description, grants, valid, quotas }
    AlterTopic { topic, partitions, config }
    BatchStamp { producer, epoch, sequence }
    ClassicProtocol { name, metadata }
    CommitOffsets { group, member, instance, number, only_if_empty, past_end, offsets }
    CommitSegments { incarnation, session, number, segments }
    Condition { on, kind }
    CreateScramToken { token, keys }
    CreateToken { id, hash, description, grants, expires, quotas, only_without_admin }
    CreateTopic { name, partitions, config }
    DeleteGroup { group }
    DeleteTopic { topic }
    DeleteWakeup { topic, name }
    FinishCompaction { incarnation, on, follows, clean_until, tombstones_until, tombstones_left }
    ForgetDead { objects, pages }
    GroupOffset { on, from, to }
    GroupOffsets { group, member, offsets }
    Heartbeat { group, member, epoch, assignment_epoch, kafka }
    IdempotencyStamp { principal, key, body_hash, arrived }
    JoinClassicGroup {
        group, member, is_new, instance, attempt, client, host, session_timeout_millis, rebalance_timeout_millis,
        protocol_type, protocols
    }
    JoinGroup { group, member, client, topics, patterns, assignor, session_timeout_millis, kafka }
    KafkaHeartbeat { owned }
    KafkaJoin { epoch, instance, host, rebalance_timeout_millis, same_topics, same_patterns }
    LeaveGroup { group, member, epoch, instance, returns }
    OffsetCommit { on, offset, from, metadata }
    OpenKafkaProducer {}
    OpenSession { frontend }
    ProducerStamp { producer, epoch, sequence, mode, body_hash }
    PutWakeup { topic, name, queue, window_ms }
    RaiseProducerEpoch { producer, from }
    ReplaceByPage { incarnation, page, size, on, base_offset, end_offset, sources }
    ReplaceSlices { incarnation, segment, size, parts }
    ReplacedPart { on, base_offset, end_offset, sources, bytes, max_timestamp }
    ReportJob { kind, lease, folders_done, next }
    ReportUsage { reporter, number, requests, topics, tokens }
    RevokeToken { id }
    Routing { topic, partition_count }
    SegmentCommit { segment, size, units, content }
    SetFencingToken { topic, partition, token, from }
    SyncClassicGroup { group, member, instance, generation, assignments }
    TakeJob { worker, kind }
    TopicRef { name, id }
    TouchToken { id }
    TrimPartition { topic, partition, before }
    UnitCommit { slices, routing, producer, idempotency, batch, conditions, group }
    UnitSlice { topic, partition, bytes, records, max_timestamp }
}
