//! The fourth step of an export: uploads the files of a version. Small data files wait for the metadata, so that a
//! reader waits for one round of requests.

use bytes::Bytes;
use carnax_core::id::TableFileId;
use carnax_core::object_key::table_folder;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;

use super::Tables;
use super::plan::Plan;

/// More waiting bytes are uploaded before the next data file is started.
const WAITING_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The new files of a version.
pub(super) struct Upload<'a> {
    tables: &'a Tables,
    waiting: Vec<(String, Bytes)>,
    waiting_bytes: usize,
    /// The earliest time in their ids.
    pub(super) oldest: Timestamp,
}

impl<'a> Upload<'a> {
    pub(super) fn new(tables: &'a Tables) -> Self {
        Self { tables, waiting: Vec::new(), waiting_bytes: 0, oldest: Timestamp::from_millis(i64::MAX) }
    }

    /// The id for a file that is complete. Its time starts the deadline of the table commit.
    pub(super) fn new_id(&mut self, plan: &Plan) -> TableFileId {
        let now = plan.now();
        self.oldest = self.oldest.min(now);
        TableFileId::from_parts(now, self.tables.entropy.next_u128())
    }

    /// Adds a file by its path in the folder of the table.
    pub(super) fn add(&mut self, plan: &Plan, path: &str, bytes: Bytes) {
        self.add_object(table_folder(plan.table.id) + path, bytes);
    }

    pub(super) fn add_object(&mut self, key: String, bytes: Bytes) {
        self.waiting_bytes += bytes.len();
        self.waiting.push((key, bytes));
    }

    pub(super) async fn make_room(&mut self) -> Result<(), Problem> {
        if self.waiting_bytes > WAITING_BYTES_MAX { self.flush().await } else { Ok(()) }
    }

    pub(super) async fn flush(&mut self) -> Result<(), Problem> {
        self.tables.files.put_all(std::mem::take(&mut self.waiting)).await?;
        self.tables.fetch.metrics.tables.written_bytes.inc_by(std::mem::take(&mut self.waiting_bytes) as u64);
        Ok(())
    }
}
