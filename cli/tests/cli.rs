//! The exit codes, the standard output and the standard error of the program.

#[path = "cli/connections.rs"]
mod connections;
#[path = "cli/dev.rs"]
mod dev;
#[path = "cli/doctor.rs"]
mod doctor;
#[path = "cli/dry_runs.rs"]
mod dry_runs;
#[path = "cli/files.rs"]
mod files;
#[path = "cli/follower.rs"]
mod follower;
#[path = "cli/glue.rs"]
mod glue;
#[path = "cli/mirror.rs"]
mod mirror;
#[path = "cli/mirror_failures.rs"]
mod mirror_failures;
#[path = "cli/proxies.rs"]
mod proxies;
#[path = "cli/queues.rs"]
mod queues;
#[path = "cli/records.rs"]
mod records;
#[path = "cli/schemas.rs"]
mod schemas;
#[path = "cli/status.rs"]
mod status;
#[path = "cli/tables.rs"]
mod tables;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc;

use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::record::{Batch, BatchBuilder, Compression, NewRecord};
use carnax_core::segment::{PartitionBatches, SegmentWriter};
use carnax_core::time::Timestamp;
use serde_json::json;

fn carnax(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_carnax"));
    command
        .args(arguments)
        .env_remove("CARNAX_ENDPOINT")
        .env_remove("CARNAX_OBJECT_STORE")
        .stdin(Stdio::null());
    command.output().expect("program starts")
}

/// Starts a server that closes every connection.
fn failing_endpoint() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("free port");
    let endpoint = format!("http://{}", listener.local_addr().expect("address"));
    std::thread::spawn(move || listener.incoming().for_each(drop));
    endpoint
}

/// The lines of a running program, so that a test can wait for them with a deadline.
fn lines(output: impl Read + Send + 'static) -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel();
    let mut output = BufReader::new(output).lines().map_while(Result::ok);
    std::thread::spawn(move || output.try_for_each(|line| sender.send(line)));
    lines
}

/// Uses the shell, because minimal systems have no program `kill`.
fn signal(process: &Child, name: &str) {
    let status = Command::new("sh").args(["-c", &format!("kill -{name} {}", process.id())]).status();
    assert!(status.expect("the shell starts").success());
}

/// Omits the notice about a late response, which any command can print on a busy machine.
fn text(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    text.split_inclusive('\n').filter(|line| !line.starts_with("waiting up to ")).collect()
}

#[test]
fn exit_codes_distinguish_usage_errors_failures_and_temporary_failures() {
    let endpoint = failing_endpoint();
    let unavailable = ["--endpoint", &endpoint, "--timeout", "0.3"];
    for (arguments, code) in [
        (vec!["--help"], 0),
        (vec!["topic"], 2),
        (vec!["consume", "t", "--from", "soon"], 2),
        (vec!["topic", "alter", "t"], 2),
        (vec!["wakeup", "put", "t", "w"], 2),
        (vec!["wakeup", "delete", "t", "not a name"], 1),
        (vec!["group", "reset", "g"], 2),
        (vec!["group", "commit", "g", "t/0=soon"], 2),
        (vec!["cluster", "settings", "producer.max"], 2),
        (vec!["topic", "describe", "not a name"], 1),
        (vec!["group", "describe", "not\na name"], 1),
        (vec!["segment", "inspect", "missing-file"], 1),
        ([&unavailable[..], &["topic", "list"]].concat(), 3),
        ([&unavailable[..], &["consume", "t"]].concat(), 3),
        ([&unavailable[..], &["group", "reset", "g", "--to", "earliest"]].concat(), 3),
        ([&unavailable[..], &["produce", "t"]].concat(), 3),
    ] {
        let output = carnax(&arguments);
        let stderr = text(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {stderr}");
        assert_eq!(output.stdout.is_empty(), code != 0, "{arguments:?}: only a success writes to stdout");
        assert_eq!(stderr.is_empty(), code == 0, "{arguments:?}: {stderr}");
    }
    assert!(text(&carnax(&["--help"]).stdout).contains("Exit codes: 0 success"));
}

#[test]
fn doctor_continues_after_a_failure_and_gives_advice() {
    let endpoint = failing_endpoint();
    let arguments = ["--endpoint", &endpoint, "--timeout", "0.2", "--output", "json", "doctor"];
    let store = ["--object-store", "memory://doctor"];
    let output = carnax(&[&arguments[..], &store].concat());
    assert_eq!(output.status.code(), Some(3));
    let findings: Vec<serde_json::Value> = text(&output.stdout)
        .lines()
        .map(|line| serde_json::from_str(line).expect("one document per line"))
        .collect();
    let state = |check: &str| {
        let finding = findings.iter().find(|finding| finding["check"] == check).expect(check);
        (finding["ok"] == true, finding["advice"].is_string())
    };
    assert_eq!(state(&format!("endpoint {endpoint}")), (false, true));
    assert_eq!(state("metadata quorum"), (false, true));
    assert_eq!(state("object store"), (true, false));
    assert_eq!(state("conditional writes"), (true, false));
    assert_eq!(state("large requests"), (true, false));
    assert_eq!(state("append and fetch"), (false, true));
}

#[test]
fn doctor_does_not_blame_a_frontend_for_a_malformed_url() {
    let output = carnax(&["--endpoint", "http://ada:secret@127.0.0.1:1", "doctor"]);
    assert!(!output.status.success());
    assert_eq!(text(&output.stdout), "");
    assert!(text(&output.stderr).contains("endpoint"), "{}", text(&output.stderr));
}

#[test]
fn a_read_only_doctor_writes_nothing_and_reports_skipped_checks() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let store = format!("file://{}", folder.path().display());
    let endpoint = failing_endpoint();
    let doctor = |store: &str| {
        let unavailable = ["--endpoint", &endpoint, "--timeout", "0.2"];
        text(
            &carnax(&[&unavailable[..], &["doctor", "--read-only", "--object-store", store]].concat()).stdout,
        )
    };
    let stdout = doctor(&store);
    assert!(stdout.contains("ok    object store: no cluster exists"), "{stdout}");
    for skipped in ["conditional writes", "large requests", "append and fetch", "clock"] {
        assert!(stdout.contains(&format!("skip  {skipped}: ")), "{skipped}: {stdout}");
    }
    let entries: Vec<_> = std::fs::read_dir(folder.path()).expect("folder is readable").flatten().collect();
    assert!(entries.iter().all(|entry| entry.file_name() == ".carnax"), "unexpected objects: {entries:?}");
    let stdout = doctor(&format!("{store}/absent"));
    assert!(stdout.contains("FAIL  object store: folder not found"), "{stdout}");
    assert!(!folder.path().join("absent").exists(), "folder was created");
}

