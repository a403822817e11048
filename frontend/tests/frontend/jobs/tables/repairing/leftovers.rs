//! Goal: a declaration or an entry of `table.types` that was meant for one column does not reach a later one with its name.

use http::StatusCode;
use serde_json::json;

use super::Connector;
use crate::frontend::fake_metadata::START;
use crate::frontend::jobs::tables::reader::{LOAD, configure, describe};

const HOUR_SECONDS: u64 = 60 * 60;

#[tokio::test(start_paused = true)]
async fn a_declared_column_is_given_up_if_an_event_still_lacks_it_after_a_day() {
    // The last change before the migration has this age. A table without later ones may be quiet for any time.
    for (hours, doubts, value) in [(0, "", json!(5)), (23, "", json!(5)), (25, "added_column n", json!(null))]
    {
        let mut source = Connector::start("id:int32").await;
        source.has_schemas = false;
        source.time = START.cast_unsigned() / 1_000;
        source.snapshot(&json!([[1]]));
        source.declare(json!([{"column": "n", "default": "5"}])).await.ok();

        source.time += hours * HOUR_SECONDS;
        source.send("u", &json!([1]));
        source.time += 100 * HOUR_SECONDS;
        source.columns = "id:int32 n:int32";
        source.send("c", &json!([2, 6]));

        for _ in 0..2 {
            assert_eq!(source.values("n").await, json!([value, 6]), "{hours}");
            assert_eq!(source.doubts().await, doubts);
            source.frontend.call("POST", "/v1/tables/t/rebuild", &[], "").await.ok();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_undeclared_column_with_a_former_name_stops_the_export_until_table_types_has_the_new_one() {
    let mut source = Connector::start("id:int32 a:string").await;
    configure(&source.frontend, "table.types", "a:int").await;
    source.send("c", &json!([1, "1"]));
    source.declare(json!([{"column": "b", "renamed_from": "a"}])).await.ok();
    source.columns = "id:int32 b:string";
    source.send("c", &json!([2, "2"]));
    assert_eq!(source.doubts().await, "");

    source.columns = "id:int32 b:string a:string";
    source.send("c", &json!([3, "3", "007"]));
    source.flush().await;
    assert_eq!(source.frontend.get(LOAD).await.status, StatusCode::CONFLICT);
    let condition = describe(&source.frontend).await["condition"].to_string();
    assert!(condition.contains("give that entry the new name"), "{condition}");

    configure(&source.frontend, "table.types", "b:int").await;
    assert_eq!(source.doubts().await, "added_column a");
    assert_eq!(source.values("b").await, json!([1, 2, 3]));
    assert_eq!(source.values("a").await, json!([null, null, "007"]));
}
