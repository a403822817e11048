//! Which open runs become one.

use std::collections::BTreeMap;

use crate::iceberg::manifest_list::{Manifest, OpenRun};
use crate::limits::UNPARTITIONED_RECORD_BYTES_MAX;
use crate::period::Partitioning;
use crate::run::{Contents, OffsetRange, Run, Totals};

/// So many open runs of one level become a run of the next.
const RUNS_PER_LEVEL: usize = 8;
/// The smallest size of the first level.
const LEVEL_BYTES: u64 = 4 * 1024;

/// A planned merge. Its run is written with the table's columns, without a survey.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Merge {
    /// The offsets of its sources, in order. A partition can have several ranges.
    pub ranges: Vec<OffsetRange>,
    /// The paths of the manifests that it replaces.
    pub sources: Vec<String>,
    /// `None` if the result is a closed run.
    pub(crate) level: Option<u8>,
    pub(crate) retained_from_ms: i64,
    contents: Contents,
    has_unpartitioned: bool,
}

impl Merge {
    /// Whether `runs` have as many rows and errors as the sources, and their values in the same columns.
    pub fn matches(&self, runs: &[Run]) -> bool {
        let facts = |of: Contents| (of.totals.rows, of.totals.errors, of.placement);
        facts(self.contents) == facts(Contents::of(runs.iter().map(|run| run.file.contents)))
    }

    /// The partitioning for its files. [Late rows](crate::LateRows) stay unpartitioned while the result is small and will be
    /// merged again.
    pub fn partitioning(&self, wanted: Partitioning) -> Partitioning {
        let is_small = self.contents.totals.record_bytes <= UNPARTITIONED_RECORD_BYTES_MAX;
        if self.has_unpartitioned && is_small && self.level.is_some() { Partitioning::None } else { wanted }
    }

    pub(crate) fn plan(manifests: &[Manifest]) -> Option<Self> {
        let open: Vec<_> =
            manifests.iter().filter_map(|manifest| Some((manifest, manifest.open.as_ref()?))).collect();
        let mut levels = BTreeMap::<u8, Vec<_>>::new();
        let mut together = Totals::default();
        for (index, &(manifest, run)) in open.iter().enumerate() {
            together = together.plus(manifest.contents.totals);
            if together.is_full() {
                return Some(Self::of(&open[..=index], None));
            }
            levels.entry(run.level).or_default().push((manifest, run));
        }
        let (level, sources) = levels.into_iter().find(|(_, runs)| runs.len() >= RUNS_PER_LEVEL)?;
        Some(Self::of(&sources, level.checked_add(1)))
    }

    fn of(sources: &[(&Manifest, &OpenRun)], level: Option<u8>) -> Self {
        let mut ranges: Vec<_> = sources.iter().flat_map(|(_, run)| &run.ranges).copied().collect();
        ranges.sort_unstable();
        // The offsets between two ranges belong to another run, or have expired.
        ranges.dedup_by(|next, last| {
            let adjacent = (last.partition, last.end) == (next.partition, next.start);
            if adjacent {
                last.end = next.end;
            }
            adjacent
        });
        let contents = sources.iter().map(|(manifest, _)| manifest.contents);
        Self {
            ranges,
            sources: sources.iter().map(|(manifest, _)| manifest.path.clone()).collect(),
            level,
            retained_from_ms: contents.clone().map(|run| run.retained_from_ms).fold(i64::MIN, i64::max),
            has_unpartitioned: contents.clone().any(|run| run.periods.is_none()),
            contents: Contents::of(contents),
        }
    }
}

pub(crate) fn level_of_size(totals: Totals) -> u8 {
    (totals.file_bytes / LEVEL_BYTES).max(1).ilog(RUNS_PER_LEVEL as u64).try_into().unwrap_or(u8::MAX)
}
