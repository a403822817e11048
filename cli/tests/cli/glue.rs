//! `carnax table publish` with a server, and with a Glue that enforces versions, pages its lists and throttles.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command};

use carnax_glue_test_server::{DATABASE, GlueTestServer};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::records::Server;
use super::{signal, text};

/// A cluster and the database that it publishes in.
struct Publisher<'a> {
    server: Server,
    glue: &'a GlueTestServer,
}

impl<'a> Publisher<'a> {
    fn start(glue: &'a GlueTestServer) -> Self {
        Self { server: Server::start(), glue }
    }

    fn carnax(&self, line: &str) -> String {
        self.server.succeed(&line.split(' ').collect::<Vec<_>>(), b"")
    }

    fn create(&self, topic: &str, options: &str) -> Value {
        self.carnax(&format!("topic create {topic} --config table.mode=columns{options}"));
        self.export(topic, &json!({"id": 1}))
    }

    /// Appends a record, and returns the metadata location that the catalog of the frontend gives its readers.
    fn export(&self, topic: &str, record: &Value) -> Value {
        self.server.succeed(&["produce", topic, "--key-field", "id"], format!("{record}\n").as_bytes());
        let address = self.server.endpoint.trim_start_matches("http://");
        let mut stream = TcpStream::connect(address).expect("connection");
        let request =
            format!("GET /iceberg/v1/namespaces/topics/tables/{topic} HTTP/1.0\r\nhost: {address}\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("request");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("response");
        let (_, body) = response.split_once("\r\n\r\n").expect("a body");
        let loaded: Value = serde_json::from_str(body).expect("JSON");
        loaded.get("metadata-location").expect(body).clone()
    }

    fn command(&self, options: &[&str]) -> Command {
        let mut command = self.server.command(&["table", "publish", "--glue-database", DATABASE]);
        command.args(options).envs(self.glue.variables());
        command
    }

    fn spawn(&self, options: &[&str]) -> Child {
        self.command(options).spawn().expect("program starts")
    }

    #[track_caller]
    fn publish(&self, options: &[&str], code: i32) -> String {
        finish(self.spawn(options), code)
    }

    fn location(&self, entry: &str) -> Value {
        self.glue.entries()[entry]["Parameters"]["metadata_location"].clone()
    }

    fn names(&self) -> Vec<String> {
        self.glue.entries().into_keys().collect()
    }
}

/// Returns standard output and standard error.
#[track_caller]
fn finish(process: Child, code: i32) -> String {
    let output = process.wait_with_output().expect("program ends");
    let printed = text(&output.stdout) + &text(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{printed}");
    printed
}

#[test]
fn of_two_publishers_the_paused_one_cannot_move_an_entry_back() {
    let runtime = Runtime::new().expect("runtime");
    let glue = runtime.block_on(GlueTestServer::start());
    // Others' entries fill the first pages.
    (0..20).for_each(|index| {
        glue.call("CreateTable", json!({"TableInput": {"Name": format!("other_{index}")}}))
    });
    let publisher = Publisher::start(&glue);
    let (topic, entry) = ("Shop.public.order-lines", "shop_public_order_lines");
    publisher.create(topic, "");
    let planned = publisher.publish(&["--dry-run"], 0);
    assert!(planned.starts_with(&format!("would create entry {entry} for table {topic}\n")), "{planned}");
    assert_eq!(publisher.names().len(), 20);

    for (version, action) in ["CreateTable", "UpdateTable"].into_iter().enumerate() {
        publisher.export(topic, &json!({"id": 2}));
        let mut hold = glue.hold(action);
        let paused = publisher.spawn(&[]);
        runtime.block_on(hold.arrived());
        signal(&paused, "STOP");

        let newest = publisher.export(topic, &json!({"id": 3, "Total": 1.5, "n".repeat(300): 1}));
        let overtaking = publisher.spawn(&[]).wait_with_output().expect("program ends");
        drop(hold);
        signal(&paused, "CONT");
        assert!(overtaking.status.success(), "{overtaking:?}");
        assert_eq!(finish(paused, 0), "unchanged entries: 1\n");
        assert_eq!(publisher.location(entry), newest);
        assert_eq!(glue.entries()[entry]["VersionId"], version.to_string(), "only the other one has written");
    }
    let entries = glue.entries();
    let columns = entries[entry]["StorageDescriptor"]["Columns"].as_array().expect("columns");
    let columns: Vec<_> = columns.iter().map(|column| json!([column["Name"], column["Type"]])).collect();
    assert_eq!(columns[4], json!(["_headers", "array<struct<key:string,value:binary>>"]));
    assert_eq!(columns[7..], [json!(["id", "bigint"]), json!(["total", "double"])]);

    // A record that waits for its export causes neither an export nor an update.
    publisher.server.succeed(&["produce", topic], b"{\"id\":4}\n");
    assert_eq!(publisher.publish(&[], 0), "unchanged entries: 1\n");
    assert_eq!(glue.entries(), entries);
    assert!(publisher.carnax(&format!("table describe {topic}")).contains("backlog: 1 "));

    // More updates than Glue would archive.
    for _ in 0..3 {
        publisher.carnax(&format!("table rebuild {topic} --yes"));
        assert!(publisher.publish(&[], 0).starts_with("updated entry"));
    }
    publisher.carnax(&format!("table drop {topic}"));
    assert!(publisher.publish(&[], 0).starts_with("deleted entry"));
    assert_eq!(publisher.names().len(), 20);
}

#[test]
fn collisions_and_foreign_entries_are_refused_and_tables_with_keys_need_a_request() {
    let runtime = Runtime::new().expect("runtime");
    let glue = runtime.block_on(GlueTestServer::start());
    glue.call("CreateTable", json!({"TableInput": {"Name": "foreign", "TableType": "VIRTUAL_VIEW"}}));
    let foreign = glue.entries()["foreign"].clone();
    let publisher = Publisher::start(&glue);
    for topic in ["A.b", "a-b", "foreign", "plain"] {
        publisher.create(topic, "");
    }
    publisher.create("keyed", " --config cleanup.policy=compact");

    let printed = publisher.publish(&[], 1);
    for part in [
        "created entry plain for table plain\n",
        "note: 1 table with keys omitted; see --keyed\n",
        "refused table A.b as a_b: name collision with table a-b",
        "refused table foreign as foreign: entry was not written for this table",
        "error: 3 tables not published\n",
    ] {
        assert!(printed.contains(part), "{part}: {printed}");
    }
    assert_eq!(publisher.names(), ["foreign", "plain"]);

    publisher.publish(&["--keyed", "--prefix", "keyed", "--prefix", "a-"], 0);
    let newest = ["a-b", "keyed"].map(|topic| publisher.export(topic, &json!({"id": 2})));
    assert!(publisher.publish(&[], 1).contains("refused table A.b as a_b: entry belongs to table a-b"));
    assert_eq!(["a_b", "keyed"].map(|entry| publisher.location(entry)), newest);
    assert_eq!(glue.entries()["foreign"], foreign);
}

#[test]
fn entries_of_another_cluster_and_of_hidden_tables_stay() {
    let runtime = Runtime::new().expect("runtime");
    let glue = runtime.block_on(GlueTestServer::start());
    let (former, publisher) = (Publisher::start(&glue), Publisher::start(&glue));
    let old = former.create("t", "");
    former.create("lost", "");
    former.publish(&[], 0);

    let new = publisher.create("t", "");
    let (store, _) = old.as_str().and_then(|url| url.split_once("/tables/")).expect("a table file");
    assert!(publisher.publish(&[], 1).contains(&format!("entry points into {store}, which")));
    assert_eq!(publisher.location("t"), old);
    publisher.publish(&["--take-over", store], 0);
    assert_eq!((publisher.location("t"), publisher.names().len()), (new, 2));

    publisher.create("secret", "");
    publisher.publish(&[], 0);
    publisher.export("t", &json!({"id": 2}));
    let token = |grant: &str, admin: &str| {
        let mut create = publisher.server.command(&["token", "create", "--grant", grant, "--output", "json"]);
        let output = create.env("CARNAX_TOKEN", admin).output().expect("program starts");
        let created: Value = serde_json::from_slice(&output.stdout).expect("a token");
        created["token"].as_str().expect("a token").to_owned()
    };
    let admin = token("admin", "");
    let publish = |grant, code| {
        finish(
            publisher.command(&[]).env("CARNAX_TOKEN", token(grant, &admin)).spawn().expect("program starts"),
            code,
        )
    };
    assert!(publish("describe:topic/t", 1).contains("refused table t as t: no permission to read the topic"));
    let printed = publish("read:topic/t", 0);
    assert!(
        printed.starts_with("updated entry t") && printed.contains("entry secret not checked"),
        "{printed}"
    );
    assert_eq!(publisher.names(), ["lost", "secret", "t"]);
}
