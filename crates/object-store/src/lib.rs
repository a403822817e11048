//! Object storage: a trait with six operations and its implementations.
//!
//! | implementation | purpose | storage |
//! |---|---|---|
//! | [`S3Store`] | production | a bucket of Amazon S3 or a compatible server |
//! | [`open`] with a [`Cloud`] | production | a bucket of Google Cloud Storage, or a container of Azure Blob Storage |
//! | [`FolderStore`] | single machine | files in a local folder, synced to disk |
//! | [`MemoryStore`] | tests, simulation | memory of this process |
//! | [`FaultStore`] | tests, simulation | another store, with scripted or random faults |
//!
//! [`open`] opens the store of an [`ObjectStoreUrl`]. The contract is documented at [`ObjectStore`], and
//! [`check_contract`] checks whether a server fulfills it. [`FailureCause`] names lasting failures. [`Buffer`] reuses the memory of
//! large reads and uploads.
//!
//! Invariants: the crate has no knowledge of segments, topics or offsets. [`ObjectStore::put_if_absent`] never changes
//! an existing object, and no partial object is visible. No store caches anything. There is no background work, so an idle
//! store causes no cost.
//!
//! Design: `docs/dev/design/object-stores.md`.

mod address;
mod buffer;
mod buffer_body;
mod cloud;
mod contract;
mod date_header;
mod error;
mod expiration_header;
mod failure_cause;
mod fault;
mod folder;
mod forward;
mod key;
mod memory;
mod open;
mod payload;
mod remote;
mod requests;
mod s3;
mod store;
mod stored_key;
mod url;
mod verb;
mod version;

pub use address::address;
pub use buffer::Buffer;
pub use buffer_body::BufferBody;
pub use contract::{CHECK_FOLDER, ContractError, ContractPart, check_contract};
pub use error::{ObjectStoreError, SharedError};
pub use failure_cause::FailureCause;
pub use fault::{Failure, Fault, FaultRates, FaultStore};
pub use folder::FolderStore;
pub use key::{KEY_BYTES_MAX, KEY_SEGMENT_BYTES_MAX, check_key};
pub use memory::MemoryStore;
pub use open::{ObjectStoreSettings, location, open, open_prefixed};
pub use payload::Payload;
pub use requests::RequestCounter;
pub use s3::{S3Settings, S3Store};
pub use store::{
    DELETE_BATCH_KEYS_MAX, DelegatedRead, GetRange, HedgeCounts, LIST_PAGE_KEYS_MAX, ListPage, ListedObject,
    ObjectHead, ObjectStore, RuleSample, SignedRead, StoreFuture,
};
pub use stored_key::{read_server_key, with_stored_key};
pub use url::{Cloud, InvalidObjectStoreUrl, ObjectStoreUrl};
pub use verb::Verb;
pub use version::{NoncurrentVersions, Version};
