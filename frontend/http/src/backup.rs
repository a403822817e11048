//! The header that tells the caller that a restore would still undo its change of access or its removal.

use axum::response::AppendHeaders;
use carnax_core::http::header;
use carnax_frontend_base::metadata_client::BackupState;

pub(crate) type BackupHeader = AppendHeaders<Option<(&'static str, &'static str)>>;

pub(crate) fn backup_header(state: BackupState) -> BackupHeader {
    AppendHeaders((state == BackupState::Pending).then_some((header::BACKUP, "pending")))
}
