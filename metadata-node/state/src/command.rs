//! The table of commands.
//!
//! The rows are described in `command/table.rs`. New ones go at the end. What a command does is in its `impl Apply`, in `apply/`.
//!
//! Design: `docs/dev/design/state-machine.md`.

#[macro_use]
mod table;
mod contract;
mod fields;
mod hints;
mod level;
mod released;

use std::sync::Arc;

use bytes::Bytes;
use carnax_core::id::{
    ClusterId, Incarnation, LogIndex, NodeId, PageId, PartitionIndex, TableId, TopicId, TopicPartition,
};
use carnax_core::name::{GroupName, MemberId, TransactionalId, WakeupName};
use carnax_core::offset::Offset;
use carnax_rpc::{self as rpc, Call};
use serde::{Deserialize, Serialize};

pub(crate) use self::contract::Apply;
pub use self::contract::{CommandRequest, Outcome, RequestVisitor, Trimmed};
use self::level::when;
use crate::cluster::fence::Fence;
use crate::feature_level::FeatureLevel;
use crate::log::inline::InlineMark;
use crate::log::segment::Moment;
use crate::state::State;

commands! {
    /// Opens a session.
    OpenSession(OpenSession { frontend }) -> SessionOpened(rpc::SessionOpened), level(1), rpc;

    /// Adds segments to the log.
    CommitSegments(CommitSegments { incarnation, session, number, segments })
        -> SegmentsCommitted(Arc<rpc::SegmentsCommitted>), level(level::of_segments(segments)), internal;

    /// Creates a topic.
    CreateTopic {
        /// The id of the topic if it is new; chosen by the proposer.
        id: TopicId,
        /// The request.
        request: rpc::CreateTopic,
    } -> TopicCreated(rpc::TopicDescription),
        level(level::of_config(request.config.iter().map(|(name, value)| (name, Some(value)))), when(request.token.is_some(), 13)), internal;

    /// Changes a topic.
    AlterTopic(AlterTopic { topic, partitions, config })
        -> TopicAltered(rpc::TopicDescription),
        level(level::of_config(config.iter().map(|(name, value)| (name, value.as_ref())))), rpc;

    /// Deletes a topic.
    DeleteTopic(DeleteTopic { topic }) -> TopicDeleted(rpc::DeletedTopic), level(1), rpc;

    /// Moves the log start of a partition forward.
    TrimPartition(TrimPartition { topic, partition, before })
        -> PartitionTrimmed(Trimmed), level(1), rpc;

    /// Initializes the cluster; the first command of its log. Idempotent for the same cluster and disk. The proposing
    /// node gets id 1 and votes.
    Bootstrap {
        /// Id of the new cluster.
        cluster: ClusterId,
        /// Incarnation under which objects are written.
        incarnation: Incarnation,
        /// Number of voters in the bootstrap list, at least 1. Appends are refused until this many nodes have voted
        /// once.
        voters_wanted: u32,
        /// RPC address of the bootstrapping node.
        address: String,
        /// Random number stored with its log.
        disk: u128,
    } -> Bootstrapped {
        /// Id of the bootstrapping node: 1.
        node: NodeId,
    }, level(1), internal;

    /// Assigns a node id to a disk. Idempotent for the same disk, whose address may have changed.
    RegisterNode {
        /// RPC address of the node.
        address: String,
        /// Random number stored with its log.
        disk: u128,
    } -> NodeRegistered {
        /// Id of the node.
        node: NodeId,
        /// Id of the cluster.
        cluster: ClusterId,
    }, level(1), internal;

    /// Removes a node. Its id is never reused.
    DeregisterNode {
        /// The node.
        node: NodeId,
    } -> NodeDeregistered {
        /// The removed id.
        node: NodeId,
    }, level(1), internal;

    /// Records the current voters; proposed by the leader after each change of Raft's membership.
    SetVoters {
        /// All voters, in any order; each must be registered.
        voters: Vec<NodeId>,
    } -> VotersSet {
        /// Whether appends are accepted: the wanted number of voters was reached at least once.
        appends_open: bool,
    }, level(1), internal;

    /// Removes expired sessions, producers, transactional ids, idempotency keys and groups without members. Proposed only
    /// when [`due`](crate::due) is true.
    ExpireSessions -> SessionsExpired {
        /// Number of removed sessions.
        count: u64,
    }, level(1), internal;

    /// Fences the epoch of a producer.
    RaiseProducerEpoch(RaiseProducerEpoch { producer, from, token })
        -> ProducerEpochRaised(rpc::ProducerDescription), level(2, when(token.is_some(), 13)), rpc;

    /// Sets or removes the fencing token of a partition.
    SetFencingToken(SetFencingToken { topic, partition, token, from })
        -> FencingTokenSet(rpc::PartitionFence), level(2), rpc;

    /// Joins a group.
    JoinGroup(JoinGroup { group, member, client, topics, patterns, assignor, session_timeout_millis, kafka, token, filter })
        -> GroupJoined(rpc::MemberAssignment),
        level(2, when(token.is_some(), 13), when(kafka.is_some(), 9), level::of_group(group), level::of_patterns(patterns), when(filter.is_some(), 14)),
        handled;

    /// Confirms that a member has adopted its assignment, which frees the partitions that it released. Proposed by the
    /// leader from a heartbeat, only if there is something to free.
    ConfirmAssignment(Heartbeat { group, member, epoch, assignment_epoch, kafka })
        -> AssignmentConfirmed(rpc::MemberAssignment),
        level(2, when(kafka.is_some(), 9), level::of_group(group)), internal;

    /// Leaves a group.
    LeaveGroup(LeaveGroup { group, member, epoch, instance, returns })
        -> GroupLeft(rpc::LeftGroup),
        level(2, when(instance.is_some(), 8), when(*returns, 9), level::of_group(group)), handled;

    /// Removes members whose sessions have expired at the leader. A member that has a newer epoch is kept.
    ExpireMembers {
        /// Group, member, epoch.
        members: Vec<(GroupName, MemberId, u32)>,
    } -> MembersExpired {
        /// Number of removed members.
        count: u64,
    }, level(2), internal;

    /// Removes members that have not released their partitions in time. Proposed by the leader; a member that has
    /// released them by now is kept.
    ExpireReleases {
        /// Group, member, and the assignment epoch since which it has to release partitions.
        members: Vec<(GroupName, MemberId, u32)>,
    } -> ReleasesExpired {
        /// Number of removed members.
        count: u64,
    }, level(9), internal;

    /// Commits offsets.
    CommitOffsets(CommitOffsets { group, member, instance, number, only_if_empty, past_end, offsets, token })
        -> OffsetsCommitted(rpc::OffsetsCommitted),
        level(2, when(token.is_some(), 13), when(instance.is_some() || *past_end, 8), level::of_group(group)), handled;

    /// Deletes a group without members.
    DeleteGroup(DeleteGroup { group })
        -> GroupDeleted(rpc::DeletedGroup), level(2, level::of_group(group)), rpc;

    /// Joins a classic group.
    JoinClassicGroup(JoinClassicGroup {
        group, member, is_new, instance, attempt, client, host, session_timeout_millis,
        rebalance_timeout_millis, protocol_type, protocols, token
    }) -> ClassicGroupJoined(rpc::ClassicJoin), level(8, when(token.is_some(), 13), level::of_group(group)), handled;

    /// Stores the assignments of a classic group. Proposed if the member leads the group and it waits for them.
    AssignClassicGroup(SyncClassicGroup { group, member, instance, generation, assignments })
        -> ClassicGroupAssigned(rpc::ClassicSync), level(8, level::of_group(group)), internal;

    /// Ends a phase of a classic group. Proposed by the leader when the time of the phase is up; ignored if the group is
    /// in another phase by now.
    EndGroupPhase {
        /// The group.
        group: GroupName,
        /// The generation of the group.
        generation: u32,
        /// The phase that takes too long.
        phase: rpc::ClassicPhase,
    } -> GroupPhaseEnded {
        /// Whether the group has left the phase.
        ended: bool,
    }, level(8), internal;

    /// Assigns an id to an idempotent Kafka producer.
    OpenKafkaProducer(OpenKafkaProducer {})
        -> KafkaProducerOpened(rpc::KafkaProducerOpened), level(8), rpc;

    /// Changes the settings of the cluster.
    AlterSettings(AlterSettings { entries })
        -> SettingsAltered(rpc::SettingsDescription), level(level::of_settings(entries.keys())), rpc;

    /// Adds or changes a wake-up.
    PutWakeup(PutWakeup { topic, name, queue, window_ms, for_queue, token })
        -> WakeupPut(rpc::WakeupDescription), level(3, when(for_queue.is_some(), 13), when(token.is_some(), 14)), rpc;

    /// Deletes a wake-up.
    DeleteWakeup(DeleteWakeup { topic, name }) -> WakeupDeleted(rpc::DeletedWakeup), level(3), rpc;

    /// Records that a queue accepted events, so that they are not sent again. Proposed by the leader that sent them.
    ConfirmAnnouncement {
        /// The topic.
        topic: TopicId,
        /// The wake-up.
        wakeup: WakeupName,
        /// Version of the wake-up when the events were sent.
        version: LogIndex,
        /// One past the last announced offset, by partition.
        partitions: Vec<(PartitionIndex, Offset)>,
    } -> AnnouncementConfirmed, level(3), internal;

    /// Assigns a due job to a worker.
    TakeJob(TakeJob { worker, kind })
        -> JobTaken(rpc::JobTaken), level(kind.map_or(4, level::of_job)), handled;

    /// Reports the progress of a worker.
    ReportJob(ReportJob { kind, lease, folders_done, next })
        -> JobReported(rpc::JobReported), level(level::of_job(*kind)), rpc;

    /// Replaces slices by rewritten ones.
    ReplaceSlices(ReplaceSlices { incarnation, segment, size, parts })
        -> SlicesReplaced(rpc::SlicesReplaced), level(5), rpc;

    /// Replaces slices by a manifest page.
    ReplaceByPage(ReplaceByPage { incarnation, page, size, on, base_offset, end_offset, sources })
        -> PageReplaced(rpc::PageReplaced), level(5), rpc;

    /// Replaces the last manifest page of a partition by its slices. Proposed by the leader for topics with key compaction.
    PageIn {
        /// The page.
        page: PageId,
        /// Its object.
        content: Bytes,
    } -> PagedIn, level(12), internal;

    /// Applies retention to partitions. Proposed by the leader for partitions that seem due; the decision is made when
    /// it is applied.
    Retain {
        /// At most [`RETAIN_PARTITIONS_MAX`](carnax_core::limits::RETAIN_PARTITIONS_MAX) partitions.
        partitions: Vec<TopicPartition>,
    } -> Retained {
        /// Number of partitions whose log start moved.
        moved: u64,
        /// The partitions whose long polls must ask again.
        woken: Vec<rpc::PartitionNotice>,
    }, level(5), internal;

    /// Removes dead objects that were deleted from the object store.
    ForgetDead(ForgetDead { objects, pages }) -> DeadForgotten(rpc::DeadForgotten), level(5), rpc;

    /// Records the end of a round of key compaction.
    FinishCompaction(FinishCompaction {
        incarnation, on, follows, clean_until, tombstones_until, tombstones_left
    }) -> CompactionFinished(rpc::CompactionFinished), level(5), rpc;

    /// Creates an access token.
    CreateToken(CreateToken { id, hash, description, grants, expires, quotas, only_without_admin, keys })
        -> TokenCreated(rpc::TokenDescription), level(6, level::of_grants(grants.iter()), when(keys.is_some(), 13)), rpc;

    /// [`Command::CreateToken`] with keys, as level 12 stores it.
    CreateScramToken(CreateScramToken { token, keys })
        -> [TokenCreated], level(12, Command::CreateToken(token.clone()).level().0), internal;

    /// Changes an access token.
    AlterToken(AlterToken { id, description, grants, valid, quotas })
        -> TokenAltered(rpc::TokenDescription), level(6, level::of_grants(grants.iter().flatten())), rpc;

    /// Revokes an access token.
    RevokeToken(RevokeToken { id }) -> TokenRevoked(rpc::RevokedToken), level(6), rpc;

    /// Records the use of an access token.
    TouchToken(TouchToken { id }) -> TokenTouched(rpc::TokenTouched), level(6), rpc;

    /// Moves the window of inline appends after a write to the archive of the log.
    NoteArchived {
        /// What the archive contains; `None` if there is no archive, which ends inline appends.
        inline: Option<InlineMark>,
    } -> [ArchiveNoted], level(10), internal;

    /// Adds the usage of a process.
    ReportUsage(ReportUsage { reporter, number, requests, topics, tokens })
        -> UsageReported(rpc::UsageReported), level(6), rpc;
    + ArchiveNoted;

    /// Raises the feature level of the cluster; proposed when every node supports the new one. Introduced with level 6,
    /// but accepted from level 5 on, since it leads to level 6.
    RaiseLevel {
        /// The new level; the current level changes nothing.
        to: FeatureLevel,
    } -> LevelRaised {
        /// The previous level.
        from: FeatureLevel,
        /// The current level.
        to: FeatureLevel,
    }, level(5), internal;

    /// [`Command::CommitSegments`] with transactions or settlements, as level 12 stores it.
    CommitExtendedSegments(CommitExtendedSegments { commit, extensions })
        -> SegmentsSettled {
            /// Either command has this reply if something is woken, and [`Reply::SegmentsCommitted`] otherwise.
            committed: Arc<rpc::SegmentsCommitted>,
            /// The partitions in which messages of ordered queues may follow those that the units acknowledged.
            woken: Vec<rpc::PartitionNotice>,
        }, level(12, level::of_segments(&commit.segments)), internal;

    /// Gives a transactional id to a producer.
    OpenTransactionalProducer(OpenTransactionalProducer { id, timeout_millis, pair, attempt, token })
        -> TransactionalProducerOpened(rpc::TransactionalProducerOpened), level(12, when(token.is_some(), 13)), rpc;

    /// Adds partitions and a group to a transaction.
    AddToTransaction(AddToTransaction { id, pair, partitions, group })
        -> TransactionContinued(rpc::TransactionStatus), level(12), rpc;

    /// Stores group offsets until their transaction ends.
    StageOffsets(StageOffsets { id, pair, group, member, instance, adds, offsets })
        -> [TransactionContinued], level(12), rpc;

    /// Commits or aborts a transaction.
    EndTransaction(EndTransaction { id, pair, commit, raises_epoch, transaction })
        -> TransactionEnded(rpc::TransactionEnded), level(12), rpc;

    /// Aborts a transaction for an operator.
    AbortTransaction(AbortTransaction { id, transaction })
        -> TransactionAborted(rpc::TransactionAborted), level(12), rpc;

    /// Aborts up to [`EXPIRE_TRANSACTIONS_MAX`](carnax_core::limits::EXPIRE_TRANSACTIONS_MAX) transactions that have timed
    /// out, and raises their epochs. Proposed by the leader; nothing else aborts them for their age.
    ExpireTransactions -> TransactionsExpired {
        /// Their ids.
        ids: Vec<TransactionalId>,
        /// The partitions in which they had records.
        released: Vec<rpc::PartitionNotice>,
    }, level(12), internal;

    /// Creates or changes a queue.
    PutQueue(PutQueue { queue, topics, start, config, token }) -> QueueChanged {
        /// Whether the command created the queue.
        newly_created: bool,
        /// The partitions whose long polls must ask again.
        woken: Vec<rpc::PartitionNotice>,
    }, level(12, when(token.is_some(), 13), level::of_queue_config(config.keys())), internal;

    /// Moves the position of a queue.
    ResetQueue(ResetQueue { queue, to, only_if_empty, token }) -> [QueueChanged], level(12, when(token.is_some(), 13)), internal;

    /// Deletes a queue without members.
    DeleteQueue(DeleteQueue { queue }) -> [QueueChanged], level(12), internal;

    /// Settles messages.
    SettleMessages(SettleMessages { queue, settlements, release }) -> MessagesSettled {
        /// The outcome of the settlements.
        settled: rpc::MessagesSettled,
        /// The partitions in which messages are due earlier than before.
        woken: Vec<rpc::PartitionNotice>,
    }, level(12, level::of_settlements(settlements)), internal;

    /// Settles and leases messages; [`received`](crate::answer::received) returns them. Proposed only if it has an effect.
    ReceiveMessages(ReceiveMessages { queue, scope, lease, holder, lease_ms, max_messages, max_bytes, settlements, keys, times })
        -> [MessagesSettled], level(12, level::of_settlements(settlements), when(!times.is_empty(), 13)), internal;

    /// Changes the messages whose last allowed lease has ended into dead ones. Proposed by the leader.
    ExpireLeases {
        /// The queue.
        queue: GroupName,
    } -> [QueueChanged], level(12), internal;

    /// Leases dead messages to a worker that copies them; [`dead_letters`](crate::answer::dead_letters) returns them.
    LeaseDeadLetters {
        /// The queue; chosen by the proposer.
        queue: GroupName,
        /// The request.
        request: rpc::TakeDeadLetters,
    } -> DeadLettersLeased, level(12), internal;

    /// Joins a queue.
    JoinQueue(JoinQueue { queue, member, epoch, client, host, rack, topics, session_timeout_millis, token })
        -> [GroupJoined], level(12, when(token.is_some(), 13)), handled;

    /// Leaves a queue.
    LeaveQueue(LeaveQueue { queue, member }) -> [GroupLeft], level(12), rpc;

    /// [`Command::PutWakeup`] for a queue, as level 12 stores it.
    PutQueueWakeup(PutQueueWakeup { wakeup, queue })
        -> [WakeupPut], level(12, Command::PutWakeup(wakeup.clone()).level().0), internal;

    /// Adds a version to a subject of the schema registry.
    RegisterSchema(RegisterSchema { subject, revision, schema, id, version, token })
        -> SchemaRegistered(rpc::SchemaVersion), level(12, when(token.is_some(), 13)), rpc;

    /// Deletes versions of a subject.
    DeleteSchemas(DeleteSchemas { subject, revision, versions, permanent })
        -> SubjectChanged(rpc::SubjectChanged), level(12), rpc;

    /// Replaces the configuration of a subject, or the defaults.
    ConfigureSubject(ConfigureSubject { subject, revision, config, token }) -> [SubjectChanged], level(12, when(token.is_some(), 13)), rpc;

    /// Makes an uploaded version of a table the current one.
    CommitTable(CommitTable { incarnation, table, version, oldest_file, offsets, restart, complete_at, schedule, fault, returns_to })
        -> TableChanged(rpc::TableChanged), level(12, when(fault.is_some(), 14), when(returns_to.is_some() || version.file.is_uuid(), 15), when(version.file.is_protected(), 16)), rpc;

    /// Removes the table of a topic.
    DropTable(DropTable { topic }) -> [TableChanged], level(12), rpc;

    /// Leases a table to a worker. The reply is false if another worker was faster.
    LeaseTable {
        /// The table; chosen by the proposer.
        table: TableId,
        /// The name of the worker.
        worker: String,
        /// Whether the worker will upload files.
        exports: bool,
    } -> TableLeased(bool), level(12), internal;

    /// Renews or ends the lease of a table.
    ReportTable(ReportTable { table, worker, progress }) -> [TableChanged], level(12), rpc;

    /// Ends a sweep of a table.
    MarkTable(MarkTable { incarnation, table, swept, is_damaged }) -> [TableChanged], level(12, when(*is_damaged, 16)), rpc;

    /// Adopts the administrator token in the settings of the leader, once for each secret.
    ConfigureToken {
        /// The token.
        token: rpc::CreateToken,
    } -> TokenConfigured, level(13), internal;

    /// Removes and adds ACLs.
    ChangeAcls(ChangeAcls { add, remove }) -> RightsChanged(rpc::acl::RightsChanged), level(13), rpc;

    /// Changes passwords and quotas of users.
    AlterUsers(AlterUsers { changes }) -> UsersAltered(rpc::user::UsersAltered), level(13), rpc;

    /// Records the groups of a user.
    RecordLogin(RecordLogin { principal, groups }) -> LoginRecorded(rpc::user::LoginRecorded), level(13), rpc;

    /// Starts the erasure of keys.
    EraseKeys(EraseKeys { topic, salt, digests, dry_run, given })
        -> ErasureStarted(rpc::ErasureId), level(13, when(given.is_some(), 14)), rpc;

    /// Records a step of an erasure.
    ReportErasure(ReportErasure { incarnation, id, step, progress, findings })
        -> ErasureReported(rpc::ErasureReported), level(13, level::of_findings(findings.as_ref())), rpc;

    /// Ends a stage of an erasure. Proposed by the leader when [it is over](crate::answer::erasures_to_advance).
    AdvanceErasure {
        /// The erasure.
        id: rpc::ErasureId,
        /// The stage; nothing changes if the erasure has left it.
        from: rpc::ErasureStage,
    } -> [ErasureReported], level(13), internal;

    /// Stops or resumes the deliveries of a queue.
    PauseQueue(PauseQueue { queue, paused }) -> [QueueChanged], level(13), internal;

    /// Makes dead messages due again.
    RedriveMessages(RedriveMessages { queue, ranges }) -> MessagesRedriven {
        /// The messages that were dead.
        redriven: rpc::ChangedMessages,
        /// Their partitions.
        woken: Vec<rpc::PartitionNotice>,
    }, level(13), internal;

    /// Leases dead letters that are being sent back.
    ClaimMessages(ClaimMessages { queue, lease, ranges }) -> MessagesClaimed(rpc::ChangedMessages), level(13), rpc;

    /// Gives a queue the next delivery times of a block.
    RefillSchedule(RefillSchedule { queue, on, read, found }) -> ScheduleRefilled(rpc::ScheduleRefilled), level(13), rpc;

    /// Brings a deleted topic back.
    UndeleteTopic(UndeleteTopic { id, name, new_name }) -> TopicUndeleted(rpc::TopicDescription), level(13), handled;

    /// Removes a deleted topic permanently.
    PurgeTopic(PurgeTopic { id, name }) -> TopicPurged(rpc::DeletedTopic), level(13), rpc;

    /// Changes a mirror or its topics.
    ChangeMirror(ChangeMirror { change }) -> MirrorChanged(rpc::mirror::MirrorChanged), level(level::of_mirror_change(change)), rpc;

    /// Disables or enables a principal.
    SetDisabled(SetDisabled { principal, reason, caller }) -> [RightsChanged], level(14), rpc;

    /// Creates a queue, or adds topics to it.
    DeclareQueue(DeclareQueue { definition }) -> [QueueChanged], level(14), internal;

    /// Cancels or discards all messages of a queue.
    PurgeQueue(PurgeQueue { queue }) -> [QueueChanged], level(14), internal;

    /// Cancels, reschedules or discards single messages.
    ChangeMessages(ChangeMessages { queue, ids, change }) -> MessagesChanged {
        /// The result for each id.
        changed: rpc::MessagesChanged,
        /// The partitions in which messages are due earlier than before.
        woken: Vec<rpc::PartitionNotice>,
    }, level(14), internal;

    /// Closes the cluster for writes, or opens it again. Proposed by the leader when the bucket has a newer request.
    SetFence {
        /// Ignored unless its number is higher than that of the current one.
        fence: Fence,
    } -> FenceSet, level(14), internal;

    /// Postpones the timeouts of transactions whose producers have waited for a frontend.
    ExtendTransactions(ExtendTransactions { transactions })
        -> TransactionsExtended(rpc::TransactionsExtended), level(16), rpc;

    /// Records the size of the leader's machine, from which the default of `inline.bytes.per.second` follows.
    NoteLeaderMemory {
        /// The memory that the leader may use.
        gib: u32,
    } -> LeaderMemoryNoted, level(16), internal;

    /// Creates or changes a queue, even if that discards its dead letters.
    ForcePutQueue(ForcePutQueue { definition }) -> [QueueChanged], level(16), internal;

    /// Records the offsets in which a frontend has found each key in its partition.
    NoteCheckedKeys(NoteCheckedKeys { topic, partition_count, partitions })
        -> CheckedKeysNoted(rpc::CheckedKeysNoted), level(16), rpc;
}
