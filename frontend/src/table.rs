//! Topics as Iceberg tables. An export is: plan → read → convert → upload → commit.
//!
//! ```text
//! plan     query the version and the offsets, load the metadata file
//! read     fetch the records between the exported and the stable offsets
//! convert  find their columns, read them again and write Parquet
//! upload   the data files, manifests and metadata file, all at once
//! commit   compare-and-swap of the version, together with the offsets
//! ```
//!
//! Invariants: files never change. A row is converted from its record once, and later only copied, because the log and the
//! registry may have lost its source; only a rebuild converts it again. An export needs no lease and can be cancelled at any
//! time: only its table commit has an effect, and sweeps delete the rest.

mod commit;
mod compacted;
mod convert;
mod copy;
mod current;
mod damage;
mod export;
pub(crate) mod files;
mod plan;
mod read;
mod rebuild;
mod turn;
mod upkeep;
mod upload;
mod values;

use std::sync::Arc;

use carnax_core::id::TableId;
use carnax_core::object_key::table_folder;
use carnax_object_store::{ObjectStore, ObjectStoreUrl};
use carnax_platform::clock::Clock;
use carnax_platform::entropy::Entropy;
use tokio::sync::Semaphore;

use crate::fetch::Fetch;
use files::TableFiles;
use turn::Turns;

pub(crate) use plan::{Plan, explain, list_tables};

/// Exports for requests that run at the same time. Each keeps a data file in memory.
const REQUEST_EXPORTS_MAX: usize = 4;

/// Returns true when an export must take no further records.
type IsLate<'a> = &'a (dyn Fn() -> bool + Send + Sync);

/// Exports tables, for workers and for readers.
#[derive(Debug)]
pub(crate) struct Tables {
    pub(crate) files: TableFiles,
    fetch: Arc<Fetch>,
    entropy: Arc<dyn Entropy>,
    store_location: String,
    turns: Turns,
    request_exports: Semaphore,
}

impl Tables {
    pub(crate) fn new(
        url: &ObjectStoreUrl,
        store: Arc<dyn ObjectStore>,
        fetch: Arc<Fetch>,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Self {
        Self {
            files: TableFiles::new(store),
            fetch,
            entropy,
            store_location: carnax_object_store::location(url),
            turns: Turns::new(clock),
            request_exports: Semaphore::new(REQUEST_EXPORTS_MAX),
        }
    }

    /// The URL of an object, for readers.
    pub(crate) fn url(&self, key: &str) -> String {
        format!("{}/{key}", self.store_location)
    }

    fn location(&self, table: TableId) -> String {
        self.url(table_folder(table).trim_end_matches('/'))
    }
}
