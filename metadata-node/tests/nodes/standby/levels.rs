//! A standby in an upgrade: of a primary below the floor, and of one that raises its level by itself.

use std::time::Duration;

use carnax_metadata_node::standby;
use carnax_object_store::GetRange;
use carnax_rpc::UpgradeCluster;
use carnax_rpc::concern::ListConcerns;
use carnax_rpc::standby::STANDBY_REPORT;
use carnax_test_support::{simulate, wait_until};
use tokio::time::sleep;

use super::fences::interrupt_promotion;
use super::promoting::{dense, values};
use super::{Link, has, region, set};
use crate::cluster::TestCluster;
use crate::floor::{BELOW, FLOOR, NEW, assert_refuses};
use crate::flush::InlineWriter;

/// A primary at this level with one record, and its current standby.
async fn pair(level: u32) -> (TestCluster, TestCluster, Link) {
    let mut east = region(1);
    east.feature_level_max = Some(level);
    east.start_all().await;
    set(&east, "backup.heartbeat.ms", 100).await;

    let west = region(1);
    let link = Link::new(&east, &west);
    InlineWriter::open(&east).await.commit(&east, "first", true).await;
    link.synchronize().await;
    (east, west, link)
}

#[test]
fn the_standby_of_an_old_primary_is_promoted_at_the_floor() {
    for force in [false, true] {
        simulate(async move {
            let (mut east, mut west, link) = pair(BELOW).await;
            if force {
                east.kill_node(0);
            }
            link.promote(&west, |settings| settings.force = force).await.unwrap();

            west.start_all().await;
            west.wait_for_level(FLOOR).await;
            assert_eq!(values(&west).await, dense(&["first"]));
        });
    }
}

#[test]
fn a_follower_replays_the_raise_of_its_primary() {
    simulate(async {
        let (mut east, mut west, link) = pair(BELOW).await;
        east.restart_with_level(0, NEW).await;
        InlineWriter::open(&east).await.commit(&east, "second", true).await;
        link.synchronize().await;

        link.promote(&west, |_| ()).await.unwrap();
        west.start_all().await;
        assert_eq!(values(&west).await, dense(&["first", "second"]));
    });
}

#[test]
fn a_fenced_primary_stays_below_the_floor_until_it_is_opened() {
    simulate(async {
        let (mut east, west, link) = pair(BELOW).await;
        interrupt_promotion(&link, &east, &west).await;

        east.restart_with_level(0, NEW).await;
        assert_refuses(&east, 0, "standby cancel").await;
        sleep(Duration::from_secs(30)).await;
        east.wait_for_level(BELOW).await;

        assert!(standby::cancel(&link.standby, &link.primary, false).await.unwrap());
        east.wait_for_level(FLOOR).await;
        InlineWriter::open(&east).await.commit(&east, "second", true).await;
        assert_eq!(values(&east).await, dense(&["first", "second"]));
    });
}

#[test]
fn the_level_rises_by_itself_only_after_the_standby_has_reported_it() {
    simulate(async {
        let (mut east, _west, link) = pair(FLOOR).await;
        east.upgrade_wait = Duration::from_secs(5);
        east.restart_with_level(0, NEW).await;

        wait_until("the concern", async || {
            let concerns = east.call(ListConcerns {}).await.unwrap().concerns;
            concerns.iter().any(|concern| concern.kind == "upgrade" && concern.remedy.contains("--report"))
        })
        .await;
        east.wait_for_level(FLOOR).await;

        let _follower = link.follow_and_report(false, true);
        east.wait_for_level(NEW).await;
        link.current().await;
        let concerns = east.call(ListConcerns {}).await.unwrap().concerns;
        assert!(concerns.iter().all(|concern| concern.kind != "upgrade"), "{concerns:?}");
    });
}

#[test]
fn an_upgrade_is_refused_until_an_old_follower_is_replaced_or_has_been_silent() {
    for is_replaced in [true, false] {
        simulate(async move {
            let (mut east, _west, link) = pair(FLOOR).await;
            east.restart_with_level(0, NEW).await;
            report_as_old_follower(&east, &link).await;

            let upgrade = async || east.call(UpgradeCluster { to: None, dry_run: false }).await;
            let plan = async || east.call(UpgradeCluster { to: None, dry_run: true }).await;
            wait_until("the obstacle", async || plan().await.is_ok_and(|plan| !plan.lacking.is_empty()))
                .await;
            let refusal = upgrade().await.unwrap_err().to_string();
            assert!(refusal.contains("the follower of the standby"), "{refusal}");

            let _follower = is_replaced.then(|| link.follow_and_report(false, true));
            sleep(Duration::from_mins(if is_replaced { 1 } else { 5 })).await;
            assert!(upgrade().await.unwrap().raised);
        });
    }
}

/// Leaves the report of a follower of version 0.7, which has no level.
async fn report_as_old_follower(primary: &TestCluster, link: &Link) {
    let follower = link.follow_and_report(false, true);
    wait_until("a report", async || has(primary, STANDBY_REPORT).await).await;
    drop(follower);

    let store = &link.primary.store;
    let (bytes, _) = store.get(STANDBY_REPORT, GetRange::WholeUpTo(u64::MAX)).await.unwrap();
    let mut report: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
    report.as_object_mut().unwrap().remove("level_max").unwrap();
    store.delete_many(&[STANDBY_REPORT.to_owned()]).await.remove(0).unwrap();
    store.put_if_absent(STANDBY_REPORT, bytes::Bytes::from(report.to_string()).into()).await.unwrap();
}
