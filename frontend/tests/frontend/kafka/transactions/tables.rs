//! Goal: a table is not complete with a deleted key whose value an open transaction has held back.

use carnax_core::partitioner::partition_of;
use serde_json::{Value, json};

use super::{ABORT, Producer, Protocol};
use crate::frontend::kafka::start;
use crate::frontend::support::Frontend;

const LOAD: &str = "/iceberg/v1/namespaces/topics/tables/t";

async fn put(frontend: &Frontend, key: &str, value: Option<&str>) {
    frontend.post("/v1/topics/t/records", json!({"records": [{"key": key, "value": value}]})).await.ok();
}

async fn alter(frontend: &Frontend, change: Value) {
    frontend.call("PATCH", "/v1/topics/t", &[], change.to_string()).await.ok();
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_that_overtakes_a_value_raises_a_doubt_only_if_they_have_the_same_key() {
    let moved = (0..).map(|number| format!("k{number}")).filter(|key| partition_of(key.as_bytes(), 2).0 == 1);
    let keys = Vec::from_iter(moved.take(2));
    for (deleted, state) in [(&keys[0], "uncertain"), (&keys[1], "complete")] {
        let frontend = start().await;
        frontend.create_topic("t", 1).await;
        let mut producer = Producer::open(&frontend, "open", Protocol::V2).await;
        producer.send("t", "holds back partition 0").await;
        put(&frontend, &keys[0], Some("{}")).await;

        let config = json!({"cleanup.policy": "compact", "table.mode": "columns"});
        alter(&frontend, json!({"partitions": 2, "config": config})).await;
        put(&frontend, deleted, None).await;
        frontend.get(LOAD).await.ok();

        assert_eq!(producer.end(ABORT).await, 0);
        frontend.get(LOAD).await;
        assert_eq!(frontend.get("/v1/tables/t").await.ok()["condition"]["state"], state);
    }
}
