//! `carnax mirror` with topics that cannot be copied as they are.

use std::thread;

use carnax::{Offset, PartitionIndex};
use carnax_test_support::block_for_records;
use serde_json::json;

use super::follower::Follower;
use super::records::Server;

fn servers<const N: usize>() -> [Server; N] {
    [(); N].map(|()| thread::spawn(Server::start)).map(|server| server.join().expect("server starts"))
}

fn mirror<'a>(to: &'a Server, arguments: &[&'a str]) -> Vec<&'a str> {
    [&["mirror", "--to", &to.endpoint], arguments].concat()
}

fn create(server: &Server, topic: &str, partitions: u32) {
    server.admin(async |admin| admin.create_topic(topic, partitions, &[]).await);
}

fn produce(server: &Server, topic: &str, partition: u32, values: &str) {
    let input = values.replace(' ', "\n");
    server.succeed(&["produce", topic, "--partition", &partition.to_string()], input.as_bytes());
}

fn values(server: &Server, topic: &str) -> String {
    let records = server.records(topic);
    records.iter().filter_map(|record| record["value"].as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
#[ignore = "heavy"]
fn heavy_records_that_are_deleted_before_their_copy_are_reported() {
    let [source, destination] = servers();
    create(&source, "t", 3);
    produce(&source, "t", 0, "a0 a1");
    // What is deleted before the first copy is not missing, also if nothing remains.
    produce(&source, "t", 2, "c0");
    source.trim("t", 2, 1);
    source.succeed(&mirror(&destination, &["t"]), b"");
    source.succeed(&mirror(&destination, &["t"]), b"");

    produce(&source, "t", 0, "a2 a3 a4");
    source.trim("t", 0, 4);
    produce(&source, "t", 1, "b0");
    source.trim("t", 1, 1);
    produce(&source, "t", 2, "c1");
    let error = source.fail(&mirror(&destination, &["t"]), b"");
    for expected in
        ["offsets 2 to 3 of t/0 were deleted", "offsets 0 to 0 of t/1 were deleted", "--skip-deleted"]
    {
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(values(&destination, "t"), "a0 a1 c1");

    source.succeed(&mirror(&destination, &["t", "--skip-deleted"]), b"");
    source.succeed(&mirror(&destination, &["t"]), b"");
    assert_eq!(values(&destination, "t"), "a0 a1 a4 c1");
}

#[test]
#[ignore = "heavy"]
fn heavy_a_topic_that_is_created_again_is_suspended_while_the_others_continue() {
    let [source, destination] = servers();
    for topic in ["again", "deleted", "other"] {
        create(&source, topic, 1);
        produce(&source, topic, 0, "old");
    }
    let follower = Follower::start(&source, &destination.endpoint, &["again", "deleted", "other"]);
    follower.wait_for("all records are copied");
    for topic in ["again", "deleted"] {
        source.admin(async |admin| admin.delete_topic(topic).await);
    }
    create(&source, "again", 1);
    produce(&source, "again", 0, "new");
    follower.wait_for("topic again is suspended");
    produce(&source, "other", 0, "new");
    block_for_records("the other topic is copied", || values(&destination, "other") == "old new");
    assert_eq!(values(&destination, "again"), "old");

    let error = source.fail(&mirror(&destination, &["again"]), b"");
    assert!(error.contains("topics not copied completely: again"), "{error}");
    destination.admin(async |admin| admin.delete_topic("again").await);
    follower.wait_for("topic again is no longer suspended");
    assert_eq!(values(&destination, "again"), "new");
}

#[test]
#[ignore = "heavy"]
fn heavy_records_that_the_configuration_no_longer_accepts_are_copied() {
    let [source, destination] = servers();
    let unlimited = "message.timestamp.after.max.ms=-1";
    source.succeed(&["topic", "create", "t", "--partitions", "1", "--config", unlimited], b"");
    let records = format!(
        "{{\"value\":\"without a key\"}}\n{{\"key\":\"a\",\"value\":\"{}\"}}\n{}\n",
        "x".repeat(2_000),
        r#"{"key":"b","value":"in the year 2096","timestamp":4000000000000}"#
    );
    source.succeed(&["produce", "t", "--input", "json"], records.as_bytes());
    for entry in ["cleanup.policy=compact", "max.message.bytes=1024", "message.timestamp.after.max.ms=1000"] {
        source.succeed(&["topic", "alter", "t", "--config", entry, "--yes"], b"");
    }
    source.succeed(&mirror(&destination, &["t"]), b"");
    assert_eq!(destination.records("t"), source.records("t"));
    let config = |server: &Server| server.admin(async |admin| admin.topic_details("t").await).config;
    assert_eq!(config(&destination), config(&source));

    // A restriction that only the destination has is intended.
    source.succeed(&["topic", "alter", "t", "--config", "cleanup.policy=delete"], b"");
    produce(&source, "t", 0, "refused");
    let error = source.fail(&mirror(&destination, &["t"]), b"");
    assert!(error.contains("record without a key"), "{error}");
    assert_eq!(config(&destination)["cleanup.policy"], "compact");
}

#[test]
fn the_next_mirror_restores_the_configuration_that_a_killed_one_has_replaced() {
    let [source, destination] = servers();
    create(&source, "t", 1);
    source.succeed(&mirror(&destination, &["t"]), b"");
    let copy = || destination.admin(async |admin| admin.topic_details("t").await);
    let (id, empty) = (copy().topic_id, json!({ "start": 0, "end": 0 }));
    let stored = json!({
        "topic": "t", "source_topic": id, "destination_topic": id, "partition": 0, "source": empty, "destination": empty,
        "replaced_config": { "cleanup.policy": "compact" },
    });
    let record = format!("{id}/{id}/0/0={stored}");
    destination.succeed(&["produce", "__mirror_progress", "--key-separator", "="], record.as_bytes());
    source.succeed(&mirror(&destination, &["t"]), b"");
    assert_eq!(copy().config["cleanup.policy"], "compact");

    // It is restored only once.
    destination.succeed(&["topic", "alter", "t", "--config", "cleanup.policy=delete"], b"");
    source.succeed(&mirror(&destination, &["t"]), b"");
    assert_eq!(copy().config["cleanup.policy"], "delete");
}

#[test]
#[ignore = "heavy"]
fn heavy_records_are_not_copied_back_to_a_topic_that_they_came_from() {
    let [first, second, third] = servers();
    create(&first, "t", 1);
    produce(&first, "t", 0, "1 2");
    let follower = Follower::start(&first, &second.endpoint, &["t"]);
    follower.wait_for("all records are copied");
    second.succeed(&mirror(&third, &["t"]), b"");
    for copy in [&second, &third] {
        let error = copy.fail(&mirror(&first, &["t", "--into-existing"]), b"");
        assert!(error.contains("cycle of mirrors"), "{error}");
    }
    drop(follower);

    // The token of version 0.2 names no origin.
    let earlier = Some("mirror-0123456789abcdef");
    second.admin(async |admin| admin.set_fencing_token("t", PartitionIndex(0), earlier).await);
    let error = second.fail(&mirror(&first, &["t", "--into-existing"]), b"");
    assert!(error.contains("cycle of mirrors"), "{error}");
    produce(&first, "t", 0, "3");
    first.succeed(&mirror(&second, &["t"]), b"");
    assert_eq!((values(&first, "t"), values(&second, "t")), ("1 2 3".to_owned(), "1 2 3".to_owned()));
    let untouched = first.admin(async |admin| admin.fencing_token("t", PartitionIndex(0)).await);
    assert_eq!((untouched.token, untouched.high_watermark), (None, Offset(3)));
}
