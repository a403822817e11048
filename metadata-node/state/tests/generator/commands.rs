//! The generator of each command. One returns none if the state gives it nothing to do.
#![allow(clippy::unnecessary_wraps, reason = "all generators have the same type")]

mod access;
mod append;
mod cluster;
mod groups;
mod maintenance;
mod mirrors;
mod queues;
mod tables;
mod topics;
mod transactions;

use carnax_metadata_state::{Command, FeatureLevel};

use crate::draw::{Draw, parse};
use crate::random::Random;
use crate::released_proposer::proposed_at;
use crate::scenario::{Feature, Scenario};

/// A row of the table of generators.
#[derive(Debug)]
pub(crate) struct Generator {
    pub(crate) command: &'static str,
    feature: Feature,
    weight: u64,
    generate: fn(&Draw) -> Option<Command>,
}

macro_rules! generators {
    ($($command:ident: $generate:path, $feature:ident, $weight:literal;)*) => {
        pub(crate) const GENERATORS: &[Generator] = &[$(Generator {
            command: stringify!($command),
            feature: Feature::$feature,
            weight: $weight,
            generate: $generate,
        }),*];

        /// Does not compile if a command has no generator.
        pub(crate) fn name(command: &Command) -> &'static str {
            match command {
                $(Command::$command { .. } => stringify!($command),)*
            }
        }
    };
}

generators! {
    Bootstrap: cluster::bootstrap, Nodes, 1;
    RegisterNode: cluster::register_node, Nodes, 3;
    DeregisterNode: cluster::deregister_node, Nodes, 2;
    SetVoters: cluster::set_voters, Nodes, 6;
    NoteArchived: cluster::note_archived, Nodes, 12;
    NoteLeaderMemory: cluster::note_leader_memory, Nodes, 1;
    RaiseLevel: cluster::raise_level, Log, 2;
    AlterSettings: cluster::alter_settings, Log, 3;
    ExpireSessions: cluster::expire_sessions, Log, 4;

    CreateTopic: topics::create, Log, 4;
    AlterTopic: topics::alter, Log, 3;
    TrimPartition: topics::trim, Log, 3;
    NoteCheckedKeys: topics::note_checked_keys, Log, 1;
    DeleteTopic: topics::delete, Deletion, 5;
    UndeleteTopic: topics::undelete, Deletion, 20;
    PurgeTopic: topics::purge, Deletion, 2;
    SetFencingToken: topics::set_fencing_token, Producers, 2;
    PutWakeup: topics::put_wakeup, Wakeups, 4;
    PutQueueWakeup: topics::put_queue_wakeup, Wakeups, 3;
    DeleteWakeup: topics::delete_wakeup, Wakeups, 2;
    ConfirmAnnouncement: topics::confirm_announcement, Wakeups, 6;

    OpenSession: append::open_session, Log, 2;
    CommitSegments: append::commit, Log, 40;
    CommitExtendedSegments: append::commit_extended, Log, 3;
    RaiseProducerEpoch: append::raise_producer_epoch, Producers, 3;
    OpenKafkaProducer: append::open_kafka_producer, Producers, 5;

    OpenTransactionalProducer: transactions::open, Transactions, 8;
    AddToTransaction: transactions::add, Transactions, 4;
    StageOffsets: transactions::stage_offsets, Transactions, 4;
    EndTransaction: transactions::end, Transactions, 14;
    AbortTransaction: transactions::abort, Transactions, 3;
    ExpireTransactions: transactions::expire, Transactions, 8;
    ExtendTransactions: transactions::extend, Transactions, 4;

    JoinGroup: groups::join, Groups, 16;
    ConfirmAssignment: groups::confirm, Groups, 8;
    LeaveGroup: groups::leave, Groups, 4;
    ExpireMembers: groups::expire_members, Log, 3;
    ExpireReleases: groups::expire_releases, Groups, 40;
    CommitOffsets: groups::commit_offsets, Groups, 8;
    DeleteGroup: groups::delete, Groups, 3;
    JoinClassicGroup: groups::join_classic, Groups, 8;
    AssignClassicGroup: groups::assign_classic, Groups, 12;
    EndGroupPhase: groups::end_phase, Groups, 8;

    PutQueue: queues::put, Queues, 8;
    DeclareQueue: queues::declare, Queues, 2;
    ForcePutQueue: queues::force_put, Queues, 2;
    PurgeQueue: queues::purge, Queues, 1;
    ChangeMessages: queues::change_messages, Queues, 14;
    ResetQueue: queues::reset, Queues, 2;
    DeleteQueue: queues::delete, Queues, 1;
    PauseQueue: queues::pause, Queues, 2;
    JoinQueue: queues::join, Queues, 2;
    LeaveQueue: queues::leave, Queues, 3;
    ReceiveMessages: queues::receive, Queues, 36;
    SettleMessages: queues::settle, Queues, 30;
    ExpireLeases: queues::expire_leases, Queues, 10;
    LeaseDeadLetters: queues::lease_dead_letters, Queues, 5;
    RedriveMessages: queues::redrive, Queues, 3;
    ClaimMessages: queues::claim, Queues, 4;
    RefillSchedule: queues::refill_schedule, Schedules, 12;

    TakeJob: maintenance::take_job, Maintenance, 3;
    ReportJob: maintenance::report_job, Maintenance, 3;
    ReplaceSlices: maintenance::replace_slices, Maintenance, 18;
    ReplaceByPage: maintenance::replace_by_page, Maintenance, 8;
    PageIn: maintenance::page_in, Maintenance, 4;
    Retain: maintenance::retain, Maintenance, 8;
    ForgetDead: maintenance::forget_dead, Maintenance, 5;
    FinishCompaction: maintenance::finish_compaction, Maintenance, 6;
    EraseKeys: maintenance::erase_keys, Erasure, 3;
    ReportErasure: maintenance::report_erasure, Erasure, 16;
    AdvanceErasure: maintenance::advance_erasure, Erasure, 20;

    CommitTable: tables::commit, Tables, 12;
    DropTable: tables::drop, Tables, 2;
    LeaseTable: tables::lease, Tables, 6;
    ReportTable: tables::report, Tables, 5;
    MarkTable: tables::mark, Tables, 8;
    RegisterSchema: tables::register_schema, Registry, 6;
    DeleteSchemas: tables::delete_schemas, Registry, 4;
    ConfigureSubject: tables::configure_subject, Registry, 3;

    CreateToken: access::create_token, Access, 3;
    CreateScramToken: access::create_scram_token, Access, 2;
    ConfigureToken: access::configure_token, Access, 2;
    AlterToken: access::alter_token, Access, 3;
    RevokeToken: access::revoke_token, Access, 3;
    TouchToken: access::touch_token, Access, 2;
    ChangeAcls: access::change_acls, Access, 3;
    AlterUsers: access::alter_users, Access, 3;
    SetDisabled: access::set_disabled, Access, 3;
    RecordLogin: access::record_login, Access, 2;
    ReportUsage: access::report_usage, Access, 4;

    ChangeMirror: mirrors::change, Mirrors, 30;
    SetFence: cluster::set_fence, Nodes, 1;
}

