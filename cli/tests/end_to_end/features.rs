//! The features that need more than `carnax dev` and its commands.

use std::sync::Arc;
use std::time::Duration;

use carnax_metadata_node::Disk;
use carnax_metadata_node::standby::{self, FollowSettings, PromoteSettings, Standby};
use carnax_platform::browser::AllowedHosts;
use carnax_platform::clock::SystemClock;
use carnax_platform::entropy::SystemEntropy;
use carnax_platform::network::{Network, TcpNetwork};
use carnax_test_support::{DEADLINE, Machine, block_for_records, block_until};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::cluster::{Cluster, block_on};
use crate::frontend::{Frontend, request};

/// A cluster with one node and the topic `t`.
pub(crate) fn start() -> (Cluster, Frontend) {
    let cluster = Cluster::start(1);
    let frontend = Frontend::start(&cluster);
    frontend.carnax("topic create t --partitions 1");
    (cluster, frontend)
}

#[test]
fn retention_removes_old_records_and_key_compaction_replaced_ones() {
    let (_cluster, frontend) = start();
    frontend.carnax("topic alter t --config retention.ms=1000 --yes");
    frontend.carnax("topic create prices --partitions 1 --config cleanup.policy=compact --config max.compaction.lag.ms=1000");
    frontend.append("t", "old");
    for (key, value) in [("hat", "1"), ("coat", "2"), ("hat", "3")] {
        let body = json!({"records": [{"key": key, "value": value}]});
        assert_eq!(frontend.post("/v1/topics/prices/records", &[], &body).status, 200);
    }

    block_for_records("the compaction", || frontend.values("prices") == ["2", "3"]);
    block_for_records("the retention", || frontend.values("t").is_empty());
}

#[test]
fn an_erased_key_leaves_the_log_and_then_the_bucket() {
    let (cluster, frontend) = start();
    frontend.carnax("cluster settings erase.delay.ms=1000 delete.grace.ms=1000");
    let records = ["customer-17", "customer-18"].map(|name| json!({"key": name, "value": name}));
    assert_eq!(frontend.post("/v1/topics/t/records", &[], &json!({"records": records})).status, 200);

    frontend.carnax("topic erase t --key customer-17 --yes");
    assert_eq!(frontend.values("t"), ["customer-18"]);
    block_for_records("the deletion of all copies", || cluster.objects_with("customer-17").is_empty());
}

#[test]
fn consume_says_if_its_last_offsets_lack_records() {
    let (_cluster, frontend) = start();
    let records = ["a", "b", "erased", "c"].map(|name| json!({"key": name, "value": name}));
    assert_eq!(frontend.post("/v1/topics/t/records", &[], &json!({"records": records})).status, 200);
    frontend.carnax("topic erase t --key erased --yes");

    let (values, messages) = frontend.outputs_as("", "consume t --last 3 --output text");
    assert_eq!(values, "b\nc\n");
    assert!(messages.contains("1 of the last offsets"), "{messages}");
    for (count, expected) in [(1, "c\n"), (9, "a\nb\nc\n")] {
        let outputs = frontend.outputs_as("", &format!("consume t --last {count} --output text"));
        assert_eq!(outputs, (expected.to_owned(), String::new()));
    }
}

#[test]
fn a_deleted_topic_comes_back_with_its_records() {
    let (_cluster, frontend) = start();
    frontend.append("t", "kept");
    frontend.carnax("topic delete t --yes");
    assert_eq!(frontend.get("/v1/topics/t").status, 404);

    frontend.carnax("topic undelete t");
    assert_eq!(frontend.values("t"), ["kept"]);
}

#[test]
fn a_job_is_acknowledged_together_with_its_result_and_only_once() {
    let (_cluster, frontend) = start();
    frontend.carnax("topic create results --partitions 1");
    frontend.carnax("queue create work --topic t");
    frontend.append("t", "job");
    let received = frontend
        .post("/v1/queues/work/receive", &[], &json!({"wait_ms": 20_000, "lease_ms": 600_000}))
        .json();

    let finish = json!({"records": [{"topic": "results", "value": "done"}], "ack": [received["messages"][0]["receipt"]]});
    assert_eq!(frontend.post("/v1/append", &[], &finish).status, 200);
    assert_eq!(frontend.post("/v1/append", &[], &finish).json()["code"], "lease_lost");
    assert_eq!(frontend.values("results"), ["done"]);
}

#[test]
fn a_small_append_needs_no_upload_and_survives_the_loss_of_a_node() {
    let mut cluster = Cluster::start(3);
    let frontend = Frontend::start(&cluster);
    frontend.carnax("topic create t --partitions 1 --config append.durability=quorum");
    let is_uploaded = |value: &str| cluster.objects_with(value).iter().any(|key| key.contains("/segments/"));

    // A new cluster has its records uploaded until it has three voters and a backup.
    let mut values = Vec::new();
    block_until("an append without an upload", || {
        let value = format!("small-{:04}", values.len());
        frontend.append("t", &value);
        values.push(value.clone());
        !is_uploaded(&value)
    });

    cluster.nodes[0] = None;
    assert_eq!(frontend.values("t"), values);
    block_for_records("the backup", || values.iter().all(|value| !cluster.objects_with(value).is_empty()));
}

