//! Only one of two clusters accepts writes, also after restarts, cancellations and commands that overlap.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::access::Token;
use carnax_core::id::Incarnation;
use carnax_metadata_node::standby::{self, StandbyError};
use carnax_metadata_node::{RestoreError, RestoreOptions};
use carnax_object_store::{Fault, FaultRates, FaultStore, GetRange, ObjectStore, Verb};
use carnax_rpc::standby::FENCE;
use carnax_rpc::{FindToken, OpenSession};
use carnax_test_support::{simulate, wait_until};

use super::promoting::{dense, is_fenced, values};
use super::{Link, region, set, start_primary};
use crate::backup::{plan, wait_archived};
use crate::cluster::{TIMEOUT, TestCluster};
use crate::flush::InlineWriter;

/// Many heartbeats and elections.
const LONG: Duration = Duration::from_secs(30);

fn lose(cluster: &TestCluster, is_lost: bool) {
    let before_per_mille = if is_lost { 1_000 } else { 0 };
    cluster.store.set_rates(FaultRates { before_per_mille, ..FaultRates::default() });
}

/// Asks every node without a pause, so that it meets the first moment of a leader.
async fn assert_serves_nothing(cluster: &TestCluster) {
    let channels = Vec::from_iter((0..cluster.nodes.len()).map(|node| cluster.channel(node)));
    let asking = async {
        for channel in channels.iter().cycle() {
            channel.call(OpenSession { frontend: "test".to_owned() }, TIMEOUT).await.unwrap_err();
            channel.call(plan(), TIMEOUT).await.unwrap_err();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(8), asking).await.unwrap_err();
}

/// A primary with one record, and its current standby.
async fn pair(nodes: usize) -> (TestCluster, TestCluster, Link) {
    let east = start_primary(nodes).await;
    let west = region(1);
    let link = Link::new(&east, &west);
    InlineWriter::open(&east).await.commit(&east, "first", true).await;
    link.synchronize().await;
    (east, west, link)
}

/// Leaves a closed fence, and a standby that is not promoted.
pub(super) async fn interrupt_promotion(link: &Link, east: &TestCluster, west: &TestCluster) {
    let promotion = link.promote(west, |_| ());
    let requested = async {
        while east.store.inner().head(FENCE).await.is_err() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        biased;
        () = requested => {}
        ended = promotion => panic!("{ended:?}"),
    }
    wait_until("the fence", async || is_fenced(east).await).await;
}

#[test]
fn a_primary_that_was_fenced_while_it_was_down_serves_nothing_when_it_returns() {
    simulate(async {
        let (mut east, west, link) = pair(3).await;
        // No heartbeat would find the request.
        set(&east, "backup.heartbeat.ms", 0).await;
        (0..3).for_each(|node| east.kill_node(node));
        link.promote(&west, |settings| settings.force = true).await.unwrap();
        let requested = standby::fence(&link.standby, &link.primary).await;
        assert!(matches!(requested, Ok(()) | Err(StandbyError::NoHeartbeat)), "{requested:?}");

        lose(&east, true);
        (0..3).for_each(|node| east.start_node(node));
        assert_serves_nothing(&east).await;
        lose(&east, false);
        assert_serves_nothing(&east).await;
        wait_until("the fence", async || is_fenced(&east).await).await;
    });
}

#[test]
fn a_primary_whose_successor_is_given_up_stays_fenced_and_its_restore_skips_the_offsets() {
    simulate(async {
        let (mut east, mut west, link) = pair(1).await;
        link.promote(&west, |_| ()).await.unwrap();
        west.start_all().await;
        InlineWriter::open(&west).await.commit(&west, "west", true).await;
        west.kill_node(0);
        lose(&west, true);

        let plan = standby::plan_cancel(&link.standby, &link.primary, true).await.unwrap();
        let advice = plan.execute_and_report().await.unwrap().to_string();
        assert!(advice.contains("Stop its nodes and run `carnax-metadata-node restore`"), "{advice}");
        assert_serves_nothing(&east).await;
        east.kill_node(0);
        east.start_node(0);
        assert_serves_nothing(&east).await;

        east.stop_node(0).await;
        east.wipe_disk(0);
        east.restore_options = RestoreOptions::default();
        east.restore(0, |_| ()).await.unwrap();
        east.start_all().await;
        InlineWriter::open(&east).await.commit(&east, "east", true).await;
        let found = values(&east).await;
        assert!(found.len() == 2 && found[0].0 == 0 && found[1].0 > 2_000_000_000, "{found:?}");
    });
}

#[test]
fn the_forced_cancellation_of_a_release_opens_no_fence() {
    simulate(async {
        let (mut east, west, link) = pair(1).await;
        link.promote(&west, |_| ()).await.unwrap();
        let store = east.store.inner();
        let (bytes, version) = store.get(FENCE, GetRange::WholeUpTo(u64::MAX)).await.unwrap();
        let mut request: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
        let number = request["fence"]["number"].as_u64().unwrap() + 1;
        request["fence"] = serde_json::json!({"number": number, "is_closed": false});
        request["is_forced"] = true.into();
        request.as_object_mut().unwrap().remove("nonce");
        store.compare_and_swap(FENCE, Some(version), request.to_string().into()).await.unwrap();
        assert_serves_nothing(&east).await;

        east.stop_node(0).await;
        east.wipe_disk(0);
        let report = east.restore(0, |_| ()).await.unwrap();
        assert!(report.skipped[0].to.0 > 2_000_000_000, "{report}");
    });
}

#[test]
fn a_standby_that_was_given_up_but_never_promoted_opens_the_fence_when_it_returns() {
    simulate(async {
        let (east, west, link) = pair(1).await;
        interrupt_promotion(&link, &east, &west).await;
        lose(&west, true);
        standby::cancel(&link.standby, &link.primary, true).await.unwrap();
        assert_serves_nothing(&east).await;

        lose(&west, false);
        assert!(standby::cancel(&link.standby, &link.primary, false).await.unwrap());
        InlineWriter::open(&east).await.commit(&east, "second", true).await;
        assert_eq!(values(&east).await, dense(&["first", "second"]));
    });
}

#[test]
fn a_delayed_cancellation_cannot_open_the_fence_after_a_forced_promotion() {
    simulate(async {
        let (mut east, west, link) = pair(1).await;
        interrupt_promotion(&link, &east, &west).await;
        east.kill_node(0);

        let plan = standby::plan_cancel(&link.standby, &link.primary, false).await.unwrap();
        east.store.script(Verb::CompareAndSwap, [Fault::delay(LONG * 10)]);
        let swaps = east.store.calls(Verb::CompareAndSwap);
        let second_operator = async {
            wait_until("the delayed request", async || east.store.calls(Verb::CompareAndSwap) > swaps).await;
            link.promote(&west, |settings| settings.force = true).await.unwrap();
            standby::fence(&link.standby, &link.primary).await.unwrap();
        };
        let (cancelled, ()) = tokio::join!(Box::pin(plan.execute()), Box::pin(second_operator));
        assert!(matches!(cancelled, Err(StandbyError::Replaced)), "{cancelled:?}");

        east.start_node(0);
        assert_serves_nothing(&east).await;
    });
}

#[test]
fn a_restore_is_refused_if_a_promotion_overtakes_it_and_succeeds_once_that_is_given_up() {
    simulate(async {
        let (east, west, link) = pair(1).await;
        let mut second = region(1);
        second.store = east.store.clone();

        // The first swap of the restore takes the incarnation. It has seen no fence by then.
        let store = Arc::new(FaultStore::new(Arc::clone(&east.store)));
        store.script(Verb::CompareAndSwap, [Fault::delay(LONG * 10)]);
        let promotion = async {
            wait_until("the delayed restore", async || store.calls(Verb::CompareAndSwap) > 0).await;
            link.promote(&west, |_| ()).await.unwrap();
        };
        let restore = second.restore_from(store.clone(), 0, |_| ());
        let (refused, ()) = tokio::join!(Box::pin(restore), Box::pin(promotion));
        assert!(matches!(refused, Err(RestoreError::FencedMeanwhile(_))), "{refused:?}");
        assert!(matches!(second.restore(0, |_| ()).await, Err(RestoreError::Fenced(_))));

        lose(&west, true);
        standby::cancel(&link.standby, &link.primary, true).await.unwrap();
        let report = second.restore(0, |_| ()).await.unwrap();
        assert!(report.skipped[0].to.0 > 2_000_000_000, "{report}");
        second.start_all().await;
        assert_eq!(values(&second).await, dense(&["first"]));
    });
}

async fn is_valid(cluster: &TestCluster, token: &Token) -> bool {
    let found = cluster.channel(0).call(FindToken::new(Some(token.id().clone())), TIMEOUT).await;
    found.is_ok_and(|found| found.token.is_some_and(|known| known.hash.is_of(token)))
}

#[test]
fn each_site_keeps_its_own_administrator_token_through_fail_overs() {
    simulate(async {
        // As from `carnax-configure-cluster`, both have the same id.
        let mut from = region(1);
        let mut to = region(1);
        from.admin_token = Some(Token::from_random(1, [1, 1]));
        to.admin_token = Some(Token::from_random(1, [2, 2]));
        from.start_all().await;
        set(&from, "backup.heartbeat.ms", 100).await;

        for incarnation in 1..=3 {
            let former = from.admin_token.clone().unwrap();
            wait_until("the token of the primary", async || is_valid(&from, &former).await).await;
            wait_archived(&from, Incarnation(incarnation)).await;
            let link = Link::new(&from, &to);
            link.synchronize().await;
            link.promote(&to, |_| ()).await.unwrap();
            from.kill_node(0);
            from.wipe_disk(0);

            to.start_all().await;
            let own = to.admin_token.clone().unwrap();
            wait_until("the token of the site", async || is_valid(&to, &own).await).await;
            assert!(!is_valid(&to, &former).await);
            std::mem::swap(&mut from, &mut to);
        }
    });
}
