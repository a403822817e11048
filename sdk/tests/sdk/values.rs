//! JSON values, times and test messages in requests.

use std::time::{Duration, UNIX_EPOCH};

use carnax::Record;
use carnax::queue::{MessageExt, ReceivedMessage};
use carnax::record::Timestamp;
use carnax::testing::message;
use carnax_core::http::read_envelope_with_ack;
use carnax_core::record::Batch;
use serde_json::json;

use crate::log::Log;
use crate::server::{Received, Server, client_builder, in_time};

#[tokio::test]
async fn delays_use_the_clock_of_the_client_and_the_last_schedule_counts() {
    let log = Log::new(1);
    let served = log.clone();
    let server = Server::start(move |request: Received| std::future::ready(served.serve(&request))).await;
    let client = client_builder([&server]).wall_clock(|| Timestamp::from_millis(1_000)).build().unwrap();
    let (delay, time) = (Duration::from_secs(2), UNIX_EPOCH + Duration::from_secs(9));
    let record = || Record::json(&json!({ "to": "ada" })).unwrap().with_time(time);
    let delayed = record().deliver_at_time(time).deliver_after(delay);
    in_time(client.topic("t").append([delayed.clone()])).await.unwrap();
    let producer = client.producer("t").build().await.unwrap();
    in_time(producer.send(delayed).await.unwrap()).await.unwrap();
    let append = client.append().to("t", record().deliver_after(delay).deliver_at_time(time));
    in_time(append.ack([message(&1).receipt, "real".to_owned()]).send()).await.unwrap();

    assert_eq!(log.values(0), [r#"{"to":"ada"}"#; 3]);
    let batches = log.change(|state| state.partitions[0].batches.clone());
    assert_eq!(batches.len(), 3);
    for ((_, mut bytes), due) in batches.into_iter().zip(["3000", "3000", "9000"]) {
        let batch = Batch::parse_next(&mut bytes).unwrap().unwrap();
        let stored = batch.records().unwrap().next().unwrap().unwrap();
        assert_eq!((stored.timestamp.millis(), stored.headers.len()), (9_000, 1));
        assert_eq!(stored.headers[0].value.as_deref(), Some(due.as_bytes()));
    }
    assert_eq!(read_envelope_with_ack(server.received().pop().unwrap().body).unwrap().1, ["real"]);
}

#[test]
fn a_tombstone_is_decoded_as_null() {
    assert_eq!(message("ada").json::<&str>().unwrap(), "ada");
    let tombstone = ReceivedMessage { value: None, ..message(&1) };
    assert_eq!(tombstone.json::<Option<u32>>().unwrap(), None);
    assert!(tombstone.json::<u32>().is_err());
    assert_eq!(MessageExt::json::<Option<u32>>(&tombstone).unwrap(), None);
}
