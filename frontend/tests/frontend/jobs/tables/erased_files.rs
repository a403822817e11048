//! Goal: when an erasure is done, no file of a table has the key, whether or not a manifest names it.
//!
//! Method: files are lost or added after the rows were removed. Then all objects of the bucket are searched.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::id::{TableFileId, TableId};
use carnax_core::object_key::{parse_table_file, table_folder};
use carnax_core::time::Timestamp;
use carnax_object_store::{LIST_PAGE_KEYS_MAX, ObjectStore};
use http::StatusCode;
use parquet::file::reader::{FileReader, SerializedFileReader};
use serde_json::{Value, json};

use super::erasing::{finish, start};
use super::reader::{GRACE, append, configure, get, load, numbers, put, start_with_table};
use crate::frontend::fake_metadata::START;
use crate::frontend::jobs::maintenance::worker;
use crate::frontend::support::Frontend;

const SECRET: &str = "ada@example.com";
/// An erasure needs about 32 hours with the default settings.
const HOURS_MAX: u32 = 48;

/// An erasure whose record and row are unreadable.
struct Erasure {
    frontend: Frontend,
    path: String,
    /// The key and the content of the data file that had the row.
    former_file: (String, Bytes),
}

impl Erasure {
    async fn start() -> Self {
        let frontend = start_with_table(json!({})).await;
        append(
            &frontend,
            json!([{"partition": 0, "key": "ada", "value": json!({"mail": SECRET}).to_string()}]),
        )
        .await;
        put(&frontend, "other", Some(1)).await;
        let key = load(&frontend).await.into_iter().find(|key| key.ends_with(".parquet")).unwrap();
        let content = get(&frontend, &key).await;

        let path = start(&frontend, json!({"keys": ["ada"]})).await;
        assert_eq!(finish(&frontend, &path).await, json!(["copies", 1, 1]));
        Self { frontend, path, former_file: (key, content) }
    }

    /// Runs the jobs of one hour, and returns the erasure. Those of a damaged table fail.
    async fn next_hour(&self) -> Value {
        self.frontend.metadata.advance(GRACE);
        let _ = worker(&self.frontend).work().await;
        self.frontend.metadata.advance_erasures();
        self.frontend.get(&self.path).await.ok()
    }

    async fn wait(&self) -> Value {
        let mut erasure = Value::Null;
        for _ in 0..HOURS_MAX {
            erasure = self.next_hour().await;
            if erasure["state"] == "done" {
                break;
            }
        }
        erasure
    }

    async fn keys(&self) -> BTreeSet<String> {
        let mut keys = BTreeSet::<String>::new();
        loop {
            let after = keys.last().cloned().unwrap_or_default();
            let page = self.frontend.store.list("", &after, LIST_PAGE_KEYS_MAX).await.unwrap();
            keys.extend(page.objects.into_iter().map(|object| object.key));
            if !page.more {
                return keys;
            }
        }
    }

    /// The objects with the erased value. Data files are compressed, so their rows are read.
    async fn copies(&self) -> Vec<String> {
        let mut copies = Vec::new();
        for key in self.keys().await {
            let content = get(&self.frontend, &key).await;
            let mut text = String::from_utf8_lossy(&content).into_owned();
            if let Ok(file) = SerializedFileReader::new(content) {
                text.extend(file.get_row_iter(None).unwrap().map(|row| row.unwrap().to_string()));
            }
            copies.extend(text.contains(SECRET).then_some(key));
        }
        copies
    }

    async fn store(&self, key: &str, content: &Bytes) {
        self.frontend.store.put_if_absent(key, content.clone().into()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_erasure_waits_while_a_manifest_is_lost_and_names_the_ways_out() {
    for remedy in ["restore the file", "carnax table rebuild t", "carnax table drop t"] {
        let erasure = Erasure::start().await;
        let frontend = &erasure.frontend;
        let mut lost = Vec::new();
        for key in load(frontend).await.into_iter().filter(|key| key.ends_with(".avro")) {
            let content = get(frontend, &key).await;
            frontend.store.delete_many(std::slice::from_ref(&key)).await;
            lost.push((key, content));
        }
        configure(frontend, "table.mode", "off").await;

        let waiting = erasure.wait().await;
        assert_eq!(waiting["state"], "copies", "{:?}", erasure.copies().await);
        assert!(waiting["error"].as_str().unwrap().contains(remedy), "{waiting}");
        assert!(erasure.copies().await.contains(&erasure.former_file.0));

        if remedy.contains("restore") {
            for (key, content) in &lost {
                erasure.store(key, content).await;
            }
        } else if remedy.contains("rebuild") {
            configure(frontend, "table.mode", "columns").await;
            let preview = frontend.call("POST", "/v1/tables/t/rebuild?dry_run=true", &[], "").await;
            assert_eq!(preview.status, StatusCode::ACCEPTED, "{preview:?}");
            frontend.call("POST", "/v1/tables/t/rebuild", &[], "").await.ok();
        } else {
            frontend.call("DELETE", "/v1/tables/t", &[], "").await.ok();
        }

        assert_eq!(erasure.next_hour().await["error"], Value::Null, "{remedy}");
        let done = erasure.wait().await;
        assert_eq!(done["state"], "done", "{done}");
        assert_eq!(erasure.copies().await, [""; 0], "{remedy}");
        configure(frontend, "table.mode", "columns").await;
        assert_eq!(numbers(frontend).await, [1]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_erasure_deletes_late_uploads_and_the_files_of_tables_that_the_cluster_does_not_have() {
    let erasure = Erasure::start().await;
    let (key, content) = &erasure.former_file;
    let (own, _) = parse_table_file(key).unwrap();
    for _ in 0..6 {
        erasure.next_hour().await;
    }
    assert!(!erasure.keys().await.contains(key));

    // The sweeps are over when a suspended export uploads its files.
    erasure.store(key, content).await;

    // A restore has undone the creation of two tables. The first has more files than a listing.
    let created = Timestamp::from_millis(START);
    let first = TableId::from_parts(created.saturating_sub(Duration::from_secs(1)), 1);
    let last = TableId::from_parts(created.saturating_add(GRACE), 1);
    for number in 0..=LIST_PAGE_KEYS_MAX as u128 {
        erasure.store(&file_of(first, created, number), content).await;
    }
    erasure.store(&file_of(last, created, 0), content).await;

    // So has the known table between them, whose sweeps must keep such young files.
    let later = created.saturating_add(100 * GRACE);
    let young = Vec::from_iter((0..2 * LIST_PAGE_KEYS_MAX as u128).map(|number| file_of(own, later, number)));
    for key in &young {
        erasure.store(key, &Bytes::from_static(b"x")).await;
    }

    assert_eq!(erasure.wait().await["state"], "done");
    assert_eq!(erasure.copies().await, [""; 0]);
    assert!(erasure.keys().await.is_superset(&young.into_iter().collect()));
    assert_eq!(numbers(&erasure.frontend).await, [1]);
}

fn file_of(table: TableId, time: Timestamp, number: u128) -> String {
    format!("{}data/{}.parquet", table_folder(table), TableFileId::from_parts(time, number))
}
