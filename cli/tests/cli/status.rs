//! Goal: `carnax cluster status --checksums` reports different states like any other concern.
//! Method: a server on loopback with fixed responses, because real nodes have equal states.

use serde_json::{Value, json};

use super::doctor::serve;
use super::{carnax, text};

#[test]
fn different_states_are_a_concern_with_a_runbook() {
    let endpoint = serve(|request| {
        let metadata = json!({
            "cluster": null, "incarnation": null, "answered_by": 1, "leader": 1, "term": 1, "applied": 1, "log_time": 0,
            "voters_wanted": 3, "nodes": [], "topics": 0, "partitions": 0, "slices": 0, "segments": 0,
        });
        let mut status = json!({
            "healthy": true, "metadata": metadata, "frontend_version": "0", "object_store": "memory://x",
        });
        if request.contains("checksums=true") {
            status["healthy"] = json!(false);
            status["states"] = json!({ "applied": 1, "differ": true, "nodes": [] });
        }
        (200, status.to_string())
    });
    let command = ["--endpoint", &endpoint, "cluster", "status", "--checksums"];

    let output = carnax(&command);
    let stdout = text(&output.stdout);
    assert!(stdout.contains("docs/operate/runbooks.md#states_differ"), "{stdout}{}", text(&output.stderr));
    assert_eq!(output.status.code(), Some(1));

    let output = carnax(&[&command[..], &["--output", "json"]].concat());
    let status: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(status["concerns"][0]["kind"], "states_differ");
}
