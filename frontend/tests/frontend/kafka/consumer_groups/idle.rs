//! Goal: the calls of idle consumers share batches, and a consumer for which a delay matters does not wait for one.
//! Method: the fake node counts the batches and their replies. A call without such a reply was sent alone.

use std::time::Duration;

use carnax_rpc::level;
use futures::future::join_all;
use kafka_protocol::messages::{GroupId, HeartbeatRequest};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, sleep_until};

use super::super::super::fake_metadata::BatchCounts;
use super::super::super::support::Frontend;
use super::super::client::fetch;
use super::offsets::connect_as;
use super::{KafkaClient, UNKNOWN_MEMBER, classic, commit, heartbeat, join, partitions, start, text};

const JAVA: &str = "apache-kafka-java";
const INTERVAL: Duration = Duration::from_secs(3);
const ROUNDS: u32 = 4;
const MEMBERS_PER_PROTOCOL: u32 = 40;

async fn start_with_topic() -> Frontend {
    let frontend = start().await;
    frontend.create_topic("a", 2).await;
    frontend
}

/// Runs a round of requests every three seconds, from `first` on.
async fn repeat(first: Instant, mut requests: impl AsyncFnMut()) {
    for round in 0..ROUNDS {
        sleep_until(first + INTERVAL * round).await;
        requests().await;
    }
}

async fn join_over_http(frontend: &Frontend, group: &str, session_ms: u64) -> Value {
    let member = json!({"member": "m", "topics": ["a"], "session_timeout_ms": session_ms});
    let joined = frontend.post(&format!("/v1/groups/{group}/members"), member).await.ok();
    json!({"epoch": joined["epoch"], "assignment_epoch": joined["assignment_epoch"]})
}

async fn heartbeat_over_http(frontend: &Frontend, group: &str, epochs: &Value) {
    let response = frontend.post(&format!("/v1/groups/{group}/members/m/heartbeat"), epochs.clone()).await;
    assert_eq!(response.ok()["assignment"][0]["partitions"], json!([0, 1]));
}

async fn idle_http_member(frontend: &Frontend, group: &str, first: Instant) {
    let epochs = join_over_http(frontend, group, 45_000).await;
    repeat(first, async || heartbeat_over_http(frontend, group, &epochs).await).await;
}

async fn idle_classic_member(frontend: &Frontend, group: &str, first: Instant) {
    let group = GroupId(text(group));
    let mut kafka = connect_as(frontend, JAVA).await;
    let joined = kafka.call(3, &classic::join("connect").with_group_id(group.clone())).await;
    assert_eq!(kafka.call(3, &classic::sync(&joined).with_group_id(group.clone())).await.error_code, 0);

    let request = HeartbeatRequest::default()
        .with_group_id(group)
        .with_member_id(joined.member_id)
        .with_generation_id(joined.generation_id);
    repeat(first, async || assert_eq!(kafka.call(4, &request).await.error_code, 0)).await;
}

