//! Tests the requests of clients that send single messages, which are not covered by the contract tests.

use std::sync::Arc;

use carnax_platform::clock::SystemClock;
use carnax_sqs::MemoryQueue;
use carnax_sqs_test_server::{Action, Fault, SqsTestServer};
use http::Request;
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};

async fn call(server: &SqsTestServer, action: &str, input: &Value) -> (u16, Value) {
    let client = Client::builder(TokioExecutor::new()).build_http::<Full<Bytes>>();
    let request = Request::post(server.endpoint())
        .header("content-type", "application/x-amz-json-1.0")
        .header("x-amz-target", format!("AmazonSQS.{action}"))
        .body(Full::from(input.to_string()));
    let response = client.request(request.expect("a request")).await.expect("a response");
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.expect("a complete response").to_bytes();
    (status, serde_json::from_slice(&body).expect("JSON"))
}

#[tokio::test]
async fn single_messages_are_sent_received_and_deleted() {
    let queue = MemoryQueue::new("events.fifo", Arc::new(SystemClock::new())).expect("a valid queue name");
    let server = SqsTestServer::start([Arc::new(queue)]).await;
    let (status, found) = call(&server, "GetQueueUrl", &json!({ "QueueName": "events.fifo" })).await;
    assert_eq!((status, &found["QueueUrl"]), (200, &json!(server.queue_url("events.fifo"))));
    let url = &found["QueueUrl"];

    let ungrouped = json!({ "QueueUrl": url, "MessageBody": "one" });
    let (status, refused) = call(&server, "SendMessage", &ungrouped).await;
    assert_eq!((status, &refused["__type"]), (400, &json!("com.amazonaws.sqs#InvalidParameterValue")));
    let message = json!({
        "QueueUrl": url, "MessageBody": "one", "MessageGroupId": "g", "MessageDeduplicationId": "d",
        "MessageAttributes": {
            "shown": { "DataType": "String", "StringValue": "1" },
            "hidden": { "DataType": "String", "StringValue": "2" },
        },
    });
    let (status, sent) = call(&server, "SendMessage", &message).await;
    assert_eq!(status, 200, "{sent}");

    let receive = json!({
        "QueueUrl": url, "MessageAttributeNames": ["shown"], "MessageSystemAttributeNames": ["SequenceNumber"],
    });
    let (_, received) = call(&server, "ReceiveMessage", &receive).await;
    let received = &received["Messages"][0];
    assert_eq!((&received["Body"], &received["MessageId"]), (&json!("one"), &sent["MessageId"]));
    assert_eq!(
        received["Attributes"],
        json!({ "SequenceNumber": sent["SequenceNumber"] }),
        "only requested attributes are returned"
    );
    let shown = json!({ "shown": { "DataType": "String", "StringValue": "1" } });
    assert_eq!(received["MessageAttributes"], shown, "only requested attributes are returned");

    let (_, held) = call(&server, "GetQueueAttributes", &json!({ "QueueUrl": url })).await;
    assert_eq!(held["Attributes"]["ApproximateNumberOfMessagesNotVisible"], "1");
    assert_eq!(held["Attributes"]["FifoQueue"], "true");
    let deletion = json!({ "QueueUrl": url, "ReceiptHandle": received["ReceiptHandle"] });
    server.script(Action::Delete, [Fault::Throttle]);
    assert_eq!(call(&server, "DeleteMessage", &deletion).await.0, 400);
    assert_eq!(call(&server, "DeleteMessage", &deletion).await.0, 200);
    let (_, held) = call(&server, "GetQueueAttributes", &json!({ "QueueUrl": url })).await;
    assert_eq!(held["Attributes"]["ApproximateNumberOfMessagesNotVisible"], "0");
    assert_eq!((server.requests(Action::Delete), server.requests_total()), (2, 8));

    let (status, unknown) = call(&server, "PurgeQueue", &json!({ "QueueUrl": url })).await;
    assert_eq!((status, &unknown["__type"]), (400, &json!("com.amazonaws.sqs#InvalidAction")));
}
