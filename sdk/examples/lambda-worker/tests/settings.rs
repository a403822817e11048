//! Starts the function with invalid settings. `testing/sdks/` invokes it.

#![allow(clippy::unwrap_used, reason = "a test fails when a step fails")]

use std::process::Command;

#[test]
fn invalid_variables_are_reported_at_start() {
    for (name, value, expected) in [
        ("CARNAX_SIGN", "yes", "expected aws or off"),
        ("CARNAX_ENDPOINT", "http://127.0.0.1:1,frontend", "invalid endpoint"),
        ("CARNAX_TOKEN_FILE", "missing", "CARNAX_TOKEN_FILE"),
        ("CARNAX_CA_FILE", "missing", "CARNAX_CA_FILE"),
    ] {
        let mut function = Command::new(env!("CARGO_BIN_EXE_carnax-lambda-worker"));
        let output = function.env_clear().env(name, value).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && stderr.contains(expected), "{name}: {stderr}");
    }
}
