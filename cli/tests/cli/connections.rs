//! Commands without a usable server.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use carnax_test_support::block_until;
use serde_json::json;
use tokio::net::TcpSocket;

use crate::{carnax, failing_endpoint, text};

/// An address where no server listens. Until the socket is dropped, no other test can get its port.
fn closed_endpoint() -> (String, TcpSocket) {
    let socket = TcpSocket::new_v4().expect("socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("free port");
    (format!("http://{}", socket.local_addr().expect("address")), socket)
}

#[test]
fn without_a_server_a_command_explains_what_it_tries_and_gives_up_soon() {
    let (endpoint, _socket) = closed_endpoint();
    let mut process = Command::new(env!("CARGO_BIN_EXE_carnax"))
        .args(["--endpoint", &endpoint, "--connect-timeout", "3", "--timeout", "300", "topic", "list"])
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("program starts");
    block_until("the command ends before --timeout", || {
        process.try_wait().expect("process exists").is_some()
    });

    let output = process.wait_with_output().expect("program has ended");
    let stderr = text(&output.stderr);
    let (notice, error) = stderr.split_once("\nerror: ").expect("a notice and an error");
    let cause = format!("cannot connect to {endpoint}: Connection refused");
    assert!(notice.starts_with(&format!("no server responds, retrying for up to 3s: {cause}")), "{stderr}");
    assert!(notice.contains("`carnax dev`") && error.contains(&cause), "{stderr}");
    assert_eq!(output.status.code(), Some(3));
}

#[test]
fn empty_variables_for_the_token_and_the_ca_are_ignored() {
    let endpoint = failing_endpoint();
    let output = Command::new(env!("CARGO_BIN_EXE_carnax"))
        .args(["--endpoint", &endpoint, "--timeout", "0.2", "topic", "list"])
        .envs([("CARNAX_TOKEN", ""), ("CARNAX_TOKEN_FILE", ""), ("CARNAX_CA_FILE", "")])
        .stdin(Stdio::null())
        .output()
        .expect("program starts");
    let stderr = text(&output.stderr);
    assert!(stderr.contains(&format!("connection to {endpoint} lost")), "{stderr}");
}

#[test]
fn without_a_quorum_the_cluster_status_is_the_reason() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("free port");
    let endpoint = format!("http://{}", listener.local_addr().expect("address"));
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.expect("connection");
            let request = BufReader::new(stream.try_clone().expect("stream"));
            let head: Vec<String> =
                request.lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            let is_status = head[0].contains("/v1/cluster");
            let detail = if is_status { "access token lookup timed out" } else { "no metadata leader" };
            let body = json!({
                "type": "about:blank", "title": "no quorum", "status": 503, "code": "no_quorum",
                "retryable": true, "side_effects": "none", "detail": detail,
            });
            let body = body.to_string();
            let head = "HTTP/1.1 503 Service Unavailable\r\nconnection: close";
            let response = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes()).expect("response");
        }
    });
    let output = carnax(&["--endpoint", &endpoint, "--timeout", "0.4", "cluster", "status"]);
    let stderr = text(&output.stderr);
    assert!(stderr.contains("no_quorum: no metadata leader"), "{stderr}");
    assert!(!stderr.contains("start the missing"), "only the frontend knows the remedy: {stderr}");
    assert_eq!(output.status.code(), Some(3));
}
