//! CSV and JSON files as input and output, and the selection of records.

use super::records::Server;
use super::text;

#[test]
fn a_csv_file_continues_after_a_wrong_row_and_comes_back_without_formulas() {
    let server = Server::start();
    server.succeed(&["topic", "create", "t", "--config", "retention.ms=7d"], b"");
    let file = "Customers;\r\n\r\nid;note\r\n007;\"two\r\nlines\"\r\n8;a;b\r\n9;=1+1\r\n";
    let produce = ["produce", "t", "--input", "csv", "--key-field", "id"];
    let error = server.fail(&produce, file.as_bytes());
    assert!(error.contains("records stored before it: 1, continue with --from-line 6"), "{error}");
    assert!(error.contains("row has 3 cells, expected 2"), "{error}");
    server.succeed(&[&produce[..], &["--from-line", "6"]].concat(), file.replace("a;b", "-2").as_bytes());
    assert_eq!(
        server.succeed(&["consume", "t", "--key", "007"], b""),
        "{\"id\":\"007\",\"note\":\"two\\nlines\"}\n"
    );

    let rows = server.succeed(&["consume", "t", "--output", "csv", "--fields", "note"], b"");
    let after_times: Vec<&str> = rows.split("Z,").map(|rest| rest.rsplit_once('\n').unwrap().0).collect();
    assert_eq!(
        after_times,
        ["partition,offset,timestamp,key,\"note\"", "007,\"two\nlines\"", "8,-2", "9,\"'=1+1\""]
    );
    assert_eq!(server.run(&["topic", "list", "--output", "csv"], b"").status.code(), Some(2));
}

#[test]
fn a_json_array_has_a_record_per_element_and_a_warning_as_lines() {
    let server = Server::start();
    server.succeed(&["topic", "create", "t"], b"");
    let file = b"[\n  {\"user\": {\"id\": 7}},\n  {\"user\": {\"id\": 8}}\n]\n";
    server.succeed(&["produce", "t", "--input", "json-array", "--key-field", "user.id"], file);
    let records = server.succeed(&["consume", "t", "--key-separator", " "], b"");
    assert_eq!(records, "7 {\"user\":{\"id\":7}}\n8 {\"user\":{\"id\":8}}\n");
    let error = server.fail(&["produce", "t", "--input", "json-array"], b"[1,2,x]");
    assert!(error.contains("stopped at element 3, records stored before it: 2"), "{error}");
    for (file, option) in [(&file[..], "--input json-array"), (b"id,name\n1,Ada\n", "--input csv")] {
        let warning = text(&server.run(&["produce", "t"], file).stderr);
        assert!(warning.starts_with("warning: ") && warning.contains(option), "{warning}");
    }
    let warning =
        text(&server.run(&["produce", "t", "--input", "csv"], b"item,count\nhat,1\nTotal:,1\n").stderr);
    assert!(warning.starts_with("warning: line 3 looks like a total"), "{warning}");
    let warning = text(&server.run(&["produce", "t", "--input", "csv"], b"Ada,London\nBob,Paris\n").stderr);
    assert!(warning.starts_with("warning: line 1 is taken as the column names"), "{warning}");
}

#[test]
fn reading_ends_at_a_time() {
    let server = Server::start();
    server.succeed(&["topic", "create", "t"], b"");
    let record = |day: u32| format!("{{\"timestamp\":\"2026-01-0{day}\",\"value\":\"{day}\"}}\n");
    server.succeed(&["produce", "t", "--input", "json"], [1, 2, 3, 4].map(record).concat().as_bytes());
    assert_eq!(
        server.succeed(&["consume", "t", "--from", "2026-01-02", "--until", "2026-01-04"], b""),
        "2\n3\n"
    );
    assert_eq!(server.succeed(&["consume", "t", "--until", "2027-01-01", "--key", "none"], b""), "");
}

#[test]
fn empty_variables_are_unset() {
    let server = Server::start();
    let mut command = server.command(&["topic", "list"]);
    let output = command.env("CARNAX_TIMEOUT", "").env("CARNAX_CONNECT_TIMEOUT", "").output().unwrap();
    assert!(output.status.success(), "{}", text(&output.stderr));
}

#[test]
fn a_column_gives_the_timestamps_unless_its_dates_are_ambiguous() {
    let server = Server::start();
    server.succeed(&["topic", "create", "t"], b"");
    let produce = ["produce", "t", "--input", "csv", "--timestamp-field", "day"];
    let file = b"id;day\r\n1;03.02.2020 14:05\r\n";
    let error = server.fail(&produce, file);
    assert!(["line 2", "03.02.2020", "day-first"].iter().all(|part| error.contains(part)), "{error}");
    let notes =
        text(&server.run(&[&produce[..], &["--timestamp-format", "day-first"]].concat(), file).stderr);
    assert!(notes.contains("read as UTC"), "{notes}");
    let record = server.succeed(&["consume", "t", "--output", "json"], b"");
    assert!(record.contains("1580738700000"), "{record}");
}
