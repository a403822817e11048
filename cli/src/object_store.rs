//! Direct access to an object store, for commands that bypass the frontends.

use std::sync::Arc;

use carnax_object_store::{
    ObjectStore, ObjectStoreError, ObjectStoreSettings, ObjectStoreUrl, S3Settings, S3Store,
};
use clap::Args;

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct S3Options {
    /// Use path-style S3 URLs, which most S3-compatible servers require
    #[arg(long, env = "CARNAX_S3_PATH_STYLE")]
    s3_path_style: bool,
}

impl S3Options {
    pub(crate) async fn open(self, url: &ObjectStoreUrl) -> Result<Arc<dyn ObjectStore>, ObjectStoreError> {
        carnax_object_store::open(
            url,
            &ObjectStoreSettings { s3_path_style: self.s3_path_style, s3_hedging: false },
        )
        .await
    }

    pub(crate) async fn open_bucket(self, bucket: &str, prefix: &str) -> S3Store {
        let mut settings = S3Settings::default();
        settings.path_style = self.s3_path_style;
        S3Store::open(bucket, prefix, settings).await
    }
}