/// The member also repeats its offset commit, as Java's consumer does.
async fn idle_kafka_member(frontend: &Frontend, group: &str, first: Instant) {
    let group = GroupId(text(group));
    let mut kafka = connect_as(frontend, JAVA).await;
    let epoch = kafka.call(1, &join("k+/").with_group_id(group.clone())).await.member_epoch;
    let heartbeat = heartbeat("k+/", epoch).with_group_id(group.clone());
    let commit = commit(epoch, 0).with_group_id(group);
    assert_eq!(kafka.call(9, &commit).await.topics[0].partitions[0].error_code, 0);

    repeat(first, async || {
        assert_eq!(partitions(&kafka.call(1, &heartbeat).await), None);
        assert_eq!(kafka.call(9, &commit).await.topics[0].partitions[0].error_code, 0);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn idle_members_of_all_protocols_share_four_calls_per_second() {
    let frontend = start_with_topic().await;
    let start = Instant::now() + INTERVAL;
    let members = (0..MEMBERS_PER_PROTOCOL).map(async |number| {
        let first = start + INTERVAL * number / MEMBERS_PER_PROTOCOL;
        let groups = ["http", "classic", "kafka"].map(|protocol| format!("{protocol}-{number}"));
        tokio::join!(
            idle_http_member(&frontend, &groups[0], first),
            idle_classic_member(&frontend, &groups[1], first + INTERVAL / 100),
            idle_kafka_member(&frontend, &groups[2], first + INTERVAL / 50),
        );
    });
    join_all(members).await;

    // Three heartbeats and an offset commit in each round but the first.
    let counts = frontend.metadata.take_batch_counts();
    assert_eq!(counts.replies, usize::try_from(4 * MEMBERS_PER_PROTOCOL * (ROUNDS - 1)).unwrap());
    assert!(counts.batches <= 4 * 10, "{counts:?} within 10 s");
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_waits_only_if_it_is_infrequent_and_half_of_its_session_remains() {
    let frontend = start_with_topic().await;
    for (session_ms, pause_ms, replies) in
        [(45_000, 3_000, 1), (45_000, 1_000, 0), (45_000, 23_000, 0), (6_000, 2_100, 1), (4_900, 2_100, 0)]
    {
        let group = format!("g-{session_ms}-{pause_ms}");
        let epochs = join_over_http(&frontend, &group, session_ms).await;
        heartbeat_over_http(&frontend, &group, &epochs).await;
        sleep(Duration::from_millis(pause_ms)).await;
        heartbeat_over_http(&frontend, &group, &epochs).await;
        assert_eq!(frontend.metadata.take_batch_counts().replies, replies, "{group}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_heartbeat_reports_a_new_assignment_and_a_removal() {
    let frontend = start_with_topic().await;
    let mut kafka = connect_as(&frontend, JAVA).await;
    let request = heartbeat("k", kafka.call(1, &join("k")).await.member_epoch);
    assert_eq!(partitions(&kafka.call(1, &request).await), None);

    join_over_http(&frontend, "g", 45_000).await;
    sleep(INTERVAL).await;
    assert_eq!(partitions(&kafka.call(1, &request).await).unwrap().len(), 1);

    frontend.call("DELETE", "/v1/groups/g/members/k", &[], "").await.ok();
    sleep(INTERVAL).await;
    assert_eq!(kafka.call(1, &request).await.error_code, UNKNOWN_MEMBER);
    assert_eq!(frontend.metadata.take_batch_counts(), BatchCounts { batches: 2, replies: 1 });
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_does_not_wait_in_front_of_other_requests() {
    let frontend = start_with_topic().await;
    let mut kafka = connect_as(&frontend, JAVA).await;
    let epoch = kafka.call(1, &join("k+/")).await.member_epoch;
    let request = heartbeat("k+/", epoch);
    let epochs = join_over_http(&frontend, "other", 45_000).await;
    heartbeat_over_http(&frontend, "other", &epochs).await;
    kafka.call(1, &request).await;

    // After the batch of the other member, the heartbeat would wait for the next one.
    sleep(INTERVAL).await;
    heartbeat_over_http(&frontend, "other", &epochs).await;
    kafka.send(1, &request).await;
    sleep(INTERVAL / 100).await;
    kafka.send(9, &commit(epoch, 0)).await;
    sleep(INTERVAL).await;
    assert_eq!(frontend.metadata.take_batch_counts(), BatchCounts { batches: 1, replies: 1 });
}

#[tokio::test(start_paused = true)]
async fn clients_that_may_be_blocked_by_a_heartbeat_send_it_alone() {
    let frontend = start_with_topic().await;
    let unnamed = KafkaClient::connect(&frontend).await;
    let mut fetching = connect_as(&frontend, "sarama").await;
    fetching.call(12, &fetch("a", 0, 1_000, 0)).await;

    for (member, mut kafka) in [("unnamed", unnamed), ("fetching", fetching)] {
        let request = heartbeat(member, kafka.call(1, &join(member)).await.member_epoch);
        repeat(Instant::now(), async || assert_eq!(kafka.call(1, &request).await.error_code, 0)).await;
        assert_eq!(frontend.metadata.take_batch_counts(), BatchCounts::default(), "{member}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_calls_of_a_lost_batch_are_sent_alone() {
    let frontend = start_with_topic().await;
    frontend.metadata.lose_batches();
    idle_http_member(&frontend, "g", Instant::now()).await;
    assert_eq!(frontend.metadata.take_batch_counts(), BatchCounts { batches: 3, replies: 0 });
}

#[tokio::test(start_paused = true)]
async fn batches_begin_when_the_cluster_reaches_their_level() {
    let first = start_with_topic().await;
    first.metadata.change_status(|status| status.feature_level = Some(level::REPEAT_CALLS - 1));
    let frontend = first.start_another().await;
    idle_http_member(&frontend, "before", Instant::now()).await;
    assert_eq!(frontend.metadata.take_batch_counts(), BatchCounts::default());

    frontend.metadata.change_status(|_| ());
    idle_http_member(&frontend, "after", Instant::now()).await;
    assert_eq!(frontend.metadata.take_batch_counts(), BatchCounts { batches: 3, replies: 3 });
}