#[test]
fn doctor_waits_while_a_cluster_forms() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("free port");
    let endpoint = format!("http://{}", listener.local_addr().expect("address"));
    std::thread::spawn(move || serve_forming_cluster(&listener));
    let output = carnax(&["--endpoint", &endpoint, "--timeout", "5", "doctor", "--read-only"]);
    let stdout = text(&output.stdout);
    assert!(stdout.contains("ok    metadata quorum: node 1 leads 1 voter\n"), "{stdout}");
    assert_eq!(output.status.code(), Some(0), "{stdout}{}", text(&output.stderr));
}

/// Responds like a frontend whose cluster is formed at the third request.
fn serve_forming_cluster(listener: &TcpListener) {
    for (number, stream) in listener.incoming().enumerate() {
        let mut stream = stream.expect("connection");
        let request = BufReader::new(stream.try_clone().expect("stream"));
        let end_of_head = |line: &String| line.is_empty();
        request.lines().map_while(Result::ok).find(end_of_head).expect("request head");
        let is_formed = number >= 2;
        let node = json!({ "node": 1, "address": "node-1:7001", "role": "voter" });
        let metadata = json!({
            "cluster": null, "incarnation": null, "answered_by": 1, "leader": 1, "term": 1, "applied": 1, "log_time": 0,
            "voters_wanted": u32::from(is_formed), "nodes": [node],
            "topics": 0, "partitions": 0, "slices": 0, "segments": 0,
        });
        let body = json!({ "metadata": metadata, "frontend_version": "0", "object_store": "memory://x" })
            .to_string();
        let head = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
        stream.write_all((head + &body).as_bytes()).expect("response");
    }
}

#[test]
fn segment_inspect_prints_checksums_and_fails_on_damage() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let path = folder.path().join("segment");
    let mut object = segment();
    std::fs::write(&path, &object).expect("file is written");
    let inspect = |format: &str| {
        let path: &Path = &path;
        carnax(&["--output", format, "segment", "inspect", path.to_str().expect("UTF-8")])
    };
    let stdout = text(&inspect("text").stdout);
    assert!(stdout.contains("partition 3") && stdout.contains("zstd"), "{stdout}");
    assert!(!stdout.contains("WRONG"), "{stdout}");
    let output = inspect("json");
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON document");
    assert_eq!(report["slices"][0]["batches"][0]["offset_count"], 20);
    assert_eq!(report["slices"][0]["verified"], true);
    // Damages the records of the only batch.
    object[80] ^= 1;
    std::fs::write(&path, &object).expect("file is written");
    let output = inspect("json");
    assert_eq!(output.status.code(), Some(1));
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON document");
    assert_eq!(report["slices"][0]["verified"], false);
    assert!(report["slices"][0]["batches"][0]["problem"].is_string(), "{report}");
    assert!(report["problem"].is_string(), "{report}");
}

#[test]
fn a_closed_pipe_is_not_a_failure() {
    let mut child = Command::new(env!("CARGO_BIN_EXE_carnax"))
        .args(["completions", "bash"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("program starts");
    drop(child.stdout.take());
    let mut stderr = String::new();
    child.stderr.take().expect("piped").read_to_string(&mut stderr).expect("UTF-8");
    assert_eq!(child.wait().expect("program ends").code(), Some(0), "{stderr}");
    assert_eq!(stderr, "");
}

fn segment() -> Vec<u8> {
    let mut builder = BatchBuilder::new(100_000);
    for _ in 0..20 {
        let record = NewRecord {
            timestamp: Timestamp::from_millis(1_700_000_000_000),
            key: Some(b"key"),
            value: Some(b"a value that is long enough to be compressed"),
            headers: &[],
        };
        builder.push(&record).expect("record fits");
    }
    let topic = TopicId::from_parts(Timestamp::from_millis(1_700_000_000_000), 1);
    let batches = Batch::parse_all(builder.build(Compression::Zstd)).expect("valid batch");
    let on = TopicPartition { topic, partition: PartitionIndex(3) };
    let mut writer = SegmentWriter::new();
    writer
        .push_unit(vec![PartitionBatches { on, batches, encoded_by_frontend: false }])
        .expect("record fits");
    writer.seal().chunks.concat()
}
