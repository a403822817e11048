//! A follower gets a Raft commit in a message of its own only if it needs it soon.

use std::time::Duration;

use carnax_test_support::wait_until;
use tokio::time::sleep;

use super::cluster::{TestBed, TestNode};

const ENTRIES: usize = 40;
/// Long enough for a message and for a quiet log, and much shorter than the interval of heartbeats.
const PAUSE: Duration = Duration::from_millis(5);

/// Proposes single entries on a quiet log. Returns how many of them each follower had applied after a pause, and how many
/// requests it has received.
async fn propose_slowly(nodes: &[TestNode]) -> ([usize; 2], [usize; 2]) {
    let before = [1, 2].map(|node| nodes[node].append_requests());
    let mut applied = [0; 2];
    for _ in 0..ENTRIES {
        let index = nodes[0].propose("entry").await.unwrap().index;
        sleep(PAUSE).await;
        for (count, follower) in applied.iter_mut().zip(&nodes[1..]) {
            *count += usize::from(follower.raft.state().applied >= index);
        }
    }
    (applied, [1, 2].map(|node| nodes[node].append_requests() - before[node - 1]))
}

#[tokio::test(start_paused = true)]
async fn an_entry_takes_one_request_unless_the_follower_applies_promptly() {
    let testbed = TestBed::in_memory();
    let nodes = testbed.cluster().await;
    let one_each = ENTRIES..ENTRIES + ENTRIES / 4;

    let guard = nodes[1].raft.apply_promptly();
    let (applied, requests) = propose_slowly(&nodes).await;
    assert_eq!(applied[0], ENTRIES);
    assert!(requests[0] >= 2 * ENTRIES && one_each.contains(&requests[1]), "{requests:?}");

    drop(guard);
    let (_, requests) = propose_slowly(&nodes).await;
    assert!(requests.iter().all(|count| one_each.contains(count)), "{requests:?}");

    let last = nodes[0].raft.state().applied;
    let have_applied = async || nodes.iter().all(|node| node.raft.state().applied >= last);
    wait_until("a heartbeat reports the last Raft commit", have_applied).await;
}

/// The heartbeat of a read index cannot report the entry, because the slow follower has not acknowledged it yet.
#[tokio::test(start_paused = true)]
async fn a_slow_follower_needs_no_later_heartbeat_for_a_read_or_a_new_guard() {
    let testbed = TestBed::in_memory();
    let nodes = testbed.cluster().await;
    let slow = &nodes[2];
    slow.delay(PAUSE * 4);

    for _ in 0..10 {
        let index = nodes[0].propose("read").await.unwrap().index;
        assert!(slow.raft.linearizable(PAUSE * 12).await.unwrap().applied >= index);
    }

    for _ in 0..10 {
        let index = nodes[0].propose("declined").await.unwrap().index;
        sleep(PAUSE * 12).await;
        let _guard = slow.raft.apply_promptly();
        sleep(PAUSE * 12).await;
        assert!(slow.raft.state().applied >= index);
    }
}
