//! The object store trait and its contract.
//!
//! Design: `docs/dev/design/object-stores.md`.

use std::fmt;

use bytes::Bytes;
use carnax_core::offset::ByteRange;
use carnax_core::time::Timestamp;
use carnax_core::usage::StoreRequests;
use futures::FutureExt;
use futures::future::BoxFuture;

use crate::error::ObjectStoreError;
use crate::payload::Payload;
use crate::version::Version;

/// Maximum number of keys per page of [`ObjectStore::list`].
pub const LIST_PAGE_KEYS_MAX: usize = 1_000;
/// Maximum number of keys per delete request of [`ObjectStore::delete_many`] (S3's limit).
pub const DELETE_BATCH_KEYS_MAX: usize = 1_000;

/// The result of an operation.
pub type StoreFuture<'a, T> = BoxFuture<'a, Result<T, ObjectStoreError>>;

/// A flat map from keys to immutable byte strings, shared by all processes that open it.
///
/// # Contract for implementations
///
/// - **Keys** are validated with [`check_key`](crate::check_key); invalid keys fail with [`ObjectStoreError::Invalid`]
///   without side effects. Carnax never uses two keys of which one is a folder of the other (`a` and `a/b`); a store
///   can reject the second one as `Invalid`.
/// - **Consistency.** Operations are linearizable per key, across all processes. A [`list`](Self::list) that starts
///   after a write has returned includes it.
/// - **Atomicity.** No reader sees a partial object, even after a crash.
/// - **Durability.** When a write returns `Ok`, the object survives a power failure of this machine (with S3: the loss
///   of a zone).
/// - **Unknown outcomes.** A write that may have been applied, or may still be applied, fails with
///   [`ObjectStoreError::OutcomeUnknown`]. `Throttled`, `Unavailable`, `Denied` and `Diagnosed` guarantee that nothing
///   was written and nothing will be.
/// - **Retries** of transient errors happen within the store, with limits. Callers do not retry immediately.
/// - **Cancellation.** Dropping the future of a read has no effect. Dropping the future of a write leaves its outcome
///   unknown: it can be applied at any later time.
/// - **No background work**: no timers and no requests between calls.
pub trait ObjectStore: fmt::Debug + Send + Sync {
    /// Creates an object if the key has none.
    ///
    /// If the store retried its own request and then finds an existing object, it compares length and CRC32C: if both
    /// match, the object is its own and the call succeeds. A caller that retries after `OutcomeUnknown` gets
    /// [`ObjectStoreError::AlreadyExists`] and compares the result of [`head`](Self::head).
    ///
    /// # Errors
    /// `AlreadyExists` if the key has an object. That object is then durable.
    fn put_if_absent<'a>(&'a self, key: &'a str, payload: Payload) -> StoreFuture<'a, ()>;

    /// Replaces an object if its version is `expected`, or creates it if `expected` is `None`. Returns the new version.
    ///
    /// Intended for small objects with several writers.
    ///
    /// # Errors
    /// [`ObjectStoreError::VersionMismatch`] if the object has another version, does not exist, or exists although
    /// `expected` is `None`. A store that retried its own request cannot always distinguish its own success from a
    /// concurrent write; it then returns `OutcomeUnknown`, and the caller must read the object.
    fn compare_and_swap<'a>(
        &'a self,
        key: &'a str,
        expected: Option<Version>,
        bytes: Bytes,
    ) -> StoreFuture<'a, Version>;

    /// Reads an object or a byte range, and returns the version of these bytes.
    ///
    /// The result always has the requested length.
    ///
    /// # Errors
    /// [`ObjectStoreError::NotFound`]; [`ObjectStoreError::ShortRead`] if the object ends before the range does;
    /// [`ObjectStoreError::TooLarge`] if the whole object was requested and exceeds the limit; `Invalid` if the range
    /// is empty or ends beyond 2⁶⁴.
    fn get<'a>(&'a self, key: &'a str, range: GetRange) -> StoreFuture<'a, (Bytes, Version)>;

    /// Reads a byte range into buffers of `buffer_bytes`, of which only the last one can be shorter.
    ///
    /// Each buffer has its own memory, so that a cache can keep some of them and release the others. The default
    /// implementation copies the result of [`get`](Self::get); stores that receive the bytes in pieces avoid this copy.
    ///
    /// # Errors
    /// Same as [`get`](Self::get).
    fn get_buffers<'a>(
        &'a self,
        key: &'a str,
        range: ByteRange,
        buffer_bytes: usize,
    ) -> StoreFuture<'a, Vec<Bytes>> {
        async move {
            let (bytes, _) = self.get(key, GetRange::Bytes(range)).await?;
            Ok(bytes.chunks(buffer_bytes).map(Bytes::copy_from_slice).collect())
        }
        .boxed()
    }

    /// Returns the properties of an object without its content. (A local folder reads the file to compute the
    /// checksum.)
    ///
    /// # Errors
    /// [`ObjectStoreError::NotFound`].
    fn head<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ObjectHead>;

    /// Lists objects in byte order of their keys.
    ///
    /// `prefix` is any string, not necessarily a folder; an empty prefix matches all keys. Only keys greater than
    /// `start_after` are returned, which need not be an existing key. A page has at most `limit` objects, 1 to
    /// [`LIST_PAGE_KEYS_MAX`].
    ///
    /// # Errors
    /// `Invalid` if `limit` is out of range.
    fn list<'a>(&'a self, prefix: &'a str, start_after: &'a str, limit: usize) -> StoreFuture<'a, ListPage>;

    /// Deletes objects and returns one result per key, in the order of `keys`. Missing objects are ignored.
    ///
    /// Sent in batches of [`DELETE_BATCH_KEYS_MAX`]. Idempotent: a failed key can be deleted again after any error, and
    /// may already be deleted.
    fn delete_many<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Vec<Result<(), ObjectStoreError>>>;

    /// Returns a signature with which a program without credentials can make this one read for 15 minutes; `None` if the store has
    /// no signatures. Sends no request, so the object need not exist.
    fn sign_read<'a>(&'a self, _read: &'a DelegatedRead) -> StoreFuture<'a, Option<SignedRead>> {
        async { Ok(None) }.boxed()
    }

    /// Returns the time by the store's own clock during this call, rounded down to a second; `None` if the store has no clock of
    /// its own, like a local folder. Costs one HEAD of `key`, which need not exist.
    fn time<'a>(&'a self, _key: &'a str) -> StoreFuture<'a, Option<Timestamp>> {
        async { Ok(None) }.boxed()
    }

    /// Describes the lifecycle rules that delete or archive the objects of this store, as far as the store shows them.
    ///
    /// It reads the rules if it may. Otherwise, it looks for an expiration in the headers of the `sample`, which needs no further
    /// permission. A store without such rules, like a local folder, sends no request.
    fn find_harmful_rules<'a>(&'a self, _sample: RuleSample<'a>) -> StoreFuture<'a, Vec<String>> {
        async { Ok(Vec::new()) }.boxed()
    }

    /// Returns the number of requests since the previous call and resets it. Every attempt is counted when it ends. All
    /// users of a store share the counters. Stores without requests count what S3 would have needed without failures.
    fn take_requests(&self) -> StoreRequests;

    /// Returns the number of second copies of slow requests since the previous call and resets it. They are included in
    /// [`take_requests`](Self::take_requests).
    fn take_hedges(&self) -> HedgeCounts {
        HedgeCounts::default()
    }

    /// Takes one retry from the budget that limits the retries of the store itself; `false` if it is empty. A caller that
    /// repeats failed calls on behalf of clients asks before each repetition. Stores without a budget allow all.
    fn take_retry(&self) -> bool {
        true
    }
}

