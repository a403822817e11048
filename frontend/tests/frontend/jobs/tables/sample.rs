//! Tables that the servers of a release have written. `testing/tables/write_samples.py` stores them.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use carnax_core::object_key::parse_table_file;
use carnax_object_store::{FaultStore, MemoryStore, ObjectStore};
use flate2::read::GzDecoder;
use serde_json::Value;

use super::reader::append;
use crate::frontend::fake_metadata::FakeMetadata;
use crate::frontend::support::{Frontend, start_on_cluster};

pub struct Sample(Value);

impl Sample {
    pub fn read(version: &str, name: &str) -> Self {
        let path = format!("{}/golden/tables/{version}-{name}.json.gz", env!("CARGO_MANIFEST_DIR"));
        let file = std::fs::File::open(path).unwrap();
        Self(serde_json::from_reader(GzDecoder::new(file)).unwrap())
    }

    /// Starts a frontend whose topic `t` has the records and the table of the sample, at the time of its last export.
    pub async fn start(&self) -> Frontend {
        let files = self.0["files"].as_object().unwrap();
        let store = Arc::new(FaultStore::new(MemoryStore::new()));
        for (key, content) in files {
            let content = Bytes::from(BASE64_STANDARD.decode(content.as_str().unwrap()).unwrap());
            store.inner().put_if_absent(key, content.into()).await.unwrap();
        }

        let metadata_keys = files.keys().filter(|key| key.ends_with(".metadata.json"));
        let versions: Vec<_> = metadata_keys.map(|key| parse_table_file(key).unwrap()).collect();
        let metadata = FakeMetadata::start().await;
        metadata.create_table("t", versions[0].0, &self.0["config"]);
        let frontend = start_on_cluster(metadata, store, |_| {}).await;

        for (records, (_, file)) in self.0["appends"].as_array().unwrap().iter().zip(versions) {
            append(&frontend, records.clone()).await;
            frontend.metadata.commit_export("t", file);
        }
        frontend
    }

    /// For each append, a time after the previous export.
    pub fn moments_before_appends(&self) -> Vec<i64> {
        serde_json::from_value(self.0["moments_before_appends"].clone()).unwrap()
    }
}
