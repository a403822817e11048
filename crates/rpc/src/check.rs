//! Asks whether the state machine would refuse a command.
//!
//! Design: `docs/dev/design/dry-runs.md`.

use serde::{Deserialize, Serialize};

use crate::{
    AbortTransaction, AlterSettings, AlterTopic, ChangeMirror, CommitOffsets, DeleteGroup, DeleteQueue,
    DeleteSchemas, DeleteTopic, DropTable, PurgeQueue, PurgeTopic, ResetQueue, TrimPartition,
};

macro_rules! checked_commands {
    ($($command:ident),*) => {
        /// A query whose error is the refusal that the command would get now.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        pub enum CheckCommand {
            $($command($command),)*
        }

        $(impl From<$command> for CheckCommand {
            fn from(command: $command) -> Self {
                Self::$command(command)
            }
        })*
    };
}

checked_commands! {
    AbortTransaction, AlterSettings, AlterTopic, ChangeMirror, CommitOffsets, DeleteGroup, DeleteQueue,
    DeleteSchemas, DeleteTopic, DropTable, PurgeQueue, PurgeTopic, ResetQueue, TrimPartition
}

/// The reply to [`CheckCommand`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandChecked {}

calls! {
    made by Frontends:
    CheckCommand => CommandChecked;
}
