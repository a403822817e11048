//! Manifest pages return to the state for key compaction. `record_lifecycle` checks their records.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::PageId;
use carnax_core::manifest_page::ManifestPage;
use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, Reply, answer};
use carnax_rpc::{FinishCompaction, PlanCompaction};

use crate::maintenance::retention::{DAY, Log, UNSET, alter};
use crate::support::{INCARNATION, START, code, snapshot_bytes};
use crate::writer::at;

/// A partition with two pages of one slice each and a third slice, which was then changed to key compaction.
fn paged_log(level: u32, timestamp: i64) -> (Log, Vec<(PageId, ManifestPage)>) {
    let mut log = Log::new(level, &[]);
    let mut pages = Vec::new();
    for offset in 0..2 {
        log.append(&[timestamp]);
        log.merge(offset, timestamp);
        pages.push(log.page_out(offset));
    }
    log.append(&[timestamp]);
    assert_eq!(answer::pages_to_page_in(&log.writer.cluster.state), []);
    log.writer.cluster.apply(alter("t", "cleanup.policy", Some("compact,delete"))).unwrap();
    (log, pages)
}

fn page_in((page, content): &(PageId, ManifestPage)) -> Command {
    Command::PageIn { page: *page, content: content.encode().into() }
}

#[test]
fn only_the_last_page_is_paged_in_and_only_with_its_own_content() {
    let (mut log, pages) = paged_log(12, START);
    let cluster = &mut log.writer.cluster;
    let planned: Vec<_> = answer::pages_to_page_in(&cluster.state).iter().map(|page| page.key.page).collect();
    assert_eq!(planned, [pages[1].0]);
    let mut unchanged = cluster.state.clone();
    for (command, refusal) in [
        (page_in(&pages[0]), ErrorCode::Conflict),
        (page_in(&(pages[1].0, pages[0].1.clone())), ErrorCode::InvalidValue),
        (Command::PageIn { page: pages[1].0, content: vec![0; 104].into() }, ErrorCode::InvalidValue),
    ] {
        let problem = cluster.apply(command).unwrap_err();
        assert_eq!((problem.code, problem.detail.as_str()), (refusal, ""), "new commands store no sentence");
    }
    std::mem::swap(&mut unchanged, &mut cluster.state);
    cluster.index -= 1;
    cluster.apply_all(Vec::new());
    assert!(snapshot_bytes(&unchanged) == snapshot_bytes(&cluster.state));

    assert_eq!(cluster.apply(page_in(&pages[1])), Ok(Reply::PagedIn));
    assert_eq!(code(cluster.apply(page_in(&pages[1]))), ErrorCode::Conflict);
    assert_eq!(cluster.apply(page_in(&pages[0])), Ok(Reply::PagedIn));
    assert_eq!(answer::pages_to_page_in(&cluster.state), []);
    assert_eq!(log.slices(0).0.len(), 3);
}

#[test]
fn a_round_that_was_planned_without_the_slices_of_a_page_cannot_finish() {
    let (mut log, pages) = paged_log(12, START);
    let cluster = &mut log.writer.cluster;
    let plan = answer::plan_compaction(&cluster.state, &PlanCompaction::default(), at(cluster.now));
    let round = plan.unwrap().round.unwrap();
    for page in pages.iter().rev() {
        cluster.apply(page_in(page)).unwrap();
    }
    let finish = FinishCompaction {
        incarnation: INCARNATION,
        on: round.on,
        follows: round.follows,
        clean_until: round.until,
        tombstones_until: Offset::ZERO,
        tombstones_left: true,
    };
    match cluster.apply(Command::FinishCompaction(finish)) {
        Ok(Reply::CompactionFinished(reply)) => assert!(!reply.finished),
        other => panic!("{other:?}"),
    }
}

#[test]
fn pages_wait_for_level_12_and_keep_the_age_of_slices_with_an_unset_timestamp() {
    let (mut log, pages) = paged_log(11, UNSET);
    let cluster = &mut log.writer.cluster;
    assert_eq!(code(cluster.apply(page_in(&pages[1]))), ErrorCode::FeatureLevelTooLow);
    cluster.level.0 = 12;
    cluster.apply(Command::RaiseLevel { to: cluster.level }).unwrap();
    cluster.now += DAY;
    cluster.apply(page_in(&pages[1])).unwrap();
    assert_eq!(log.start_after(7 * DAY), 0);
    assert_eq!(log.start_after(7 * DAY + 1), 3);
}
