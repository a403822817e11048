//! Tests the emulator with the example `echo`, which uses the official Lambda runtime.
#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use carnax_lambda_runtime_emulator::{EventSource, Function, FunctionSettings, InvokeError};
use carnax_platform::clock::SystemClock;
use carnax_sqs::{Depth, MemoryQueue, MessageQueue, OutgoingMessage};
use carnax_test_support::wait_until;
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(30);

async fn start_echo() -> Function {
    let test_binary = std::env::current_exe().unwrap();
    // Cargo puts tests in `build/PACKAGE/HASH/out` below the programs.
    let target_folder = test_binary.ancestors().nth(5).unwrap();
    let program: PathBuf = target_folder.join("examples").join("echo");
    assert!(program.is_file(), "example `echo` not built: run `cargo test` without selecting a target");
    Function::start(&FunctionSettings::new(program)).await.unwrap()
}

/// The state of the process in Linux; `T` if it is stopped.
fn process_state(function: &Function) -> String {
    let path = format!("/proc/{}/stat", function.id().unwrap());
    let stat = std::fs::read_to_string(path).unwrap();
    stat.rsplit(") ").next().unwrap().split(' ').next().unwrap().to_owned()
}

#[tokio::test]
async fn an_invocation_returns_the_response_the_error_or_the_exit_status() {
    let function = start_echo().await;
    assert!(function.ready().await.unwrap() > Duration::ZERO);
    assert_eq!(function.invoke(&json!({"a": 1})).await.unwrap(), json!({"a": 1}));
    let failed = function.invoke(&json!({"fail": "out of paper"})).await.unwrap_err();
    assert!(matches!(&failed, InvokeError::Failed(error) if error.contains("out of paper")), "{failed}");
    assert_eq!(function.invoke(&json!([])).await.unwrap(), json!([]), "the process runs after an error");
    let exited = function.invoke(&json!({"exit": 3})).await.unwrap_err();
    assert!(matches!(exited, InvokeError::Exited(status) if status.code() == Some(3)), "{exited}");
    let next = function.invoke(&json!({})).await;
    assert!(matches!(next, Err(InvokeError::Exited(_))), "the process is not restarted: {next:?}");
    assert!(!function.is_alive() && function.id().is_none());

    let not_a_function = FunctionSettings::new("/bin/true");
    let ready = Function::start(&not_a_function).await.unwrap().ready().await;
    assert!(matches!(ready, Err(InvokeError::Exited(_))), "exited without requesting an event: {ready:?}");
}

#[tokio::test]
async fn a_response_beyond_the_limit_of_its_receiver_is_an_error() {
    let function = start_echo().await;
    for (request_context, accepted, refused) in
        [(json!({}), 6_000_000, 6_300_000), (json!({"elb": {}}), 990_000, 1_010_000)]
    {
        let event = |length| json!({"requestContext": request_context, "text": "x".repeat(length)});
        assert!(function.invoke(&event(accepted)).await.is_ok());
        let error = function.invoke(&event(refused)).await.unwrap_err().to_string();
        assert!(error.contains("ResponseSizeTooLarge"), "{error}");
    }
}

#[tokio::test]
async fn a_paused_function_handles_an_event_after_it_is_resumed() {
    let function = start_echo().await;
    function.ready().await.unwrap();
    function.pause().await.unwrap();
    wait_until("the process is stopped", async || process_state(&function) == "T").await;
    let event = json!("hello");
    let mut invocation = std::pin::pin!(function.invoke(&event));
    tokio::select! {
        biased;
        response = &mut invocation => panic!("response from a stopped process: {response:?}"),
        () = std::future::ready(()) => {}
    }
    assert_eq!(process_state(&function), "T", "an event does not resume the process");
    function.resume().await.unwrap();
    assert_eq!(invocation.await.unwrap(), event);
    function.pause().await.unwrap();
    assert!(function.kill().await.is_ok_and(|status| !status.success()), "a paused process can be killed");
}

#[tokio::test]
async fn a_function_can_be_killed_between_its_work_and_its_response() {
    let function = start_echo().await;
    let response = function.invoke_until_response(&json!("done"), TIMEOUT).await.unwrap();
    assert_eq!(response.as_ref(), b"\"done\"");
    assert!(function.is_alive(), "the process waits for the confirmation of its response");
    assert!(!function.kill().await.unwrap().success());
}

#[tokio::test]
async fn processed_messages_are_deleted_and_failed_ones_return_to_the_queue() {
    let queue = Arc::new(MemoryQueue::new("q", Arc::new(SystemClock::new())).unwrap());
    let source = EventSource::new(Arc::clone(&queue) as _, "arn:aws:sqs:eu-west-1:1:q");
    let message =
        |id: &str| OutgoingMessage { id: id.to_owned(), body: id.to_owned(), ..OutgoingMessage::default() };
    queue.send(&["a", "b"].map(message)).await.unwrap();
    let visible = |visible| Depth { visible, in_flight: 0 };

    let function = start_echo().await;
    let messages = source.receive(Duration::ZERO).await.unwrap();
    let event = source.event(&messages);
    let bodies: Vec<&Value> =
        event["Records"].as_array().unwrap().iter().map(|record| &record["body"]).collect();
    assert_eq!(bodies, [&json!("a"), &json!("b")]);
    assert_eq!(event["Records"][0]["awsRegion"], "eu-west-1");
    let second_failed = json!({"batchItemFailures": [{"itemIdentifier": messages[1].id}]});
    let delivery = source.settle(&messages, function.invoke(&second_failed).await).await.unwrap();
    assert_eq!((delivery.messages, delivery.redelivered, delivery.returned), (2, 0, 1));
    assert_eq!(queue.depth(), visible(1));

    function.kill().await.unwrap();
    let delivery = source.deliver(&function, Duration::ZERO).await.unwrap().unwrap();
    assert_eq!((delivery.messages, delivery.redelivered, delivery.returned), (1, 1, 1));
    assert!(matches!(delivery.response, Err(InvokeError::Exited(_))));
    // The response is the event itself, which contains no failures.
    let delivery = source.deliver(&start_echo().await, Duration::ZERO).await.unwrap().unwrap();
    assert_eq!((delivery.redelivered, delivery.returned), (1, 0), "{delivery:?}");
    assert_eq!(queue.depth(), visible(0));
    assert!(source.deliver(&function, Duration::ZERO).await.unwrap().is_none());
}
