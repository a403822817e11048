//! What a flush reports.

use std::time::Duration;

use carnax::Record;
use carnax::error::ErrorCode;
use carnax::producer::ProduceError;
use http::Method;

use crate::log::Log;
use crate::server::{Received, Reply, Server, client, in_time};

#[tokio::test]
async fn each_clone_reports_a_failure_once_even_if_its_delivery_was_dropped() {
    let log = Log::new(1);
    let served = log.clone();
    let server = Server::start(move |request: Received| {
        let is_refused =
            request.method == Method::POST && request.body.windows(7).any(|bytes| bytes == b"refused");
        std::future::ready(match is_refused {
            true => Reply::problem(ErrorCode::InvalidValue, |_| ()),
            false => served.serve(&request),
        })
    })
    .await;
    let producer = client(&server).producer("t").linger(Duration::from_secs(60)).build().await.unwrap();
    let earlier = producer.clone();
    drop(producer.send(Record::new("refused")).await.unwrap());
    let error = in_time(earlier.try_flush()).await.unwrap_err();
    assert!(matches!(&error, ProduceError::Request(error) if error.is(ErrorCode::InvalidValue)), "{error:?}");

    // The failure is over before this flush, and another clone has reported it.
    let later = producer.clone();
    in_time(producer.try_flush()).await.unwrap_err();
    drop(producer.send(Record::new("stored")).await.unwrap());
    for clone in [&producer, &earlier, &later] {
        in_time(clone.try_flush()).await.unwrap();
    }
    assert_eq!(log.values(0), ["stored"]);

    drop(producer.send(Record::new("refused")).await.unwrap());
    in_time(producer.try_close()).await.unwrap_err();
}
