//! `carnax schema`, and `carnax consume` with schemas.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use carnax::registry::Registry;
use carnax::{Client, RequestError};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::records::Server;
use super::text;

const CITY: &str = r#"{"type":"record","name":"City","doc":"ü","fields":[{"name":"name","type":"string"}]}"#;
const TRIP: &str = r#"{"type":"record","name":"Trip","fields":[{"name":"to","type":"City"}]}"#;
const PROTOBUF: &str = "// A comment.\nsyntax = \"proto3\";\nmessage M { int32 a = 1; }\n";

fn run(server: &Server, line: &str, input: impl AsRef<[u8]>) -> String {
    server.succeed(&line.split(' ').collect::<Vec<_>>(), input.as_ref())
}

fn fail(server: &Server, line: &str, input: impl AsRef<[u8]>, expected: &str) {
    let output = server.run(&line.split(' ').collect::<Vec<_>>(), input.as_ref());
    let stderr = text(&output.stderr);
    assert!(!output.status.success() && stderr.contains(expected), "{line}: {stderr}");
}

fn call<T>(server: &Server, call: impl AsyncFnOnce(Registry) -> Result<T, RequestError>) -> T {
    let client = Client::builder().endpoints([&server.endpoint]).build().expect("valid endpoint");
    Runtime::new().expect("runtime").block_on(call(client.registry())).expect("call succeeds")
}

/// Registers the ids 1 and 2. The referenced subject is the last in the alphabet.
fn with_trips() -> Server {
    let server = Server::start();
    run(&server, "schema register z/city -", CITY);
    run(&server, "schema register trips-value - --reference City=z/city:1", TRIP);
    server
}

