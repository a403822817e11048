//! Lists of all live and dead objects, page by page.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, PartitionIndex, SegmentNumber, TopicPartition};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_metadata_state::answer;
use carnax_rpc::{FetchFrom, ListDead, ListManifests, Manifest};

use crate::support::{Cluster, INCARNATION, code, segment, slice, trim};

/// The manifests of all pages with at most `rows` rows.
fn manifests(cluster: &Cluster, rows: u32) -> Vec<Manifest> {
    let mut from = SegmentNumber(0);
    let mut all = Vec::new();
    loop {
        let request = ListManifests { from, rows, slices: true };
        let page = answer::list_manifests(&cluster.state, &request).unwrap();
        assert_eq!((page.incarnation, page.end), (INCARNATION, SegmentNumber(200)));
        let row_count: usize = page.manifests.iter().map(|manifest| 1 + manifest.slices.len()).sum();
        assert!(page.manifests.len() == 1 || row_count <= usize::try_from(rows).unwrap());
        all.extend(page.manifests);
        match page.next {
            Some(next) => from = next,
            None => return all,
        }
    }
}

/// 200 segments with slices of two partitions. One partition is trimmed by 50 slices, the other one by 30.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    let topic = cluster.create("t", 1, 2);
    let session = cluster.open_session();
    for number in 0..200 {
        let id = cluster.segment(number.into());
        let slices = vec![slice(topic, 0, 8, 100, 10, 5), slice(topic, 1, 108, 50, 3, 7)];
        cluster.commit(session, number + 1, vec![segment(id, slices)]).unwrap();
        cluster.now += 10;
    }
    cluster.apply(trim("t", 0, 50 * 10)).unwrap();
    cluster.apply(trim("t", 1, 30 * 3)).unwrap();
    cluster
}

#[test]
fn the_list_of_manifests_matches_the_fetch_plans() {
    let cluster = cluster();
    let all = manifests(&cluster, limits::MANIFEST_ROWS_MAX);
    for rows in [1, 3, 7, 64] {
        assert_eq!(manifests(&cluster, rows), all, "{rows} rows per page");
    }
    assert_eq!(all.len(), 170);
    let mut listed = BTreeMap::new();
    for manifest in &all {
        assert_eq!(manifest.slices.len(), if manifest.number < SegmentNumber(50) { 1 } else { 2 });
        for slice in &manifest.slices {
            listed.insert((slice.on, slice.base_offset), (manifest.key, manifest.size, *slice));
        }
    }
    for (partition, from) in [(0, 500), (1, 90)] {
        let plan = cluster.plan("t", partition, FetchFrom::Offset(Offset(from))).unwrap();
        for planned in plan.slices {
            let on = TopicPartition { topic: plan.topic_id, partition: PartitionIndex(partition) };
            let (key, size, slice) = listed.remove(&(on, planned.base_offset)).unwrap();
            assert_eq!((key, size), (planned.segment, planned.segment_size));
            assert_eq!((slice.bytes, slice.end_offset), (planned.bytes, planned.end_offset));
        }
    }
    assert!(listed.is_empty(), "missing in the plans: {listed:?}");
}

#[test]
fn dead_objects_are_listed_by_page() {
    let cluster = cluster();
    let list = |after, limit| answer::list_dead(&cluster.state, &ListDead { after, limit });
    let mut after = None;
    let mut numbers = Vec::new();
    loop {
        let page = list(after, 7).unwrap();
        numbers.extend(page.objects.iter().map(|object| object.number.0));
        after = page.objects.last().map(|object| (object.died_at, object.number));
        if !page.more {
            break;
        }
    }
    assert_eq!(numbers, (0..30).collect::<Vec<_>>());
    assert_eq!(list(Some((LogIndex(u64::MAX), SegmentNumber(0))), 1).unwrap().objects, []);
    assert_eq!(code(list(None, 0)), ErrorCode::InvalidValue);
    let request = ListManifests { from: SegmentNumber(0), rows: 1_000_000, slices: false };
    assert_eq!(code(answer::list_manifests(&cluster.state, &request)), ErrorCode::InvalidValue);
}
