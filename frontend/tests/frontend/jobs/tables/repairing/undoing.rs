//! Goal: an undo brings back exactly the rows that a repair has removed, keeps all later changes, and revives no erased row.

use std::time::Duration;

use serde_json::json;

use super::Connector;
use super::mistakes::ids;
use crate::frontend::jobs::tables::reader::{GRACE, sweep, trim, work_after};
use crate::frontend::support::Response;

impl Connector {
    /// Has confirmed a repair after a snapshot with a filter.
    async fn after_wrong_repair() -> Self {
        let mut source = Self::with_200_rows().await;
        source.snapshot(&ids(0..3));
        let refused = source.finish(json!({"dry_run": true})).await.problem("conflict");
        assert_eq!(refused["actual"], "197", "{refused}");
        assert_eq!(refused["detail"], source.finish(json!({})).await.problem("conflict")["detail"]);
        let preview = source.finish(json!({"dry_run": true, "max_removed": 197})).await.json();
        assert_eq!(preview["removes"]["rows"], 197, "{preview}");
        assert_eq!(source.finish(json!({"max_removed": 197})).await.ok()["rows"], 3);
        source
    }

    async fn undo(&mut self) -> Response {
        self.flush().await;
        self.frontend.post("/v1/tables/t/repair", json!({"step": "undo"})).await
    }

    async fn expect_no_undo(&mut self, reason: &str) {
        let problem = self.undo().await.problem("conflict");
        assert!(problem["detail"].as_str().unwrap().contains(reason), "{problem}");
        self.frontend.post("/dry-run/v1/tables/t/repair", json!({"step": "undo"})).await.problem("conflict");
    }
}

#[tokio::test(start_paused = true)]
async fn the_rows_come_back_with_later_changes_and_survive_the_sweeps() {
    let mut source = Connector::after_wrong_repair().await;
    assert_eq!(source.repair("finish").await["removed_rows"], 0);
    source.send("d", &json!([1]));
    source.send("d", &json!([150]));
    source.send("c", &json!([200]));
    source.flush().await;
    // Workers replace the files that had the removed rows.
    work_after(&source.frontend, GRACE / 2).await;

    assert_eq!(source.undo().await.ok()["rows"], 199);
    source.expect_no_undo("no repair has removed rows").await;
    sweep(&source.frontend).await;
    assert_eq!(source.doubts().await, "stale_rows");
    assert_eq!(
        source.values("id").await,
        json!(Vec::from_iter((0..=200).filter(|id| ![1, 150].contains(id))))
    );
}

#[tokio::test(start_paused = true)]
async fn an_undo_is_refused_without_the_files_or_the_later_changes() {
    let mut source = Connector::after_wrong_repair().await;
    source.send("d", &json!([150]));
    source.flush().await;
    trim(&source.frontend, 204).await;
    source.expect_no_undo("no longer has all changes").await;
    source.frontend.metadata.advance(GRACE);
    source.expect_no_undo("table.grace.ms").await;
    assert_eq!(source.values("id").await, json!([0, 1, 2]));
}

#[tokio::test(start_paused = true)]
async fn an_erasure_ends_the_way_back() {
    let mut source = Connector::after_wrong_repair().await;
    source.frontend.post("/v1/topics/t/erasures", json!({"keys": [r#"{"id":150}"#]})).await;
    work_after(&source.frontend, Duration::from_secs(1)).await;
    source.expect_no_undo("erasure").await;
}

#[tokio::test(start_paused = true)]
async fn a_repair_after_an_erasure_begins_only_when_the_source_is_declared_clean() {
    let mut source = Connector::after_wrong_repair().await;
    source.frontend.post("/v1/topics/t/erasures", json!({"keys": [r#"{"id":1}"#]})).await;
    work_after(&source.frontend, Duration::from_secs(1)).await;

    let refused =
        source.frontend.post("/v1/tables/t/repair", json!({"step": "begin"})).await.problem("conflict");
    assert!(refused["detail"].as_str().unwrap().contains("--erased-in-source"), "{refused}");

    source.repair("begin_after_erasure").await;
    source.snapshot(&json!([[0], [2]]));
    assert_eq!(source.finish(json!({})).await.ok()["rows"], 2);
}
