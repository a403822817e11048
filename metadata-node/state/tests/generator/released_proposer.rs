//! The form in which the leaders of old releases have stored a command, for tests that write their logs.

use carnax_core::id::TableFileId;
use carnax_metadata_state::{Command, FeatureLevel};
use carnax_rpc as rpc;
use carnax_rpc::mirror::{MirrorChange, TopicChange};
use carnax_rpc::released::{CommitExtendedSegments, CreateScramToken, PutQueueWakeup, UnitExtension};

/// The command as an entry of this level stores it.
pub(crate) fn proposed_at(mut command: Command, level: FeatureLevel) -> Command {
    command.drop_newer_hints(level);
    drop_released_hints(&mut command, level);

    if level <= FeatureLevel::V0_3 { wrapped(command) } else { command }
}

/// The command in its wrapper of level 12, if it needs one. Higher levels accept that form too.
pub(crate) fn wrapped(command: Command) -> Command {
    match command {
        Command::CommitSegments(mut commit) => match take_extensions(&mut commit) {
            extensions if extensions.is_empty() => Command::CommitSegments(commit),
            extensions => Command::CommitExtendedSegments(CommitExtendedSegments { commit, extensions }),
        },
        Command::CreateToken(mut token) => match token.keys.take() {
            None => Command::CreateToken(token),
            Some(keys) => Command::CreateScramToken(CreateScramToken { token, keys }),
        },
        Command::PutWakeup(mut wakeup) => match wakeup.for_queue.take() {
            None => Command::PutWakeup(wakeup),
            Some(queue) => Command::PutQueueWakeup(PutQueueWakeup { wakeup, queue }),
        },
        command => command,
    }
}

/// The id of a table's metadata file, in the form that the workers of a level choose.
pub(crate) fn metadata_file_id(file: TableFileId, level: FeatureLevel) -> TableFileId {
    if level >= FeatureLevel::V0_7 {
        file.into_protected()
    } else if level == FeatureLevel::V0_6 {
        file.into_uuid()
    } else {
        file
    }
}

fn take_extensions(commit: &mut rpc::CommitSegments) -> Vec<UnitExtension> {
    let mut extensions = Vec::new();
    for (segment, content) in (0..).zip(&mut commit.segments) {
        for (unit, content) in (0..).zip(&mut content.units) {
            let transaction = content.transaction.take();
            let settlement = content.settlement.take();
            if transaction.is_some() || settlement.is_some() {
                extensions.push(UnitExtension { segment, unit, transaction, settlement });
            }
        }
    }
    extensions
}

fn drop_released_hints(command: &mut Command, level: FeatureLevel) {
    if level < FeatureLevel::V0_4 {
        drop_token(command);
    }

    match command {
        Command::PutWakeup(request) if level < FeatureLevel::V0_5 => request.token = None,
        Command::MarkTable(request) if level < FeatureLevel::V0_7 => request.is_damaged = false,
        Command::ChangeMirror(rpc::ChangeMirror { change: MirrorChange::Topics(_, changes) })
            if level < FeatureLevel::V0_5 =>
        {
            for (_, change) in changes {
                if let TopicChange::Add { starts, .. } = change {
                    starts.clear();
                }
            }
        }
        Command::CommitSegments(commit)
        | Command::CommitExtendedSegments(CommitExtendedSegments { commit, .. })
            if level < FeatureLevel::V0_7 =>
        {
            for unit in commit.segments.iter_mut().flat_map(|segment| &mut segment.units) {
                unit.link = None;
                unit.key_moduli.clear();
                unit.token.take_if(|_| level < FeatureLevel::V0_4);
            }
        }
        _ => {}
    }
}

fn drop_token(command: &mut Command) {
    if let Command::CommitOffsets(rpc::CommitOffsets { token, .. })
    | Command::PutQueue(rpc::PutQueue { token, .. })
    | Command::ResetQueue(rpc::ResetQueue { token, .. })
    | Command::JoinQueue(rpc::JoinQueue { token, .. })
    | Command::JoinGroup(rpc::JoinGroup { token, .. })
    | Command::JoinClassicGroup(rpc::JoinClassicGroup { token, .. })
    | Command::RaiseProducerEpoch(rpc::RaiseProducerEpoch { token, .. })
    | Command::OpenTransactionalProducer(rpc::OpenTransactionalProducer { token, .. })
    | Command::RegisterSchema(rpc::RegisterSchema { token, .. })
    | Command::ConfigureSubject(rpc::ConfigureSubject { token, .. })
    | Command::CreateTopic { request: rpc::CreateTopic { token, .. }, .. } = command
    {
        *token = None;
    }
}
