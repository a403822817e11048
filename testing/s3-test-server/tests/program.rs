//! Goal: scripts can start the program and find it. Method: start it on a free port, and connect to the address that it
//! prints. Because of this test, `cargo test` also builds the program, which the tests in `testing/faults/` use.

use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::process::{Command, Stdio};

#[test]
fn the_program_listens_at_the_endpoint_that_it_prints() {
    let mut server = Command::new(env!("CARGO_BIN_EXE_carnax-s3-test-server"))
        .args(["--listen", "127.0.0.1:0"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = BufReader::new(server.stdout.take().unwrap());
    let mut line = String::new();
    output.read_line(&mut line).unwrap();
    let address = line.split(' ').find_map(|word| word.strip_prefix("AWS_ENDPOINT_URL_S3=http://"));
    let connection = address.map(TcpStream::connect);
    server.kill().unwrap();
    server.wait().unwrap();
    assert!(matches!(connection, Some(Ok(_))), "{line}: {connection:?}");
}
