//! Goal: group requests have their documented effect through any frontend, and lost requests and replies do no harm.
//! Method: two frontends with one fake metadata node, which loses group commands on demand.

pub(crate) mod invalid_requests;

use std::time::Duration;

use serde_json::{Value, json};

use super::fake_metadata::Lost;
use super::support::{Frontend, start, start_with};

const MEMBERS: &str = "/v1/groups/g/members";
const OFFSETS: &str = "/v1/groups/g/offsets";
const RESET: &str = "/v1/groups/g/offsets/reset";

async fn heartbeat(frontend: &Frontend, member: &str, last: &Value) -> Value {
    let body = json!({"epoch": last["epoch"], "assignment_epoch": last["assignment_epoch"]});
    frontend.post(&format!("{MEMBERS}/{member}/heartbeat"), body).await.ok()
}

/// Returns the partition numbers of an assignment.
fn partitions(assignment: &Value) -> Vec<u64> {
    let topics = assignment.as_array().unwrap();
    let numbers = topics.iter().flat_map(|topic| topic["partitions"].as_array().unwrap());
    numbers.map(|number| number.as_u64().unwrap()).collect()
}

fn offset_entry(partition: u64, offset: u64) -> Value {
    json!([{"topic": "t", "partition": partition, "offset": offset}])
}

/// Appends records with these timestamps to a partition.
async fn append(frontend: &Frontend, partition: u64, timestamps: &[i64]) {
    let records: Vec<_> = timestamps.iter().map(|time| json!({"value": "v", "timestamp": time})).collect();
    frontend
        .post(&format!("/v1/topics/t/partitions/{partition}/records"), json!({"records": records}))
        .await
        .ok();
}

/// Returns the committed offset of each partition.
async fn committed_offsets(frontend: &Frontend) -> Vec<Value> {
    let response = frontend.get(&format!("{OFFSETS}?topic=t")).await.json();
    response["offsets"].as_array().unwrap().iter().map(|offset| offset["offset"].clone()).collect()
}

async fn start_two() -> (Frontend, Frontend) {
    let first = start().await;
    let second = first.start_another().await;
    (first, second)
}

#[tokio::test(start_paused = true)]
async fn partitions_move_between_members_and_only_their_owner_commits_offsets() {
    let (a, b) = start_two().await;
    a.create_topic("t", 4).await;
    let join = |member: &str| json!({"member": member, "topics": ["t"], "client": "test"});
    let first = a.post(MEMBERS, join("m1")).await.ok();
    assert_eq!((partitions(&first["assignment"]), &first["member"]), (vec![0, 1, 2, 3], &json!("m1")));
    assert_eq!((&first["epoch"], &first["session_timeout_ms"]), (&json!(1), &json!(45_000)));
    assert_eq!(b.post(MEMBERS, join("m1")).await.ok(), first, "a repeated join has no effect");
    let second = b.post(MEMBERS, join("m2")).await.ok();
    assert_eq!(
        partitions(&second["assignment"]),
        [] as [u64; 0],
        "the other member has not released its partitions"
    );
    let revoked = heartbeat(&b, "m1", &first).await;
    assert_eq!(partitions(&revoked["assignment"]).len(), 2);
    assert_eq!(
        partitions(&heartbeat(&a, "m2", &second).await["assignment"]).len(),
        0,
        "a revoked partition is not released yet"
    );
    let group = b.get("/v1/groups/g").await.json();
    assert_eq!(group["phase"], "rebalancing");
    assert_eq!(partitions(&group["members"][0]["releasing"]), partitions(&group["members"][1]["awaiting"]));
    let first = heartbeat(&a, "m1", &revoked).await;
    let second = heartbeat(&b, "m2", &second).await;
    let mut all = [partitions(&first["assignment"]), partitions(&second["assignment"])].concat();
    all.sort_unstable();
    assert_eq!(all, [0, 1, 2, 3]);
    assert_eq!(a.get("/v1/groups/g").await.json()["phase"], "stable");

    let of_first = partitions(&first["assignment"])[0];
    let of_second = partitions(&second["assignment"])[0];
    append(&a, of_first, &[1, 2, 3]).await;
    append(&a, of_second, &[1, 2]).await;
    let member_commit = |member: &str, epoch: &Value, number: u64, offsets: Value| json!({"member": member, "epoch": epoch, "number": number, "offsets": offsets});
    let epoch = &first["epoch"];
    let ignored = |response: &Value| response["ignored"].as_bool().unwrap();
    assert!(!ignored(&b.post(OFFSETS, member_commit("m1", epoch, 2, offset_entry(of_first, 2))).await.ok()));
    assert!(ignored(&a.post(OFFSETS, member_commit("m1", epoch, 1, offset_entry(of_first, 1))).await.ok()));
    a.post(OFFSETS, member_commit("m1", epoch, 3, offset_entry(of_second, 0))).await.problem("not_owner");
    a.post(OFFSETS, member_commit("m1", &json!(0), 3, offset_entry(of_first, 3))).await.problem("fenced");
    a.post(OFFSETS, member_commit("m3", epoch, 1, offset_entry(of_first, 3))).await.problem("unknown_member");
    a.post(OFFSETS, json!({"offsets": offset_entry(of_first, 3)})).await.problem("not_owner");
    a.post(RESET, json!({"to": "earliest", "dry_run": true})).await.problem("group_not_empty");
    a.call("DELETE", "/v1/groups/g", &[], "").await.problem("group_not_empty");
    let offsets = b.get(OFFSETS).await.json();
    assert_eq!(offsets["lag"], 3, "includes partitions without a committed offset: {offsets}");
    let rows = offsets["offsets"].as_array().unwrap();
    let row = |partition: u64| {
        let row = rows.iter().find(|row| row["partition"] == partition).unwrap();
        (row["offset"].clone(), row["lag"].clone(), row["owner"].clone())
    };
    assert_eq!((rows.len(), row(of_first)), (4, (json!(2), json!(1), json!("m1"))));
    assert_eq!(row(of_second), (Value::Null, json!(2), json!("m2")));

    let leave = async |path: &str| a.call("DELETE", &format!("{MEMBERS}/{path}"), &[], "").await;
    leave("m1?epoch=0").await.problem("fenced");
    assert_eq!(leave("m1?epoch=1").await.json()["was_member"], true);
    assert_eq!(leave("m1?epoch=1").await.json()["was_member"], false);
    let body = json!({"epoch": 1, "assignment_epoch": first["assignment_epoch"]});
    b.post(&format!("{MEMBERS}/m1/heartbeat"), body).await.problem("unknown_member");
    assert_eq!(partitions(&heartbeat(&b, "m2", &second).await["assignment"]), [0, 1, 2, 3]);
    assert_eq!(leave("m2").await.json()["was_member"], true);
    assert_eq!(a.get("/v1/groups/g").await.json()["phase"], "empty");
    assert_eq!(a.call("DELETE", "/v1/groups/g", &[], "").await.json()["offsets"], 1);
    a.get("/v1/groups/g").await.problem("group_not_found");
    a.stop().await;
    b.stop().await;
}

