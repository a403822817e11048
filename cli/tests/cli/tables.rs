//! `carnax table` with a server.

use serde_json::Value;

use super::records::Server;
use super::text;

#[test]
fn a_table_is_enabled_described_rebuilt_and_dropped() {
    let server = Server::start();
    let run = |line: &str| server.succeed(&line.split(' ').collect::<Vec<_>>(), b"");
    assert!(!text(&server.run(&["topic", "create", "a.b"], b"").stderr).contains("note"));
    server.succeed(&["produce", "a.b"], b"{\"id\":1,\"\\u001b[2J\":2}\n{\"id\":2}\nno JSON\n");
    let note = text(&server.run(&["topic", "alter", "a.b", "--config", "table.mode=columns"], b"").stderr);
    assert!(note.contains("outlive deleted") && note.contains("carnax table rebuild a.b"), "{note}");
    assert_eq!(run("table rebuild a.b --yes"), "rebuilt table a.b: 3 rows\n");
    let list = run("table list");
    assert!(list.starts_with("topic  mode     backlog  last event\na.b    columns  0  "), "{list}");
    assert!(list.ends_with(" ago\n"), "{list}");

    let description = run("table describe a.b");
    for part in [
        "rows: 3, 1 with _error",
        "condition: complete, as of the last export: no event contradicts the table",
        " ago\n  exported: ",
        r"long (field \u{1b}[2J)",
        r#"carnax.topics."a.b""#,
        &server.endpoint,
    ] {
        assert!(description.contains(part), "{part}: {description}");
    }

    server.trim("a.b", 0, 1);
    assert!(run("table describe a.b").contains("rows: 3,"));
    assert_eq!(run("table rewrite a.b"), "rewrote table a.b: 3 rows, 1 with _error\n");
    assert!(run("table rewrite a.b --status").starts_with("no rewrite is running"));
    let loss = run("table rebuild a.b --dry-run");
    assert!(loss.contains("up to 1 of 3 rows for good"), "{loss}");
    let rebuilt = server.run(&["table", "rebuild", "a.b", "--yes"], b"");
    assert_eq!(text(&rebuilt.stderr), format!("warning: {loss}"));
    assert_eq!(text(&rebuilt.stdout), "rebuilt table a.b: 2 rows\n");
    assert_eq!(run("table rebuild a.b --dry-run"), "the topic has the records of all 2 rows\n");
    assert_eq!(run("table skip-damaged a.b"), "skipped 0 offsets of table a.b; backlog: 0\n");
    run("table drop a.b");
    assert!(server.fail(&["table", "describe", "a.b"], b"").contains("table_not_found"));
    assert_eq!(server.records("a.b").len(), 2);

    run("topic alter a.b --config table.mode=raw");
    let created: Value = serde_json::from_str(&run("token create --grant admin --output json")).unwrap();
    let token = created["token"].as_str().unwrap();
    let output = server.command(&["table", "describe", "a.b"]).env("CARNAX_TOKEN", token).output().unwrap();
    let description = text(&output.stdout);
    assert!(description.contains("YOUR_TOKEN") && !description.contains(token), "{description}");
}
