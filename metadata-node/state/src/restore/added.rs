//! The objects that a state needs in addition to those of an earlier state of its cluster.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::object_key::SegmentKey;
use carnax_rpc::TableVersion;

use super::missing::{UsedTable, used_tables};
use super::{KnownPage, known_pages};
use crate::State;

/// Omits objects that were written and replaced between the two states.
#[derive(Debug, Clone)]
pub struct Added {
    /// Segments with their sizes, oldest first.
    pub segments: Vec<(SegmentKey, u64)>,
    /// Manifest pages. They may list segments that neither state has.
    pub pages: Vec<KnownPage>,
    /// Versions of tables, each with the last version in the earlier state.
    pub tables: Vec<(UsedTable, Option<TableVersion>)>,
}

/// Compares two states of one incarnation. The effort grows with the partitions and pages, not with the older segments.
pub fn added(before: &State, after: &State) -> Added {
    let all = &after.segments;
    let new = all.iter_from(before.segments.next_number());
    let stored = new.filter(|(number, _)| !all.inline().contains(*number));
    let segments = stored
        .map(|(number, segment)| (all.key(number, segment.incarnation, segment.id), segment.size.into()));

    let live_pages = |state| known_pages(state).into_values().flatten().filter(|page| page.live);
    let old_pages: BTreeSet<_> = live_pages(before).map(|page| page.key).collect();
    let pages = live_pages(after).filter(|page| !old_pages.contains(&page.key));

    let mut old_versions: BTreeMap<_, Vec<TableVersion>> = BTreeMap::new();
    for used in used_tables(before) {
        old_versions.entry(used.id).or_default().push(used.version);
    }
    let tables = used_tables(after).into_iter().filter_map(|used| {
        let old = old_versions.get(&used.id).map_or(&[][..], Vec::as_slice);
        (!old.contains(&used.version)).then(|| (used, old.last().copied()))
    });
    Added { segments: segments.collect(), pages: pages.collect(), tables: tables.collect() }
}
