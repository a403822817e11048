//! Goal: inactive clients keep neither connections nor memory.
//! Method: silent connections, and a client that never reads its responses.

use std::time::Duration;

use http::StatusCode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

use super::support::{DEADLINE, start_with, wait_until};

const PARTITION: &str = "/v1/topics/t/partitions/0/records";
/// Prevents the client from reusing a connection that the frontend may have closed.
const CLOSE: (&str, &str) = ("connection", "close");

#[tokio::test]
async fn silent_connections_are_closed_but_event_streams_without_events_stay_open() {
    let frontend = start_with(|settings| {
        settings.http.connections_max = 8;
        settings.http.header_timeout = Duration::from_millis(500);
        settings.http.write_timeout = Duration::from_millis(100);
    })
    .await;
    let created = frontend.call("PUT", "/v1/topics/t", &[CLOSE], "{\"partitions\":1}").await;
    assert_eq!(created.status, StatusCode::CREATED, "{created:?}");
    let mut stream = TcpStream::connect(&frontend.address).await.unwrap();
    let request =
        format!("GET {PARTITION}?offset=0 HTTP/1.1\r\nhost: x\r\naccept: text/event-stream\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    read_until(&mut stream, "HTTP/1.1 200").await;

    let mut silent = Vec::new();
    for request_start in ["", "", "", "", "P", "PRI * HTTP/2.0\r\n", "GET /heal"] {
        let mut socket = TcpStream::connect(&frontend.address).await.unwrap();
        socket.write_all(request_start.as_bytes()).await.unwrap();
        silent.push(socket);
    }
    for socket in &mut silent {
        let mut rest = Vec::new();
        let _ = tokio::time::timeout(DEADLINE, socket.read_to_end(&mut rest)).await.unwrap();
    }
    wait_until("new connections are accepted", async || {
        frontend.call("GET", "/readyz", &[CLOSE], "").await.status == StatusCode::OK
    })
    .await;
    let body = "{\"records\":[{\"value\":\"late\"}]}";
    let appended = frontend.call("POST", PARTITION, &[CLOSE], body).await;
    assert_eq!(appended.status, StatusCode::OK, "{appended:?}");
    read_until(&mut stream, "\"late\"").await;
    drop(stream);
    frontend.stop().await;
}

#[tokio::test]
async fn a_client_that_never_reads_is_disconnected_and_its_fetch_memory_is_released() {
    let frontend = start_with(|settings| {
        // A single fetch uses all of it.
        settings.fetch.fetch_memory_bytes = 256 << 10;
        settings.http.write_timeout = Duration::from_millis(200);
    })
    .await;
    frontend.create_topic("t", 1).await;
    frontend.append("t", &"x".repeat(900_000)).await.unwrap();
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4_096).unwrap();
    let mut stalled = socket.connect(frontend.address.parse().unwrap()).await.unwrap();
    // The responses exceed the socket buffers of the kernel.
    let request = format!("GET {PARTITION}?offset=0 HTTP/1.1\r\nhost: x\r\n\r\n").repeat(64);
    stalled.write_all(request.as_bytes()).await.unwrap();
    wait_until("a response has started", async || frontend.metric("fetched_bytes_total").await > 0).await;
    // The remaining connection is that of the test client.
    wait_until("the stalled client is disconnected", async || frontend.metric("connections").await == 1)
        .await;
    let response = frontend.get(&format!("{PARTITION}?offset=0")).await;
    assert_eq!(response.status, StatusCode::OK, "{:?}", response.headers);
    drop(stalled);
    frontend.stop().await;
}

async fn read_until(stream: &mut TcpStream, text: &str) {
    let mut seen = String::new();
    while !seen.contains(text) {
        let mut bytes = [0; 1_024];
        let read = tokio::time::timeout(DEADLINE, stream.read(&mut bytes)).await.unwrap().unwrap();
        assert!(read > 0, "ended after {seen:?}");
        seen.push_str(&String::from_utf8_lossy(&bytes[..read]));
    }
}