/// The objects whose expiration [`ObjectStore::find_harmful_rules`] reads.
#[derive(Debug, Clone, Copy)]
pub enum RuleSample<'a> {
    /// The first object of each of these folders. Each costs a LIST and a HEAD.
    Folders(&'a [String]),
    /// A temporary object, for an empty store. Its key contains this random number.
    Probe(u128),
}

/// A `GET` or `HEAD` request that another program will send.
#[derive(Debug, Clone)]
pub struct DelegatedRead {
    pub key: String,
    pub is_head: bool,
    /// The headers that the signature covers.
    pub headers: Vec<(&'static str, http::HeaderValue)>,
}

/// The URL of a [`DelegatedRead`], and the headers that the other program must add to its own.
#[derive(Debug, Clone)]
pub struct SignedRead {
    pub url: String,
    pub headers: Vec<(String, String)>,
}

/// Second copies of slow requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HedgeCounts {
    pub sent: StoreRequests,
    /// The repeated requests that were faster than the first copy.
    pub won: StoreRequests,
}

/// The part of an object to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GetRange {
    /// This byte range; at least one byte.
    Bytes(ByteRange),
    /// The whole object, up to this size.
    WholeUpTo(u64),
}

impl GetRange {
    pub(crate) fn check(self, key: &str) -> Result<(), ObjectStoreError> {
        match self {
            Self::Bytes(range) if range.length == 0 => {
                Err(ObjectStoreError::invalid(key, "byte range is empty"))
            }
            Self::Bytes(range) if range.end().is_none() => {
                Err(ObjectStoreError::invalid(key, "byte range ends beyond 2^64"))
            }
            Self::Bytes(_) | Self::WholeUpTo(_) => Ok(()),
        }
    }

    /// The byte range to read from an object of the given size.
    pub(crate) fn resolve(self, key: &str, size: u64) -> Result<ByteRange, ObjectStoreError> {
        match self {
            Self::Bytes(range) if range.end().is_none_or(|end| end > size) => {
                Err(ObjectStoreError::ShortRead { key: key.to_owned(), range, size })
            }
            Self::Bytes(range) => Ok(range),
            Self::WholeUpTo(limit) if size > limit => {
                Err(ObjectStoreError::TooLarge { key: key.to_owned(), size, limit })
            }
            Self::WholeUpTo(_) => Ok(ByteRange { start: 0, length: size }),
        }
    }
}

impl From<ByteRange> for GetRange {
    fn from(range: ByteRange) -> Self {
        Self::Bytes(range)
    }
}

/// The properties of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectHead {
    /// Size in bytes.
    pub size: u64,
    pub version: Version,
    /// CRC32C of the content; `None` if the store has none, for example for objects written by other programs.
    pub crc32c: Option<u32>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListPage {
    /// Objects in byte order of their keys; empty only if there are no more.
    pub objects: Vec<ListedObject>,
    /// Whether more keys with the prefix exist. The next page starts after the last key of this one.
    pub more: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedObject {
    pub key: String,
    /// Size in bytes.
    pub size: u64,
}

pub(crate) fn check_limit(prefix: &str, limit: usize) -> Result<(), ObjectStoreError> {
    match limit {
        1..=LIST_PAGE_KEYS_MAX => Ok(()),
        _ => Err(ObjectStoreError::invalid(prefix, "page size must be 1 to 1000 keys")),
    }
}