#[test]
fn schemas_are_registered_as_people_save_them_and_are_checked_and_deleted() {
    let server = Server::start();
    for (id, schema) in [(1, CITY), (2, PROTOBUF), (3, r#"{"type":"object"}"#)] {
        let windows = format!("\u{feff}{}", schema.replace('\n', "\r\n"));
        let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [schema.as_bytes().to_vec(), windows.into(), utf16, schema.replace('\n', "\r").into()] {
            assert_eq!(
                run(&server, &format!("schema register s{id} -"), saved),
                format!("s{id}: schema id {id}\n")
            );
        }
    }
    let list = run(&server, "schema list", "").split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(list, "subject version id type s1 1 1 avro s2 1 2 protobuf s3 1 3 json");
    assert_eq!(run(&server, "schema get s1", "").trim_end(), CITY);
    fail(&server, "schema register s -", b"{\n\"\xfc\"}", "not UTF-8 in line 2");
    fail(&server, "schema register s -", r#"{"type":"string"}"#, "use --type");
    fail(&server, "schema register s -", " ".repeat(2 << 20), "too large");

    assert_eq!(run(&server, "schema check s1 -", CITY.replace("string", "bytes")), "compatible with s1\n");
    assert!(run(&server, "schema check new -", CITY).contains("no versions yet"));
    fail(&server, "schema check s1 -", CITY.replace("string", "int"), "incompatible");
    fail(&server, "schema register s1 -", CITY.replace("string", "int"), "409");

    run(&server, "schema delete s1", "");
    fail(&server, "schema list s1", "", "not found");
    assert_eq!(run(&server, "schema get --id 1", "").trim_end(), CITY);
    for (id, what) in [(1, "s1"), (2, "s2 --version 1")] {
        run(&server, &format!("schema delete {what} --permanent"), "");
        fail(&server, &format!("schema get --id {id}"), "", "40403");
    }
}

#[test]
fn a_pipe_gets_decoded_records_only_on_request() {
    let server = with_trips();
    run(&server, "topic create trips", "");
    let stored = "\0\0\0\0\x02\x08Oslo\nplain\n\0\0\0\0\x63x\n";
    let records: String = stored.lines().map(|value| format!("{}\n", json!({ "value": value }))).collect();
    run(&server, "produce trips --input json", records);
    assert_eq!(run(&server, "consume trips", ""), stored);
    assert_eq!(server.records("trips")[0].get("schema_id"), None);

    let output = server.run(&["consume", "trips", "--encoding", "schema"], b"");
    assert_eq!(text(&output.stdout), "{\"to\":{\"name\":\"Oslo\"}}\nplain\n\0\0\0\0\x63x\n");
    assert!(text(&output.stderr).contains("record 2 of partition 0 cannot be decoded"), "{output:?}");
    let first =
        |options| run(&server, &format!("consume trips --encoding schema --max-records 1 {options}"), "");
    assert!(first("--output json --group g").contains(r#""schema_id":2,"value":{"to":{"name":"Oslo"}}"#));
    assert!(first("--output csv --fields to.name").ends_with(",\"Oslo\"\n"));
}

#[test]
#[ignore = "heavy"]
fn heavy_an_import_keeps_ids_versions_references_and_levels_and_can_be_repeated() {
    let (source, destination) = (with_trips(), Server::start());
    call(&source, async |registry| registry.set_compatibility(None, "FULL").await);
    call(&source, async |registry| registry.set_compatibility(Some("p"), "NONE").await);
    let register = |kind| run(&source, "schema register p -", PROTOBUF.replace("int32", kind));
    for kind in ["int32", "string", "double"] {
        register(kind);
    }
    run(&source, "schema delete p --version 1 --permanent", "");
    run(&source, "schema delete p --version 2", "");

    let import = format!("schema import {}/registry", source.endpoint);
    assert_eq!(run(&destination, &import, ""), "imported 4 versions; 0 were already present\n");
    register("float");
    // The reference makes the import add version 2 of a subject before version 1.
    run(&source, "schema register y -", CITY);
    run(&source, "schema register y -", CITY.replace("string", "bytes"));
    run(&source, "schema register a - --reference City=y:2", TRIP);
    assert_eq!(run(&destination, &import, ""), "imported 4 versions; 4 were already present\n");
    for line in ["schema list", "schema list p", "schema get --id 4", "schema get trips-value --output json"]
    {
        assert_eq!(run(&destination, line, ""), run(&source, line, ""), "{line}");
    }
    for (subject, level) in [(None, Some("FULL")), (Some("p"), Some("NONE")), (Some("z/city"), None)] {
        assert_eq!(
            call(&destination, async |registry| registry.compatibility(subject).await).as_deref(),
            level
        );
    }

    // Both registries give the same id and version to different schemas.
    assert_eq!(
        run(&destination, "schema register p -", PROTOBUF.replace("int32", "bool")),
        register("bytes")
    );
    run(&source, "schema register q -", CITY.replace("City", "shop-db.Größe"));
    fail(&destination, &import, "", "cannot import version 5 of \"p\"");
    fail(&destination, &import, "", "1 of 10 versions were refused");
    assert_eq!(run(&destination, "schema get q", ""), run(&source, "schema get q", ""));
    assert_eq!(call(&destination, async |registry| registry.mode().await), "READWRITE");
}

#[test]
fn the_source_of_an_import_gets_only_its_own_credentials() {
    let server = Server::start();
    let created: Value =
        serde_json::from_str(&run(&server, "token create --grant admin --output json", "")).unwrap();
    for (credentials, expected) in [("", vec![]), ("user:pass", vec!["authorization: Basic dXNlcjpwYXNz"])] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut import =
            server.command(&["schema", "import", &format!("http://{}", listener.local_addr().unwrap())]);
        let source = std::thread::spawn(move || {
            let mut stream = listener.accept().unwrap().0;
            let head =
                BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
            let logins: Vec<_> = head.filter(|line| line.starts_with("authorization")).collect();
            stream.write_all(b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n").unwrap();
            logins
        });
        import
            .env("CARNAX_TOKEN", created["token"].as_str().unwrap())
            .env("CARNAX_FROM_CREDENTIALS", credentials);
        let stderr = text(&import.output().unwrap().stderr);
        assert!(stderr.contains("status 403"), "{stderr}");
        assert_eq!(source.join().unwrap(), expected);
    }
}

#[test]
fn a_mirror_copies_a_validated_topic_to_a_cluster_without_its_schemas() {
    let (source, destination) = (Server::start(), Server::start());
    run(&source, "schema register t-value -", r#"{"type":"object"}"#);
    run(&source, "topic create t --config value.schema.validation=full --config table.mode=raw", "");
    run(&source, "produce t", "{}\n");
    run(&source, &format!("mirror t --to {}", destination.endpoint), "");
    assert_eq!(run(&destination, "consume t", ""), "{}\n");
    assert_eq!(run(&destination, "table list --output json", ""), "");
}
