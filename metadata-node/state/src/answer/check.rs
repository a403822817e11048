//! Finds the refusal of a command by applying it to a clone, so that no check exists twice.
//!
//! Design: `docs/dev/design/dry-runs.md`.

use carnax_core::id::LogIndex;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{CheckCommand, CommandChecked};

use crate::command::Command;
use crate::entry::Entry;
use crate::state::State;

/// Checks a command as the next entry of the log. The state must be full, not a [view](State::view).
///
/// # Errors
/// The refusal of the command.
pub fn check_command(
    state: &State,
    request: &CheckCommand,
    now: Timestamp,
) -> Result<CommandChecked, Problem> {
    let mut command = match request.clone() {
        CheckCommand::AbortTransaction(request) => Command::AbortTransaction(request),
        CheckCommand::AlterSettings(request) => Command::AlterSettings(request),
        CheckCommand::AlterTopic(request) => Command::AlterTopic(request),
        CheckCommand::ChangeMirror(request) => Command::ChangeMirror(request),
        CheckCommand::CommitOffsets(request) => Command::CommitOffsets(request),
        CheckCommand::DeleteGroup(request) => Command::DeleteGroup(request),
        CheckCommand::DeleteQueue(request) => Command::DeleteQueue(request),
        CheckCommand::DeleteSchemas(request) => Command::DeleteSchemas(request),
        CheckCommand::DeleteTopic(request) => Command::DeleteTopic(request),
        CheckCommand::DropTable(request) => Command::DropTable(request),
        CheckCommand::PurgeQueue(request) => Command::PurgeQueue(request),
        CheckCommand::PurgeTopic(request) => Command::PurgeTopic(request),
        CheckCommand::ResetQueue(request) => Command::ResetQueue(request),
        CheckCommand::TrimPartition(request) => Command::TrimPartition(request),
    };
    let level = state.cluster()?.level;
    command.drop_newer_hints(level);

    let entry = Entry { level, log_time: now, commands: vec![command] };
    let index = LogIndex(state.applied.0.saturating_add(1));

    for outcome in state.clone().apply(index, &entry) {
        outcome?;
    }
    Ok(CommandChecked {})
}
