//! Reads the partitions of a response, with GETs that are started together.
//!
//! Most slices share their objects with those of other partitions. If each one started its GET when it had its turn,
//! the others would wait for the same GET, and objects would be read one after the other.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_rpc::{FetchFrom, FetchPlan, SliceRef};
use futures::{FutureExt, StreamExt};

use super::window::Window;
use super::{SliceRead, SliceSource, is_read_whole, slices_to_read, split_at_records};
use crate::fetch::failure::{MissingSlices, ReadFailure, lost_object};
use crate::fetch::target::Target;
use crate::fetch::{CONCURRENT_PARTITIONS, Fetch, FetchRequest, Fetched};
use crate::read_cache::{CachedObject, WantedRange};

/// The least that is read at once in search of the end of a hole, which can consist of many empty batches.
const HOLE_READ_BYTES_MIN: u64 = 64 * 1024;

impl Fetch {
    /// Reads about its share of bytes from each target, and nothing from those without one. Backlogs can pass their shares
    /// to others.
    pub(in crate::fetch) async fn read_all(
        &self,
        targets: &[Target],
        shares: &[Option<u64>],
    ) -> Vec<Result<Fetched, Problem>> {
        let window = Window::new(&self.read_ahead, targets, shares);
        window.fill();
        let results = self.read_shares(targets, &window).await;
        window.advance(&results);
        results
    }

    async fn read_shares(&self, targets: &[Target], window: &Window<'_>) -> Vec<Result<Fetched, Problem>> {
        let (ranges, inline) = wanted_slices(targets, window);
        let _inline_calls = self.cache.prepare_inline_reads(&self.client, &inline);

        // A limit for each fetch keeps its GETs from all queuing ahead of those of other fetches. If one fails, the
        // partition that needs it gets the error or tries again.
        let gets = futures::stream::iter(self.cache.read_grouped(&ranges, window.kind()));
        let gets = gets.buffer_unordered(self.settings.lagging_reads_max).count().boxed();

        let mut reads = Vec::with_capacity(targets.len());
        for (target, share) in targets.iter().zip(&window.shares) {
            reads.push(async move {
                let plan = target.plan().map_err(Problem::clone)?;
                match share.filter(|_| !plan.slices.is_empty()) {
                    // The future is large, so it is created only when it has its turn.
                    Some(share) => Box::pin(self.read_share(target, plan, share, window)).await,
                    None => Ok(Fetched::new(plan, SliceRead::before(plan))),
                }
            });
        }
        let mut reads =
            futures::stream::iter(reads).buffered(CONCURRENT_PARTITIONS).collect::<Vec<_>>().boxed();

        tokio::select! {
            biased;
            results = &mut reads => return results,
            _ = gets => {}
        }
        reads.await
    }

    async fn read_share(
        &self,
        target: &Target,
        plan: &FetchPlan,
        share: u64,
        window: &Window<'_>,
    ) -> Result<Fetched, Problem> {
        let mut request = FetchRequest { max_bytes: share, ..target.request.clone() };
        let mut topic = Arc::clone(&target.topic);
        let mut new_plan = None;
        let mut missing = MissingSlices::default();

        loop {
            let plan = new_plan.as_ref().unwrap_or(plan);
            let reader = window.reader(target, plan, request.max_bytes);
            match self.read(plan, &request, reader).await {
                Ok(read) if !request.skips_holes => return Ok(Fetched::new(plan, read)),
                Ok(mut read) => {
                    read.remove_holes(plan.start);
                    let is_within_hole =
                        plan.start < read.next_offset && read.next_offset < plan.high_watermark;
                    if !read.batches.is_empty() || !is_within_hole {
                        return Ok(Fetched::new(plan, read));
                    }
                    request.from = FetchFrom::Offset(read.next_offset);
                    request.max_bytes = share.max(HOLE_READ_BYTES_MIN);
                }
                Err(ReadFailure::Missing(error)) if missing.needs_new_plan(&error) => {}
                // A read fails only before its first batch, so a reader can continue after the first slice.
                Err(ReadFailure::Missing(error)) if missing.contains(&error) => {
                    let next_offset = plan.slices.first().map(|slice| slice.end_offset);
                    return Err(lost_object(error, request.partition, next_offset));
                }
                Err(failure) => return Err(failure.into_problem()),
            }

            new_plan = Some(match self.plan(&request, &mut topic).await {
                Err(problem) if problem.code == ErrorCode::OffsetBelowLogStart && target.accepts_trims => {
                    request.from = FetchFrom::Earliest;
                    self.plan(&request, &mut topic).await?
                }
                planned => planned?,
            });
        }
    }
}

/// The slices that will be read as a whole: their ranges in the object store, and the inline ones without attached bytes.
fn wanted_slices(targets: &[Target], window: &Window<'_>) -> (Vec<WantedRange>, Vec<SliceRef>) {
    let mut ranges = Vec::new();
    let mut inline = Vec::new();
    for (target, share) in targets.iter().zip(&window.shares) {
        let (Ok(plan), Some(share)) = (target.plan(), *share) else { continue };
        if plan.slices.is_empty() {
            continue;
        }

        let reader = window.reader(target, plan, share);
        let (slices, _) =
            split_at_records(slices_to_read(plan, share, reader), plan.start, target.request.max_records);
        for slice in slices {
            let source = SliceSource::new(plan, slice);
            inline.extend(source.inline_request(target.on()));
            if source.inline.is_none() && is_read_whole(slice, plan.start, share) {
                ranges.push(WantedRange {
                    object: CachedObject::of(slice),
                    range: slice.bytes,
                    expected: reader.expected_in(slice).filter(|expected| *expected != slice.bytes),
                    is_exact: reader.is_exact_in(slice),
                });
            }
        }
    }
    (ranges, inline)
}