/// The generators of a seed, each with the sum of the weights up to it.
#[derive(Debug)]
pub(crate) struct Mix(Vec<(u64, &'static Generator)>);

impl Mix {
    /// Each seed makes other commands frequent.
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let (random, mut sum) = (Random::new(scenario.seed, u64::MAX - 1), 0);
        let used = GENERATORS.iter().filter(|generator| scenario.has(generator.feature));
        let rows = used.map(|generator| {
            sum += generator.weight * random.one_of(&[1, 2, 2, 4]);
            (sum, generator)
        });
        Self(rows.collect())
    }

    pub(crate) fn has_any(&self, commands: &[&str]) -> bool {
        self.0.iter().any(|(_, generator)| commands.contains(&generator.command))
    }

    /// A command in the form in which the leader proposes it. Few need a higher level than that of the entry.
    pub(crate) fn command(&self, draw: &Draw) -> Command {
        // A fenced cluster decides little.
        if let Some(opening) =
            cluster::set_fence(draw).filter(|_| draw.state.fence().is_closed && draw.chance(50))
        {
            return opening;
        }
        // By chance alone, the steps from a death to a redrive would rarely follow each other.
        if draw.level >= FeatureLevel::V0_6
            && draw.uses(Feature::Queues, 40)
            && let Some(command) = queues::copy_step(draw)
        {
            return proposed_at(command, draw.level);
        }
        loop {
            let point = draw.within(1..=self.0.last().unwrap().0);
            let (_, generator) = self.0[self.0.partition_point(|(sum, _)| *sum < point)];
            let Some(command) = (generator.generate)(draw).map(|command| proposed_at(command, draw.level))
            else {
                continue;
            };
            if command.level() <= draw.level || draw.chance(5) {
                return command;
            }
        }
    }
}

/// The commands that make a new cluster useful.
pub(crate) fn first(draw: &Draw) -> Vec<Command> {
    let mut commands: Vec<_> = [cluster::bootstrap, cluster::alter_settings, append::open_session]
        .iter()
        .filter_map(|generate| generate(draw))
        .collect();
    commands.extend(["a", "b"].map(|name| topics::create_named(draw, parse(name))));
    if draw.scenario.has(Feature::Nodes) {
        commands.extend([2, 3].map(cluster::node));
    }
    if draw.scenario.has(Feature::Queues) {
        commands.push(queues::first(draw));
    }
    commands.into_iter().map(|command| proposed_at(command, draw.level)).collect()
}
