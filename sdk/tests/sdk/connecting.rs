//! Clients without a reachable server: at the start, and while a server restarts.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use carnax::client::{Connection, Connector, TcpConnector};
use carnax::{Client, ClientBuilder, ErrorCode, RequestError};
use futures::future::BoxFuture;
use tokio::time::Instant;

use crate::server::{Reply, Server};

/// Connects to a server that can be stopped and started.
#[derive(Debug, Clone, Default)]
struct Switch(Arc<Mutex<Option<String>>>);

impl Switch {
    fn set(&self, server: Option<&Server>) {
        *self.0.lock().unwrap() = server.map(|server| server.url.replace("http://", ""));
    }

    fn client(&self) -> ClientBuilder {
        Client::builder().endpoints(["http://frontend:8080"]).connector(self.clone()).random(|| 7)
    }
}

impl Connector for Switch {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async {
            let address = self.0.lock().unwrap().clone();
            TcpConnector.connect(&address.ok_or(io::ErrorKind::ConnectionRefused)?).await
        })
    }
}

async fn server() -> Server {
    Server::start(|_| async { Reply::problem(ErrorCode::TopicNotFound, |_| {}) }).await
}

/// The error of a request, and the time that it took.
async fn ask(client: &Client) -> (RequestError, Duration) {
    let started = Instant::now();
    let error = client.admin().topic_details("t").await.unwrap_err();
    (error, started.elapsed())
}

#[tokio::test(start_paused = true)]
async fn a_server_that_never_responded_is_given_up_early_and_a_restart_is_not() {
    let switch = Switch::default();
    let failures = Arc::new(Mutex::new(Vec::new()));
    let listener = Arc::clone(&failures);
    let client = switch
        .client()
        .first_response_timeout(Duration::from_secs(3))
        .operation_timeout(Duration::from_secs(40))
        .on_attempt(move |result| listener.lock().unwrap().push(result.unwrap_err().to_string()))
        .build()
        .unwrap();
    let (error, duration) = ask(&client).await;
    assert!(duration <= Duration::from_secs(3), "{duration:?}");
    let RequestError::GaveUp { last, attempts, .. } = error else { panic!("{error:?}") };
    let RequestError::Connect { endpoint, source } = *last else { panic!("{last:?}") };
    assert_eq!(
        (endpoint.as_str(), source.to_string().as_str()),
        ("http://frontend:8080", "connection refused")
    );
    let failures = std::mem::take(&mut *failures.lock().unwrap());
    assert_eq!(failures.len(), attempts as usize);
    assert_eq!(failures[0], "cannot connect to http://frontend:8080");

    let first = server().await;
    switch.set(Some(&first));
    assert!(ask(&client).await.0.is(ErrorCode::TopicNotFound));
    drop(first);
    switch.set(None);
    let restart = async {
        tokio::time::sleep(Duration::from_secs(20)).await;
        let restarted = server().await;
        switch.set(Some(&restarted));
        restarted
    };
    let ((error, duration), _restarted) = tokio::join!(ask(&client), restart);
    assert!(error.is(ErrorCode::TopicNotFound), "{error:?}");
    assert!(duration >= Duration::from_secs(20), "{duration:?}");
}

#[tokio::test(start_paused = true)]
async fn an_application_may_start_before_its_servers() {
    let switch = Switch::default();
    let (error, duration) = ask(&switch.client().build().unwrap()).await;
    assert!(error.retryable() && duration > Duration::from_secs(50), "{duration:?}: {error:?}");
}

#[tokio::test(start_paused = true)]
async fn the_retry_timeout_ends_the_retries_but_not_an_attempt() {
    let switch = Switch::default();
    let client = switch.client().retry_timeout(Duration::from_secs(3)).build().unwrap();
    let (error, duration) = ask(&client).await;
    assert!(
        matches!(error, RequestError::GaveUp { .. }) && duration <= Duration::from_secs(3),
        "{duration:?}"
    );

    let slow = Server::start(|_| async {
        tokio::time::sleep(Duration::from_secs(12)).await;
        Reply::problem(ErrorCode::TopicNotFound, |_| {})
    })
    .await;
    switch.set(Some(&slow));
    assert!(ask(&client).await.0.is(ErrorCode::TopicNotFound));
}