#[tokio::test(start_paused = true)]
async fn members_without_an_id_get_one_and_groups_and_offsets_are_listed_in_pages() {
    let frontend = start().await;
    frontend.create_topic("t", 3).await;
    frontend.create_topic("other", 2).await;
    let first = frontend.post(MEMBERS, json!({"patterns": ["t*"]})).await.ok();
    let second = frontend.post(MEMBERS, json!({"patterns": ["t*"]})).await.ok();
    assert_ne!(first["member"], second["member"]);
    for group in ["g1", "g2", "h1"] {
        let path = format!("/v1/groups/{group}/offsets");
        let entry =
            |topic: &str, partition: u32| json!({"topic": topic, "partition": partition, "offset": 0});
        let offsets = json!([entry("t", 0), entry("t", 2), entry("other", 1)]);
        frontend.post(&path, json!({"offsets": offsets})).await.ok();
    }
    let names = async |query: &str| {
        let page = frontend.get(&format!("/v1/groups{query}")).await.json();
        let groups = page["groups"].as_array().unwrap().clone();
        let names: Vec<_> = groups.iter().map(|group| group["group"].as_str().unwrap().to_owned()).collect();
        (names.join(" "), page["next_after"].clone())
    };
    assert_eq!(names("").await, ("g g1 g2 h1".to_owned(), Value::Null));
    assert_eq!(names("?prefix=g&limit=2").await, ("g g1".to_owned(), json!("g1")));
    assert_eq!(names("?prefix=g&limit=2&after=g1").await, ("g2".to_owned(), Value::Null));
    assert_eq!(names("?contains=1&limit=1").await, ("g1".to_owned(), json!("g1")));
    assert_eq!(names("?contains=1&limit=1&after=g1").await, ("h1".to_owned(), Value::Null));
    assert_eq!(names("?topic=t&prefix=g").await, ("g g1 g2".to_owned(), Value::Null));
    assert_eq!(names("?topic=other").await, ("g1 g2 h1".to_owned(), Value::Null));
    frontend.get("/v1/groups?topic=none").await.problem("topic_not_found");
    let mut seen = Vec::new();
    let mut after = String::new();
    loop {
        let page = frontend.get(&format!("/v1/groups/g1/offsets?limit=1{after}")).await.json();
        let offset = &page["offsets"][0];
        seen.push(format!("{}/{}", offset["topic"].as_str().unwrap(), offset["partition"]));
        let Some(next) = page["next_after"].as_str() else { break };
        after = format!("&after={next}");
    }
    seen.sort();
    assert_eq!(seen, ["other/1", "t/0", "t/2"]);
    let count = async |query: &str| {
        let page = frontend.get(&format!("/v1/groups/g1/offsets{query}")).await.json();
        page["offsets"].as_array().unwrap().len()
    };
    assert_eq!(
        (count("?topic=t").await, count("?topic=t,other").await),
        (3, 5),
        "all partitions of a given topic"
    );
    assert_eq!(count("?topic=t&topic=other").await, 5);
    frontend.get("/v1/groups/g1/offsets?topic=t,none").await.problem("topic_not_found");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn lost_group_commands_are_retried_unless_a_repetition_could_have_another_effect() {
    let frontend = start_with(|settings| settings.calls.deadline = Duration::from_secs(2)).await;
    let metadata = frontend.metadata.clone();
    frontend.create_topic("t", 2).await;
    append(&frontend, 0, &[1, 2, 3]).await;
    for lost in [Lost::Reply, Lost::Request] {
        metadata.lose_group_command(lost);
        let joined = frontend.post(MEMBERS, json!({"member": "m", "topics": ["t"]})).await.ok();
        assert_eq!((&joined["epoch"], partitions(&joined["assignment"])), (&json!(1), vec![0, 1]));
    }
    let member_commit = |number: u64, offset: u64| json!({"member": "m", "epoch": 1, "number": number, "offsets": offset_entry(0, offset)});
    metadata.lose_group_command(Lost::Reply);
    assert_eq!(frontend.post(OFFSETS, member_commit(1, 1)).await.ok()["ignored"], true);
    metadata.lose_group_command(Lost::Request);
    assert_eq!(frontend.post(OFFSETS, member_commit(2, 2)).await.ok()["ignored"], false);
    assert_eq!(committed_offsets(&frontend).await, [json!(2), Value::Null]);
    metadata.lose_group_command(Lost::Reply);
    frontend.call("DELETE", &format!("{MEMBERS}/m?epoch=1"), &[], "").await.json();
    assert_eq!(frontend.get("/v1/groups/g").await.json()["phase"], "empty");

    let moved = |from: Value, to: u64| json!({"offsets": [{"topic": "t", "partition": 0, "offset": to, "from": from}]});
    metadata.lose_group_command(Lost::Request);
    frontend.post(OFFSETS, moved(json!(2), 3)).await.ok();
    metadata.lose_group_command(Lost::Reply);
    let problem = frontend.post(OFFSETS, moved(json!(3), 1)).await.problem("outcome_unknown");
    assert_eq!(problem["side_effects"], "possible");
    assert_eq!(
        committed_offsets(&frontend).await[0],
        1,
        "the first attempt of the frontend changed the offset"
    );
    metadata.lose_group_command(Lost::Request);
    frontend.post(OFFSETS, json!({"offsets": offset_entry(0, 2)})).await.problem("outcome_unknown");
    assert_eq!(committed_offsets(&frontend).await[0], 1, "an unconditional commit is not retried");
    let problem = frontend.post(OFFSETS, moved(json!(2), 3)).await.problem("condition_failed");
    assert_eq!((&problem["expected"], &problem["actual"]), (&json!("2"), &json!("1")));
    let problem = frontend.post(OFFSETS, moved(Value::Null, 3)).await.problem("condition_failed");
    assert_eq!((&problem["expected"], &problem["actual"]), (&json!("none"), &json!("1")));
    metadata.set_quorum_lost(true);
    frontend.post(MEMBERS, json!({"topics": ["t"]})).await.problem("no_quorum");
    metadata.set_quorum_lost(false);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn offsets_of_a_deleted_topic_do_not_apply_to_a_new_topic_with_its_name() {
    let (a, b) = start_two().await;
    a.create_topic("t", 2).await;
    let old = a.get("/v1/topics/t").await.json()["topic_id"].clone();
    a.post(OFFSETS, json!({"offsets": offset_entry(1, 0)})).await.ok();
    b.call("DELETE", "/v1/topics/t", &[], "").await.json();
    assert_eq!(a.get(OFFSETS).await.json()["offsets"], json!([]), "offsets are deleted with their topic");
    // One frontend creates the topic again; the other one still caches the id of the former topic.
    b.create_topic("t", 3).await;
    a.post(OFFSETS, json!({"offsets": offset_entry(1, 0)})).await.ok();
    assert_eq!(committed_offsets(&a).await, [Value::Null, json!(0), Value::Null]);
    let named =
        |id: &Value| json!({"offsets": [{"topic": "t", "topic_id": id, "partition": 0, "offset": 0}]});
    let problem = a.post(OFFSETS, named(&old)).await.problem("topic_recreated");
    assert_ne!(problem["topic_id"], old);
    b.post(OFFSETS, named(&problem["topic_id"])).await.ok();
    a.call("DELETE", "/v1/topics/t", &[], "").await.json();
    b.post(OFFSETS, json!({"offsets": offset_entry(1, 0)})).await.problem("topic_not_found");
    a.stop().await;
    b.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_reset_changes_the_offsets_of_an_empty_group_or_shows_the_result() {
    let (a, b) = start_two().await;
    a.create_topic("t", 2).await;
    append(&a, 0, &[1_000, 2_000, 3_000, 4_000]).await;
    append(&a, 1, &[2_500]).await;
    a.post(RESET, json!({"to": "earliest"})).await.problem("group_not_found");
    a.post(RESET, json!({"to": "earliest", "topics": ["none"]})).await.problem("topic_not_found");
    let far = json!({"to": "earliest", "topics": ["t"], "partitions": [0, 2]});
    a.post(RESET, far).await.problem("partition_not_found");
    let targets = |response: &Value| -> Vec<Value> {
        response["offsets"].as_array().unwrap().iter().map(|offset| offset["to"].clone()).collect()
    };
    let dry_run = async |to: Value| {
        targets(&b.post(RESET, json!({"to": to, "topics": ["t"], "dry_run": true})).await.ok())
    };
    assert_eq!(dry_run(json!("earliest")).await, [0, 0]);
    assert_eq!(dry_run(json!("latest")).await, [4, 1]);
    assert_eq!(dry_run(json!({"offset": 2})).await, [2, 1], "limited to the end offset");
    assert_eq!(dry_run(json!({"offset": u64::MAX})).await, [4, 1]);
    assert_eq!(dry_run(json!({"timestamp": 2_001})).await, [2, 0]);
    assert_eq!(dry_run(json!({"timestamp": 3_500})).await, [3, 1]);
    assert_eq!(dry_run(json!({"timestamp": i64::MAX})).await, [4, 1]);
    assert_eq!(dry_run(json!({"duration_ms": 60_000})).await, [4, 1], "the records are from 1970");
    assert_eq!(dry_run(json!({"duration_ms": u64::MAX})).await, [0, 0]);
    assert_eq!(
        dry_run(json!({"shift_by": 1})).await,
        [] as [u64; 0],
        "there are no committed offsets to shift"
    );
    a.get("/v1/groups/g").await.problem("group_not_found");

    let reset = a.post(RESET, json!({"to": {"offset": 3}, "topics": ["t"], "partitions": [0]})).await.ok();
    assert_eq!((&reset["dry_run"], &reset["offsets"][0]["from"]), (&json!(false), &Value::Null));
    assert_eq!(committed_offsets(&b).await, [json!(3), Value::Null]);
    for (shift_by, to) in [(-2, 1), (2, 3), (-100, 0), (i64::MAX, 4)] {
        assert_eq!(targets(&b.post(RESET, json!({"to": {"shift_by": shift_by}})).await.ok()), [to]);
    }
    a.call("DELETE", "/v1/topics/t/partitions/0/records?before=2", &[], "").await.json();
    assert_eq!(dry_run(json!({"offset": 0})).await, [2, 0]);
    assert_eq!(dry_run(json!({"timestamp": 0})).await, [2, 0]);
    a.post(MEMBERS, json!({"member": "m", "topics": ["other"]})).await.ok();
    b.post(RESET, json!({"to": "earliest"})).await.problem("group_not_empty");
    assert_eq!(committed_offsets(&b).await[0], 4);
    a.stop().await;
    b.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_reset_and_an_offset_lookup_cover_all_partitions_of_a_large_topic() {
    let frontend = start().await;
    frontend.create_topic("t", 1_500).await;
    append(&frontend, 1_200, &[1_000, 2_000]).await;
    let found = frontend.get("/v1/topics/t/offsets?at=1500").await.json();
    assert_eq!(found["offsets"].as_array().unwrap().len(), 1_500);
    let expected = json!({"partition": 1_200, "offset": 1, "timestamp": 2_000});
    assert_eq!(
        (&found["offsets"][1_200], &found["offsets"][7]),
        (&expected, &json!({"partition": 7, "offset": 0}))
    );
    let reset = frontend.post(RESET, json!({"to": "latest", "topics": ["t"]})).await.ok();
    assert_eq!(reset["offsets"].as_array().unwrap().len(), 1_500);
    assert_eq!(frontend.get("/v1/groups/g").await.json()["offsets"], 1_500);
    assert_eq!(frontend.get(&format!("{OFFSETS}?limit=5000")).await.json()["lag"], 0);
    frontend.stop().await;
}