#[test]
fn a_token_has_only_its_grants_and_its_creation_is_audited() {
    let (_cluster, frontend) = start();
    let create = |creator: &str, grant: &str| {
        let created: Value = serde_json::from_str(
            &frontend.carnax_as(creator, &format!("token create --output json --grant {grant}")),
        )
        .unwrap();
        created["token"].as_str().unwrap().to_owned()
    };
    let admin = create("", "admin");
    let reader = create(&admin, "read:topic/t");
    let status = |token: &str, line: &str, body: Value| {
        request(frontend.http, line, &[&format!("authorization: Bearer {token}")], &body).unwrap().status
    };

    let read = "GET /v1/topics/t/partitions/0/records?offset=0";
    assert_eq!(status(&reader, read, Value::Null), 200);
    assert_eq!(status(&reader, "POST /v1/topics/t/records", json!({"records": [{"value": "a"}]})), 403);
    block_until("the refusal without a token", || frontend.get("/v1/topics/t").status == 401);
    block_for_records("the audit record", || frontend.carnax_as(&admin, "audit").contains("token.create"));
}

#[test]
fn a_mirror_copies_a_topic_through_the_kafka_protocol() {
    let (_source, old) = start();
    old.append("t", "before");
    let cluster = Cluster::start(1);
    let new = Frontend::start_with(&cluster, |settings| {
        settings.mirrors.fixed.insert("old".to_owned(), format!("bootstrap.servers={}", old.kafka));
    });

    new.carnax("mirror create old --topics t");
    old.append("t", "after");
    block_for_records("the copy", || {
        new.get("/v1/topics/t").status == 200 && new.values("t") == ["before", "after"]
    });
}

#[test]
fn a_promoted_standby_has_all_records_and_the_old_cluster_accepts_no_more() {
    let (east, old) = start();
    old.carnax("cluster settings backup.heartbeat.ms=200");
    old.append("t", "east");
    let mut west = Cluster::stopped(1);
    let standby = Standby {
        bucket: west.bucket(),
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(SystemEntropy),
    };

    let (followed, primary) = (standby.clone(), east.bucket());
    let follower = Machine::start(async move {
        let settings = FollowSettings {
            interval: Duration::from_millis(200),
            discard_tail: false,
            report: false,
            hosts: AllowedHosts::default(),
        };
        let listener = TcpNetwork.listen("127.0.0.1:0").await.unwrap();
        standby::follow(&settings, &followed, &primary, listener, CancellationToken::new()).await.unwrap();
    });
    block_until("the first copy", || {
        block_on(standby::status(&standby)).is_ok_and(|status| status.heartbeat)
    });
    drop(follower);
    old.append("t", "behind");

    let settings = PromoteSettings {
        node_listen: west.addresses[0].clone(),
        node_advertise: None,
        voters: None,
        timeout: DEADLINE,
        force: false,
        offset_margin: 0,
        discard_tail: false,
        skip_missing: false,
        drop_inconsistent: false,
    };
    block_on(standby::promote(&settings, &standby, Some(&east.bucket()), Disk::Directory(west.disk(0))))
        .unwrap();
    west.start_nodes();

    let new = Frontend::start(&west);
    assert_eq!(new.append("t", "west"), 2);
    assert_eq!(new.values("t"), ["east", "behind", "west"]);
    assert_ne!(old.post("/v1/topics/t/records", &[], &json!({"records": [{"value": "late"}]})).status, 200);
    for path in ["/v1/topics/t/partitions/0/records", "/v1/topics/t/offsets?at=latest", "/readyz"] {
        assert_eq!(old.get(path).json()["reason"], "cluster_fenced", "{path}");
    }
    assert!(old.carnax("cluster status").contains("fenced"));
}

#[test]
fn the_console_and_the_metrics_are_served() {
    let (_cluster, frontend) = start();
    frontend.append("t", "counted");
    assert!(frontend.get("/console").body.contains("<title>Carnax"));
    assert!(frontend.get("/metrics").body.contains("carnax_frontend_"));
}

#[test]
fn a_dry_run_prints_what_a_command_would_remove_and_keeps_it() {
    let (_cluster, frontend) = start();
    frontend.carnax("queue create work --topic t");
    frontend.append("t", "kept");
    for (command, counts) in [
        ("topic delete t --purge", "records: at most 1"),
        ("topic alter t --config cleanup.policy=compact", "records if keys repeat: at most 1"),
        ("queue purge work", "waiting messages: 1"),
    ] {
        let printed = frontend.carnax(&format!("{command} --dry-run --yes"));
        assert!(printed.contains(counts) && printed.ends_with("dry run: nothing was changed\n"), "{printed}");
    }
    assert_eq!(frontend.get("/v1/queues/work").json()["counts"]["waiting"], 1);
}
