//! A bucket, and what is known about its server.

use std::sync::atomic::AtomicBool;

use aws_sdk_s3::Client;

use super::connect::Connection;
use super::credentials::ReloadingCache;
use crate::key::KeyPrefix;

#[derive(Debug)]
pub(super) struct Bucket {
    pub(super) client: Client,
    pub(super) credentials: Option<ReloadingCache>,
    /// Whether the bucket is in the host name of a server other than Amazon's.
    pub(super) may_need_path_style: bool,
    pub(super) name: String,
    pub(super) prefix: KeyPrefix,
    /// Whether the server has refused a put with CRC32C, and accepted it with MD5.
    pub(super) needs_md5: AtomicBool,
}

impl Bucket {
    pub(super) fn new(connection: Connection, name: &str, prefix: &str) -> Self {
        Self {
            client: connection.client,
            credentials: connection.credentials,
            may_need_path_style: connection.may_need_path_style,
            name: name.to_owned(),
            prefix: KeyPrefix::new(prefix),
            needs_md5: AtomicBool::new(false),
        }
    }
}
