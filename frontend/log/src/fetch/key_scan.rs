//! Reads ranges of several partitions, to check their keys or to search some.
//!
//! Design: `docs/dev/design/key-reads.md`.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::Record;
use carnax_frontend_base::cpu_bound::with_records;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_rpc::keys::StrayRange;
use carnax_rpc::{DescribeTopic, FetchFrom, TopicRef};

use super::{Fetch, FetchRequest, ResponseSize, Visibility};

const ROUND_BYTES_MAX: u64 = 8 * 1024 * 1024;
const ROUND_PARTITIONS_MAX: usize = 1_000;
const ROUNDS_MAX: usize = 256;

/// The scan of one range.
#[derive(Debug)]
pub(super) struct RangeScan {
    pub(super) range: StrayRange,
    /// The records before it were visited.
    pub(super) next: Offset,
    /// A record that the visitor has chosen. While there is one, the scan continues beyond the range.
    pub(super) found: Option<Offset>,
    /// The visitor can also set it, to end the scan.
    pub(super) is_done: bool,
    pub(super) read_bytes: u64,
    pub(super) visibility: Visibility,
}

impl RangeScan {
    pub(super) fn new(range: StrayRange) -> Self {
        Self {
            range,
            next: range.from,
            found: None,
            is_done: false,
            read_bytes: 0,
            visibility: Visibility::Committed,
        }
    }

    fn ends_at(&self, offset: Offset) -> bool {
        self.is_done || (offset >= self.range.until && self.found.is_none())
    }
}

impl Fetch {
    /// Visits all records that some partitions have now, also those of open transactions. Returns false if `stop` has ended it
    /// before.
    ///
    /// # Errors
    /// Those of a fetch.
    pub async fn scan_partitions(
        &self,
        topic: TopicRef,
        partitions: &BTreeSet<PartitionIndex>,
        stop: &(dyn Fn() -> bool + Send + Sync),
        visit: &mut (dyn FnMut(PartitionIndex, Offset, &Record) + Send),
    ) -> Result<bool, Problem> {
        let described = self.client.query(DescribeTopic { topic, with_offsets: true }).await?;
        let topic = self.topics.insert(&described);

        let mut scans = Vec::new();
        for (partition, offsets) in (0..).map(PartitionIndex).zip(&described.offsets) {
            if !partitions.contains(&partition) {
                continue;
            }
            let until = described.ends.get(partition.0 as usize).copied().unwrap_or(offsets.high_watermark);
            let range = StrayRange { partition, from: offsets.log_start, until, is_confirmed: true };
            scans.push(RangeScan { visibility: Visibility::Uncommitted, ..RangeScan::new(range) });
        }

        loop {
            scans.retain(|scan| !scan.ends_at(scan.next));
            if scans.is_empty() || stop() {
                return Ok(scans.is_empty());
            }
            let scanning = self.scan(&topic, &mut scans, None, ROUND_BYTES_MAX, |scan, offset, record| {
                visit(scan.range.partition, offset, record);
            });
            scanning.await?;
        }
    }

    /// Visits the records of each range in order, until about `bytes_max` were read. With a `key`, objects are read as for
    /// that key, but all records are visited.
    ///
    /// # Errors
    /// Those of a fetch. The scans keep their progress.
    pub(super) async fn scan(
        &self,
        topic: &Arc<Topic>,
        scans: &mut [RangeScan],
        key: Option<&Bytes>,
        bytes_max: u64,
        mut visit: impl FnMut(&mut RangeScan, Offset, &Record),
    ) -> Result<(), Problem> {
        let mut bytes = 0;
        for _ in 0..ROUNDS_MAX {
            let open: Vec<usize> =
                (0..scans.len()).filter(|index| !scans[*index].is_done).take(ROUND_PARTITIONS_MAX).collect();
            if open.is_empty() || bytes >= bytes_max {
                break;
            }

            let max_bytes = ROUND_BYTES_MAX.min(bytes_max - bytes);
            let requests = open.iter().map(|index| request(topic, &scans[*index], key, max_bytes)).collect();
            let size = ResponseSize::about(max_bytes);
            let (results, _memory) =
                self.fetch_without_quotas(topic, requests, size).await.map_err(retry_if_trimmed)?;

            for (index, fetched) in open.into_iter().zip(results) {
                let scan = &mut scans[index];
                bytes += fetched.bytes();
                scan.read_bytes += fetched.bytes();
                let next = with_records(|budget| {
                    fetched.for_each_record(budget, u32::MAX, |offset, record| {
                        if !scan.ends_at(offset) {
                            visit(scan, offset, record);
                        }
                        !scan.ends_at(offset)
                    })
                })?;
                scan.next = next;
                scan.is_done = scan.ends_at(next) || fetched.caught_up(next);
            }
        }
        Ok(())
    }
}

fn request(topic: &Topic, scan: &RangeScan, key: Option<&Bytes>, max_bytes: u64) -> FetchRequest {
    let from = FetchFrom::Offset(scan.next);
    FetchRequest {
        key: key.cloned(),
        max_bytes,
        max_records: u32::MAX,
        visibility: scan.visibility,
        ..FetchRequest::new(topic.name.clone(), Some(topic.id), scan.range.partition, from)
    }
}

/// The client would take the error for one of its own offset.
fn retry_if_trimmed(problem: Problem) -> Problem {
    if problem.code != ErrorCode::OffsetBelowLogStart {
        return problem;
    }
    Problem::new(ErrorCode::Unavailable, "records were deleted during the search for the key: retry")
}
